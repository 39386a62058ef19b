package maekawa

import (
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Config.Peers and Config.Quorums are the list. Two quorums share a node only if both belong to the same list, so two lists
// must never be in use at once. A node that starts with an empty journal, or with another list than before, first asks all
// peers for their list. It asks for no name before all have answered with the same one. Each peer has then restarted with
// that list, and holds nothing by an older one. An arbiter rejects requests of a node with another list.
//
// The same questions bring back an arbiter whose journal was lost. It grants nothing before all peers have answered. A peer
// that holds a name by its grant answers after the release.
//
// An incarnation names the list: restarts << 32 | 24 bits of the list's checksum << 8. A reader ignores the low 8 bits.
// The bits of the list are 0 as long as the peers have not agreed. A stored incarnation below 1 << 32 is a plain count, and names no list.
const (
	restartShift = 32
	listShift    = 8
	listMask     = 1<<24 - 1
)

// listOf returns the list that an incarnation names, 0 if none.
func listOf(incarnation uint64) uint64 { return incarnation >> listShift & listMask }

// checksum returns a checksum of the list, never 0, and below maxTime.
func (cfg Config) checksum(quorums map[coterie.NodeID][]coterie.NodeID) uint64 {
	var b []byte
	for _, id := range slices.Sorted(slices.Values(cfg.Peers)) {
		b = wire.AppendString(b, id)
		b = wire.AppendUvarint(b, uint64(len(quorums[id])))
		for _, arbiter := range slices.Sorted(slices.Values(quorums[id])) {
			b = wire.AppendString(b, arbiter)
		}
	}
	return xxhash.Sum64(b)%(maxTime-1) | 1<<listShift // so that listMask finds no 0
}

func (c *Core) list() uint64 { return listOf(c.checksum) }

// start begins a new incarnation.
func (c *Core) start() {
	if c.started {
		return
	}
	c.started = true
	before := c.incarnation
	if before == 0 || before >= 1<<restartShift && listOf(before) != c.list() {
		c.untold = slices.DeleteFunc(slices.Clone(c.cfg.Peers), func(id coterie.NodeID) bool { return id == c.cfg.ID })
	}
	c.reincarnate()
}

func (c *Core) reincarnate() {
	c.incarnation = (c.incarnation>>restartShift + 1) << restartShift
	if len(c.untold) == 0 {
		c.incarnation |= c.list() << listShift
	}
	c.unsaved = true
}

// askForLists asks the peers that have not sent their list.
func (c *Core) askForLists(now time.Time) {
	if len(c.untold) == 0 || now.Before(c.askLists) {
		return
	}
	c.listWait = min(max(2*c.listWait, c.cfg.Resend), 32*c.cfg.Resend)
	c.askLists = now.Add(c.listWait)
	for _, to := range c.untold {
		c.tellList(to, true)
	}
}

// tellList also sends a node its greatest incarnation known here, because the node may have forgotten it.
func (c *Core) tellList(to coterie.NodeID, ask bool) {
	seen := uint64(1)
	for _, a := range c.arbiters {
		for _, e := range append(slices.Clip(a.queue), a.holder) {
			if e.node == to {
				seen = max(seen, e.id.incarnation)
			}
		}
	}
	c.send(to, message{kind: kindList, id: requestID{seen, c.checksum}, again: ask})
}

// onList takes the list of a peer, and answers if the peer asks. A peer that asks holds no name, and may have lost its journal.
func (c *Core) onList(now time.Time, from coterie.NodeID, m message) error {
	same := m.id.time == c.checksum
	switch {
	case m.again && same:
		c.takeBack(from)
	case m.again:
		c.tellList(from, false)
	}
	i := slices.Index(c.untold, from)
	switch {
	case len(c.untold) == 0:
	case !same && i < 0:
		c.untold = append(c.untold, from)
	case same && i >= 0:
		c.incarnation = max(c.incarnation, m.id.incarnation)
		if c.untold = slices.Delete(c.untold, i, i+1); len(c.untold) == 0 {
			c.agreed(now)
		}
	}
	if !same {
		return fmt.Errorf("maekawa: Config.Peers or Config.Quorums of %s and %s differ: give all nodes the same, and restart "+
			"those that had another. Nodes that were restarted enter no name before", from, c.cfg.ID)
	}
	return nil
}

// takeBack stops counting the grants of an arbiter that may have forgotten them. The arbiter gets its response when this
// node holds no name by such a grant.
func (c *Core) takeBack(from coterie.NodeID) {
	c.deferred = slices.DeleteFunc(c.deferred, func(id coterie.NodeID) bool { return id == from })
	if i := c.arbiterIndex(from); i >= 0 {
		for _, r := range c.requests {
			if v := &r.votes[i]; r.token == 0 && v.grant != 0 {
				*v = vote{yielded: v.grant}
			}
		}
		if c.holdsAny() {
			c.deferred = append(c.deferred, from)
			return
		}
	}
	c.tellList(from, false)
}

func (c *Core) holdsAny() bool { return len(c.requests) > c.waiting }

// answerDeferred answers the peers that had to wait until this node held nothing.
func (c *Core) answerDeferred() {
	if len(c.deferred) > 0 && !c.holdsAny() {
		for _, to := range c.deferred {
			c.tellList(to, false)
		}
		c.deferred = nil
	}
}

// agreed begins to ask for names. All peers have restarted since an older list was in use, so its grants are obsolete.
func (c *Core) agreed(now time.Time) {
	c.reincarnate()
	for _, name := range c.names() {
		a := c.arbiters[name]
		a.queue = slices.DeleteFunc(a.queue, func(e entry) bool { return listOf(e.id.incarnation) != c.list() })
		if a.grant != 0 && listOf(a.holder.id.incarnation) != c.list() {
			c.free(name, a)
		}
		c.settle(name, a)
	}
	for len(c.later) > 0 && len(c.requests) < c.cfg.MaxNames {
		c.askNext(now)
	}
}
