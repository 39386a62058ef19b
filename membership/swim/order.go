package swim

import (
	"math/rand/v2"
	"slices"
)

// probeOrder selects the other members: in round robin for probes (SWIM, section 4.3), and at random for gossip.
// Each other member that is up is in members exactly once. A member that has gone down stays until the next shuffle, but
// is never selected.
type probeOrder struct {
	members    []*member // exactly the members with the flag inOrder
	position   int       // the index in members of the next target
	urgent     []*member // targets that come before their turn; exactly the members with ext.urgent
	urgentTurn bool      // the last call of next preferred an urgent member
	picked     []*member // the result of picks
}

// maxUrgent bounds the members that wait for a probe before their turn.
const maxUrgent = 64

// add puts a member at a random place, unless the member is in the order already.
func (o *probeOrder) add(rng *rand.Rand, m *member) {
	if m.flags&inOrder != 0 {
		return
	}
	m.flags |= inOrder
	o.members = append(o.members, m)
	last := len(o.members) - 1
	i := rng.IntN(last + 1)
	o.members[i], o.members[last] = o.members[last], o.members[i]
}

// shuffle drops the members that are no longer up, and shuffles the rest.
func (o *probeOrder) shuffle(rng *rand.Rand) {
	o.members = slices.DeleteFunc(o.members, func(m *member) bool {
		if m.up() {
			return false
		}
		m.flags &^= inOrder
		return true
	})
	rng.Shuffle(len(o.members), func(i, j int) { o.members[i], o.members[j] = o.members[j], o.members[i] })
}

// next returns the target of the next probe, or nil if no other member is up. Every other time, an urgent member comes
// first. If this happened more often, the other members would never be probed while many are urgent.
func (o *probeOrder) next(rng *rand.Rand) *member {
	o.urgentTurn = !o.urgentTurn
	for o.urgentTurn && len(o.urgent) > 0 {
		m := o.urgent[0]
		o.urgent = o.urgent[1:]
		m.ext.urgent = false
		m.tidy()
		if m.up() {
			return m
		}
	}
	for range 2 {
		for o.position < len(o.members) {
			m := o.members[o.position]
			o.position++
			if m.up() {
				return m
			}
		}
		o.position = 0
		o.shuffle(rng)
	}
	return nil
}

// prioritize has a member probed once before its turn.
func (o *probeOrder) prioritize(m *member) {
	if e := m.more(); !e.urgent && len(o.urgent) < maxUrgent {
		e.urgent = true
		o.urgent = append(o.urgent, m)
	}
	m.tidy()
}

// pick returns a random member that is up and is not except. It returns nil if there is none.
func (o *probeOrder) pick(rng *rand.Rand, except *member) *member {
	if len(o.members) == 0 {
		return nil
	}
	for range 4 {
		if m := o.members[rng.IntN(len(o.members))]; m.up() && m != except {
			return m
		}
	}
	// Many members are down, or there are only two: search from a random place on.
	start := rng.IntN(len(o.members))
	for i := range o.members {
		if m := o.members[(start+i)%len(o.members)]; m.up() && m != except {
			return m
		}
	}
	return nil
}

// picks returns up to k different members. The next call overwrites the slice.
func (o *probeOrder) picks(rng *rand.Rand, k int, except *member) []*member {
	o.picked = o.picked[:0]
	for range 2 * k {
		m := o.pick(rng, except)
		if m == nil || len(o.picked) == k {
			break
		}
		if !slices.Contains(o.picked, m) {
			o.picked = append(o.picked, m)
		}
	}
	return o.picked
}
