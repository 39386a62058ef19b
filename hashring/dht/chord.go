package dht

import (
	"slices"
	"time"
)

// Chord places the nodes on a ring, with the operations join, stabilize and rectify as Zave corrected them.
//
// Her invariant has two parts. Each member has a live node among its successors. More than Size members are principal:
// no list of successors skips them. It holds if more than Size nodes found the ring and do not restart, if only dead nodes time out,
// and if no crash itself breaks it. Outside these assumptions, a node without successors falls back on its fingers.
type Chord struct {
	peer

	predecessor contact
	successors  []contact // in the order of the ring; never empty in a member; a lone node follows itself
	fingers     [64]contact
}

// NewChord returns a node of a ring. The nodes of Config.Bootstrap begin as an ideal ring.
func NewChord(cfg Config) (*Chord, error) {
	c := new(Chord)
	if err := c.init(cfg, c, 'C', 8); err != nil {
		return nil, err
	}
	if c.initialMember {
		ring := nearest(append([]contact{c.self}, c.bootstrap...), len(cfg.Bootstrap), c.ahead)
		c.predecessor = ring[len(ring)-1]
		c.follow(ring[1:])
	}
	return c, nil
}

// Leader is a Lookup that finds the node with the highest place. It is not an election: each side of a partition has its own leader.
func (c *Chord) Leader(now time.Time) (uint64, error) { return c.start(now, 0, c.peer.lookup) }

// between reports whether b is strictly between a and c, clockwise. From a to a is the whole ring.
func between(a, b, c Key) bool { return b-a-1 < c-a-1 }

func (c *Chord) ahead(place Key) Key { return place - c.self.place }

func (c *Chord) maxContacts() int { return c.cfg.Size + 1 }

func (c *Chord) known() []contact {
	return remove(slices.Concat(c.successors, c.fingers[:]), contact{})
}

// follow takes a list of successors, up to the point where it has gone around the ring.
func (c *Chord) follow(list []contact) {
	n := 0
	for last := c.self; n < min(len(list), c.cfg.Size) && between(last.place, list[n].place, c.self.place); n++ {
		last = list[n]
	}
	if c.successors = list[:n]; n == 0 {
		c.successors = []contact{c.self}
	}
}

func (c *Chord) serve(from contact, m *message) message {
	switch m.kind {
	case find:
		if !between(c.self.place, c.successors[0].place, m.key) {
			return message{final: true, contacts: c.successors}
		}
		preceding := slices.DeleteFunc(c.known(), func(n contact) bool { return !between(c.self.place, n.place, m.key) })
		return message{contacts: nearest(preceding, c.cfg.Size, func(place Key) Key { return m.key - place })}
	case notify:
		c.rectify(from)
	case ping:
		if from == c.successors[0] { // The successor has another candidate. Without this, n simultaneous joins take n Intervals.
			c.check()
		}
	default:
	}
	return message{contacts: append([]contact{c.predecessor}, c.successors...)}
}

// lookup ends at the predecessor of the key, which names the key's node.
func (c *Chord) lookup(key Key, done result) {
	c.route(c.self, key, func(path, successors []contact) { done(successors[:min(len(successors), 1)], max(len(path)-1, 0)) })
}

// join copies the whole list of the predecessor. The original protocol took one successor, whose crash cut the ring.
func (c *Chord) join(via contact, done func()) {
	c.route(via, c.self.place, func(path, successors []contact) {
		defer done()
		if len(successors) == 0 || successors[0] == c.self {
			return
		}
		if !c.joined {
			c.joined, c.predecessor = true, path[len(path)-1]
			c.follow(successors)
		}
		c.stabilize(successors[0], state)
	})
}

func (c *Chord) check() {
	if c.stabilize(c.successors[0], state); c.successors[0] == c.self {
		c.rejoin()
	}
}

// stabilize asks the successor, or a candidate for it. A candidate counts only after it has answered, and only with its list.
func (c *Chord) stabilize(next contact, k kind) {
	c.probe(next, message{kind: k}, func(m *message) {
		if m == nil || len(m.contacts) == 0 {
			return
		}
		before := m.contacts[0]
		if next == c.successors[0] || between(c.self.place, next.place, c.successors[0].place) {
			c.follow(append([]contact{next}, m.contacts[1:]...))
		}
		if between(c.self.place, before.place, c.successors[0].place) {
			c.stabilize(before, state)
		}
		if before != c.self && k == state {
			c.stabilize(next, notify)
		}
	})
}

// rectify takes a closer predecessor at once, and any other one if the current predecessor is dead.
func (c *Chord) rectify(candidate contact) {
	old := c.predecessor
	if between(old.place, candidate.place, c.self.place) {
		c.predecessor = candidate
	}
	c.probe(old, message{kind: ping}, func(m *message) {
		if m == nil && c.predecessor == old {
			c.predecessor = candidate
		}
	})
}

// refresh looks up the fingers beyond the successors.
func (c *Chord) refresh() (steps []func(func())) {
	for i := range c.fingers {
		start := c.self.place + 1<<i
		if between(c.self.place, start, c.successors[len(c.successors)-1].place) {
			c.fingers[i] = contact{}
			continue
		}
		steps = append(steps, func(done func()) {
			c.lookup(start, func(nodes []contact, _ int) {
				copy(c.fingers[i:], nodes)
				done()
			})
		})
	}
	return steps
}

func (c *Chord) lost(dead contact) {
	for i, finger := range c.fingers {
		if finger == dead {
			c.fingers[i] = contact{}
		}
	}
	if c.successors = remove(c.successors, dead); c.joined && len(c.successors) == 0 {
		c.follow(nearest(remove(c.known(), c.self), 1, c.ahead))
	}
}
