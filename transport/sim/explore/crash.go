package explore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// position names a moment of an input.
type position struct {
	save int // how many saves of the input have begun
	past int // how many moments have passed since the last of these saves began
}

// moment is a point between two effects of an input. The node can crash there.
type moment struct {
	position
	lasting     lasting
	unsynced    []uint32 // records, of which a crash keeps any prefix
	sent, notes int      // how many the machine had collected
}

// crash says where a node crashes, and which records its journal returns.
type crash struct {
	position
	kept int // how many unsynced records the journal returns
	old  int // how many released records the journal returns
}

// mark notes that the node can crash now.
func (m *machine) mark() {
	if !m.marking {
		return
	}
	at := moment{lasting: m.lasting, sent: len(m.sent), notes: len(m.notes)}
	if n := len(m.moments); n > 0 {
		at.position = position{m.moments[n-1].save, m.moments[n-1].past + 1}
	}
	for _, b := range m.pending {
		at.unsynced = append(at.unsynced, b.save...)
	}
	m.moments = append(m.moments, at)
}

// markSave notes that the node can crash while it saves records.
func (m *machine) markSave(records []uint32) {
	if m.marking && len(records) > 0 {
		m.mark()
		at := &m.moments[len(m.moments)-1]
		at.position, at.unsynced = position{save: at.save + 1}, records
	}
}

// survivor returns the part of the node that starts again after a crash at this moment.
func (at *moment) survivor(c crash) lasting {
	l := at.lasting
	old := min(c.old, l.released)
	l.records = slices.Concat(l.records[l.released-old:], at.unsynced[:c.kept])
	l.released = old
	l.incarnation++
	return l
}

// errNoMoment is returned by play for a crash at a moment that the input does not have.
var errNoMoment = errors.New("the crash is not possible")

// play gives the node an input. The first crash interrupts the input, and each further crash interrupts a start.
func (m *machine) play(in input, crashes []crash) (ok bool, err error) {
	m.marking = m.marking || len(crashes) > 0
	err = guard(func() error {
		if ok, err = m.feed(in); !ok || err != nil {
			return err
		}
		for _, c := range crashes {
			i := slices.IndexFunc(m.moments, func(at moment) bool { return at.position == c.position })
			if i < 0 || c.kept > len(m.moments[i].unsynced) {
				return errNoMoment
			}
			at := m.moments[i]
			m.lasting, m.sent, m.notes = at.survivor(c), m.sent[:at.sent], m.notes[:at.notes]
			m.note(note{kind: "crash", text: fmt.Sprintf("records on the disk: %d", len(m.lasting.records))})
			if err := m.start(); err != nil {
				return err
			}
		}
		return nil
	})
	return ok, err
}

// mayCrash reports whether the budget allows another crash of a node, if no other node crashes.
func (s *space) mayCrash(l *lasting) bool {
	return !s.scripting && l.incarnation-s.incarnations[l.node] < s.crashes
}

// boot returns the effect of a start.
func (s *space) boot(l lasting) uint32 {
	key := make([]byte, 0, 64)
	for _, n := range []int64{int64(b2i(s.scripting)), int64(l.node), int64(l.incarnation), int64(l.now), int64(l.calls), int64(l.view), int64(l.released)} {
		key = binary.AppendVarint(key, n)
	}
	for _, r := range l.records {
		key = binary.AppendUvarint(key, uint64(r))
	}
	n, ok := s.boots[string(key)]
	if !ok {
		n = s.keep(s.outcome(&machine{space: s, lasting: l}, none, plain(inStart)))
		s.boots[string(key)] = n
		s.bytes += int64(len(key)) + 48
	}
	return n
}

// interrupted returns the effects of an input that a crash interrupts at one of its moments.
//
// A crash at the last moment equals a crash after the input. That crash is a step of its own, so the list leaves it out,
// with all crashes that it covers.
func (s *space) interrupted(e *effect, moments []moment) []uint32 {
	var covering, found []effect
	if e.in.kind != inPause {
		covering, moments = s.crashesAt(e, &moments[len(moments)-1]), moments[:len(moments)-1]
	}
	if e.in.kind == inMessage && s.safetyOnly { // a crash before the input keeps the message in flight
		for _, n := range s.effects[s.effect(e.before, plain(inPause))].interrupted {
			covering = append(covering, s.effects[n])
		}
	}
	for i := range moments {
		for _, c := range s.crashesAt(e, &moments[i]) {
			covers := func(other effect) bool { return s.covers(&other, &c) }
			if !slices.ContainsFunc(covering, covers) && !slices.ContainsFunc(found, covers) {
				found = append(slices.DeleteFunc(found, func(other effect) bool { return s.covers(&c, &other) }), c)
			}
		}
	}
	numbers := make([]uint32, len(found))
	for i := range found {
		numbers[i] = s.keep(found[i])
	}
	return numbers
}

// crashesAt returns an effect for each journal that a crash at one moment can leave, and for each crash of the next start.
func (s *space) crashesAt(e *effect, at *moment) (all []effect) {
	for kept := range len(at.unsynced) + 1 {
		for old := range at.lasting.released + 1 {
			c := crash{at.position, kept, old}
			n := s.boot(at.survivor(c))
			all = append(all, s.restarted(e, at, c, n))
			for _, again := range s.effects[n].interrupted {
				all = append(all, s.restarted(e, at, c, again))
			}
		}
	}
	return all
}

// restarted joins the part of an effect before a crash, and the effect of the start after it.
func (s *space) restarted(e *effect, at *moment, c crash, start uint32) effect {
	b := &s.effects[start]
	return effect{
		before: e.before, in: e.in, node: e.node, crashes: slices.Concat([]crash{c}, b.crashes),
		after: b.after, merged: b.merged, sent: slices.Concat(e.sent[:at.sent], b.sent), err: b.err,
	}
}

// covers reports whether the search may leave out effect b, because effect a leads to all that b leads to.
// Without Model.Finally, a may send more than b, because a message may stay in flight forever.
func (s *space) covers(a, b *effect) bool {
	if a.after != b.after || a.err != nil || len(a.crashes) != len(b.crashes) || !s.safetyOnly && len(a.sent) != len(b.sent) {
		return false
	}
	rest := slices.Clone(a.sent)
	for _, m := range b.sent {
		i := slices.Index(rest, m)
		if i < 0 {
			return false
		}
		rest[i] = none
	}
	return true
}

// crashed returns the effect of an input with given crashes, or none if the input has no such moments.
// A Script and Replay name their crashes, and need those too that the search leaves out.
func (s *space) crashed(whole uint32, crashes []crash) uint32 {
	e := s.effects[whole]
	m, err := s.machineBefore(&e)
	if err == nil {
		_, err = m.play(e.in, crashes)
	}
	if errors.Is(err, errNoMoment) {
		return none
	}
	e = effect{before: e.before, in: e.in, node: e.node, crashes: crashes, after: none, err: err}
	if err == nil {
		e.after, e.sent = s.effects[s.boot(m.origin)].after, m.sent
	}
	return s.keep(e)
}
