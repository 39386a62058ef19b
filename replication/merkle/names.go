package merkle

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

func (x *Exchange) askNames() {
	slices.SortFunc(x.guesses, func(a, b guess) int { return cmp.Compare(a.place, b.place) })
	x.guesses = slices.CompactFunc(x.guesses, func(a, b guess) bool { return a.place == b.place })
	n := min(len(x.guesses), maxPlaces)
	x.guessed = slices.Clone(x.guesses[:n])
	x.guesses = slices.Delete(x.guesses, 0, n)
	places := make([]uint64, n)
	for i, g := range x.guessed {
		places[i] = g.place
	}
	x.ask(request{header: header{kind: kindNames}, places: places})
}

func (x *Exchange) receiveNames(r *wire.Reader) error {
	done := r.Int(len(x.guessed))
	if done == 0 {
		r.Fail("reply covers no place")
	}
	theirs := make([][]string, done)
	for i := range theirs {
		theirs[i] = x.readNames(r, x.guessed[i].place)
	}
	if err := r.Done(); err != nil {
		return err
	}
	for i, g := range x.guessed[:done] {
		x.settle(g, theirs[i])
	}
	x.guesses = append(x.guesses, x.guessed[done:]...)
	x.guessed = nil
	return nil
}

// readNames takes the keys of one place.
func (x *Exchange) readNames(r *wire.Reader, place uint64) []string {
	names := make([]string, r.Count(1))
	for i := range names {
		names[i] = r.String()
		if x.tree.hasher.place(names[i]) != place {
			r.Fail("key %q does not hash to the requested place", names[i])
			return nil
		}
	}
	return names
}

// settle reports the key of a guess, given the peer's keys of that place.
func (x *Exchange) settle(g guess, theirs []string) {
	own := x.tree.at(g.place)
	switch {
	case len(own) > 1 || len(theirs) > 1:
		x.lists = append(x.lists, span{g.place, g.place + 1})
	case len(own) == 0 && len(theirs) == 0:
		// The guess was wrong, which is rare for parts other than the whole tree.
		x.several(g.part.prefix, g.depth, x.tree.fingerprint(prefix(g.part.prefix, g.depth)), g.part.theirs)
	case len(own) == 0:
		x.found = append(x.found, Difference{theirs[0], Right})
	case len(theirs) == 0:
		x.found = append(x.found, Difference{own[0].key, Left})
	case own[0].key == theirs[0]:
		x.found = append(x.found, Difference{own[0].key, Both})
	default:
		x.found = append(x.found, Difference{own[0].key, Left}, Difference{theirs[0], Right})
	}
}

func (x *Exchange) askList() {
	slices.SortFunc(x.lists, func(a, b span) int { return cmp.Compare(a.low, b.low) })
	spans := make([]span, 0, min(len(x.lists), maxPlaces))
	i := 0
	for ; i < len(x.lists) && len(spans) < maxPlaces; i++ {
		s := x.lists[i]
		if n := len(spans); n > 0 && s.low < spans[n-1].high { // asked for twice
			spans[n-1].high = max(spans[n-1].high, s.high)
		} else {
			spans = append(spans, s)
		}
	}
	x.lists = slices.Delete(x.lists, 0, i)
	x.ask(request{header: header{kind: kindList}, spans: spans})
}

func (x *Exchange) receiveList(r *wire.Reader) error {
	next := r.Uvarint()
	spans := x.asked.spans
	if next == 0 {
		next = places
	} else if next <= spans[0].low || next >= places {
		r.Fail("invalid list continuation %d", next)
	}
	items := make([]item, 0, r.Count(1+8))
	for range cap(items) {
		it := item{key: r.String(), digest: Digest(r.Uint64())}
		it.place = x.tree.hasher.place(it.key)
		if n := len(items); it.place >= next || n > 0 && items[n-1].compare(it.place, it.key) >= 0 {
			r.Fail("list is not sorted")
			break
		}
		items = append(items, it)
	}
	if err := r.Done(); err != nil {
		return err
	}
	covered := 0
	for _, s := range spans {
		covered += len(within(items, s))
	}
	if covered < len(items) {
		return fmt.Errorf("merkle: list has keys that were not requested: %w", wire.ErrMalformed)
	}
	for _, s := range spans {
		if s.high > next {
			x.lists = append(x.lists, s.within(span{next, places}))
		}
		if s = s.within(span{0, next}); s.low < s.high {
			x.listed(s, within(items, s))
		}
	}
	return nil
}

// listed reports the differences within a span, given all keys that the peer has there. Where the peer has none, whole
// spans of own keys are noted: they may be many more than the keys in the message.
func (x *Exchange) listed(s span, theirs []item) {
	tell := func(it *item, side Side) bool {
		x.found = append(x.found, Difference{it.key, side})
		return true
	}
	gap := func(s span) {
		if x.tree.fingerprint(s).Count > 0 {
			x.lefts = append(x.lefts, s)
		}
	}
	for len(theirs) > 0 {
		place, n := theirs[0].place, 1
		for n < len(theirs) && theirs[n].place == place {
			n++
		}
		gap(span{s.low, place})
		compare(x.tree.at(place), theirs[:n], tell)
		s.low, theirs = place+1, theirs[n:]
	}
	gap(s)
}
