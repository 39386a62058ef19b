package raft

import (
	"cmp"
	"slices"

	"github.com/coterie-go/coterie"
)

// earlyAppends holds the appends that have overtaken their predecessors. To refuse one would make the leader send all entries in
// flight again. For the protocol a held append is only a late message.
//
// On a link that keeps the order, a gap means a loss. So nothing is held until an append has come out of order. A Core without
// a Node answers each append at once.
type earlyAppends struct {
	state    *state
	reorders bool
	newest   appendOrder

	held     []earlyAppend // sorted by prevIndex
	bytes    int           // the sum of the held payloads
	stepping bool          // a held append is being handled
}

// appendOrder is the place of an append among the appends of its leader.
type appendOrder struct{ term, round, prevIndex uint64 }

func (a appendOrder) before(b appendOrder) bool {
	if a.term != b.term {
		return false
	}
	return cmp.Or(cmp.Compare(a.round, b.round), cmp.Compare(a.prevIndex, b.prevIndex)) < 0
}

type earlyAppend struct {
	from      coterie.NodeID
	prevIndex uint64
	payload   []byte
	due       instant // when the gap counts as a loss
}

func (e *earlyAppends) due() instant {
	at := never
	for i := range e.held {
		at = min(at, e.held[i].due)
	}
	return at
}

// hold reports whether it has kept an append for later. The payload has its envelope.
func (e *earlyAppends) hold(from coterie.NodeID, m *message, payload []byte) bool {
	if !e.state.cfg.driven || e.stepping || from != e.state.leader || m.term != e.state.term {
		return false
	}
	if order := (appendOrder{m.term, m.round, m.prevIndex}); order.before(e.newest) {
		e.reorders = true
	} else {
		e.newest = order
	}
	full := len(e.held) >= e.state.cfg.MaxInflightMessages || e.bytes >= e.state.cfg.MaxInflightBytes
	if !e.reorders || m.prevIndex <= e.state.log.last() || full {
		return false
	}
	i, _ := slices.BinarySearchFunc(e.held, m.prevIndex, func(a earlyAppend, index uint64) int { return cmp.Compare(a.prevIndex, index) })
	e.held = slices.Insert(e.held, i, earlyAppend{from, m.prevIndex, payload, e.state.now + e.state.cfg.HeartbeatInterval/4})
	e.bytes += len(payload)
	return true
}

// release passes on the held appends that fit the log now. After a loss it passes on all, so that they are refused.
func (e *earlyAppends) release(step func(from coterie.NodeID, payload []byte)) {
	if len(e.held) == 0 || e.stepping {
		return
	}
	lost := e.state.now >= e.due()
	e.stepping = true
	for len(e.held) > 0 && (lost || e.held[0].prevIndex <= e.state.log.last()) {
		a := e.held[0]
		e.held = slices.Delete(e.held, 0, 1)
		e.bytes -= len(a.payload)
		step(a.from, a.payload)
	}
	e.stepping = false
}

// stepEarly admits the held appends again, because the verdict on their sender may have changed.
func (c *Core) stepEarly() {
	c.early.release(func(from coterie.NodeID, payload []byte) {
		_ = c.Step(c.state.clock.time(c.state.now), from, payload) // it was checked at its arrival
	})
}
