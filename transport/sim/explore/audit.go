package explore

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// How many merged local states are checked, and how far.
const (
	maxSamples = 256
	auditDepth = 6
)

// How many effects are computed again in all, and how often one effect at most. A loop over a map of two entries takes
// its rarer order once in eight times.
const (
	maxRepeats       = 256
	repeatsPerEffect = 64
)

// sample remembers some of the effects that led to a known local state: the first ones, then ever fewer.
func (s *space) sample(effect uint32) {
	s.merged++
	if n := len(s.merges); n < maxSamples && (n < maxSamples/2 || s.merged%(64*n) == 0) {
		s.merges = append(s.merges, effect)
	}
}

// audit gives the same next inputs to Cores whose states were taken for equal. A difference means that something decides
// which the search does not compare.
func (s *space) audit() error {
	next := map[uint32][]uint32{} // effects by the state before them
	for i := range s.effects {
		if e := &s.effects[i]; e.err == nil && e.after != none && e.in.kind != inLoss && (e.in.kind != inPause || e.crashes != nil) {
			next[e.before] = append(next[e.before], uint32(i))
		}
	}
	if err := s.repeatUnchecked(next); err != nil {
		return err
	}
	choices := rand.New(rand.NewPCG(1, 1))
	for _, merge := range s.merges {
		for _, first := range next[s.effects[merge].after] {
			path := []uint32{merge, first}
			for more := next[s.effects[first].after]; len(more) > 0 && len(path) <= auditDepth; {
				n := more[choices.IntN(len(more))]
				path, more = append(path, n), next[s.effects[n].after]
			}
			if err := s.compare(path); err != nil {
				return err
			}
		}
	}
	return nil
}

// repeatUnchecked repeats the effects that the search has not replayed when it made a Core for a later input. After such
// an effect the node has taken no input, or was in a known state.
func (s *space) repeatUnchecked(next map[uint32][]uint32) error {
	var last, merged []uint32
	goesOn := func(n uint32) bool { return s.effects[n].crashes == nil }
	for _, before := range slices.Sorted(maps.Keys(next)) {
		for _, n := range next[before] {
			switch e := &s.effects[n]; {
			case !goesOn(n) || before == none && e.merged: // the disk of a merged start is unknown
			case !slices.ContainsFunc(next[e.after], goesOn):
				last = append(last, n)
			case e.merged:
				merged = append(merged, n)
			}
		}
	}
	return cmp.Or(s.repeat(last, maxRepeats), s.repeat(merged, repeatsPerEffect))
}

// repeat computes a sample of effects again.
func (s *space) repeat(effects []uint32, limit int) (err error) {
	repeats := min(limit, repeatsPerEffect*len(effects))
	for i := range repeats {
		e := &s.effects[effects[i*len(effects)/repeats]]
		var m *machine
		if e.before == none {
			m = &machine{space: s, lasting: *s.locals[e.after].origin}
		} else if m, err = s.remake(e.before); err != nil {
			return err
		}
		if ok, err := m.play(e.in, nil); !ok || err != nil || !s.is(m, e.after) ||
			!slices.Equal(slices.Sorted(slices.Values(m.sent)), slices.Sorted(slices.Values(e.sent))) {
			return m.notDeterministic(e.in)
		}
	}
	return nil
}

// compare makes the Core that a merge gave up, and lets it take inputs whose effects are known. The merge is first in path.
func (s *space) compare(path []uint32) error {
	m, err := s.remake(s.effects[path[0]].before)
	if err != nil {
		return err
	}
	for _, n := range path {
		e := &s.effects[n]
		if ok, err := m.play(e.in, e.crashes); !ok || err != nil || !slices.Equal(m.sent, e.sent) || !s.is(m, e.after) {
			return fmt.Errorf("explore: two states of %s were taken for equal, but answer differently to this input: %s; %s",
				s.nodes[e.node], m.name(e.in), s.suspects())
		}
	}
	return nil
}

// suspects names the things that can make two equal states behave differently.
func (s *space) suspects() string {
	var all []string
	if len(s.ignore) > 0 {
		all = append(all, "Model.Ignore ("+strings.Join(s.ignore, ", ")+") names a field that decides something")
	}
	if s.shifts {
		all = append(all, "the model has Times, but the Core uses the absolute time")
	}
	if funcs := s.print.unseen(); funcs != "" {
		all = append(all, "a func ("+funcs+") has state of its own")
	}
	return strings.Join(append(all, "the Core has state outside its fields"), ", or ")
}
