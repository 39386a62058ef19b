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
	reorders           bool
	term, round, index uint64 // of the newest append

	held     []earlyAppend // sorted by index
	bytes    int
	stepping bool // a held append is being handled
}

type earlyAppend struct {
	from    coterie.NodeID
	index   uint64 // of the entry before its entries
	payload []byte
	due     instant // when the gap counts as a loss
}

// note looks at the order in which the appends come.
func (e *earlyAppends) note(m *message) {
	if m.term == e.term && (m.round < e.round || (m.round == e.round && m.index < e.index)) {
		e.reorders = true
		return
	}
	e.term, e.round, e.index = m.term, m.round, m.index
}

func (e *earlyAppends) due() instant {
	at := never
	for i := range e.held {
		at = min(at, e.held[i].due)
	}
	return at
}

// holdEarly reports whether it has kept an append for later. The payload has its envelope.
func (c *Core) holdEarly(from coterie.NodeID, m *message, payload []byte) bool {
	e := &c.follow.early
	if !c.cfg.driven || e.stepping || from != c.leader || m.term != c.term {
		return false
	}
	e.note(m)
	if !e.reorders || m.index <= c.log.last() || len(e.held) >= c.cfg.MaxInflightMessages || e.bytes >= c.cfg.MaxInflightBytes {
		return false
	}
	i, _ := slices.BinarySearchFunc(e.held, m.index, func(a earlyAppend, index uint64) int { return cmp.Compare(a.index, index) })
	e.held = slices.Insert(e.held, i, earlyAppend{from, m.index, payload, c.now + c.cfg.HeartbeatInterval/4})
	e.bytes += len(payload)
	return true
}

// stepEarly handles the held appends that fit the log now. After a loss it handles all, so that they are refused.
func (c *Core) stepEarly() {
	e := &c.follow.early
	if len(e.held) == 0 || e.stepping {
		return
	}
	lost := c.now >= e.due()
	e.stepping = true
	for len(e.held) > 0 && (lost || e.held[0].index <= c.log.last()) {
		a := e.held[0]
		e.held = slices.Delete(e.held, 0, 1)
		e.bytes -= len(a.payload)
		_ = c.Step(c.clock.time(c.now), a.from, a.payload) // it was checked at its arrival
	}
	e.stepping = false
}
