package leaderless

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie/quorum"
)

type opKind byte

const (
	opGet    opKind = iota // a client's read
	opPut                  // a client's write
	opDelete               // a client's delete
	opHint                 // a hint that is handed over
	opPush                 // a key of an anti-entropy round
	opSync                 // a step of one
)

// op is a request that this node repeats until others have answered it.
type op struct {
	kind    opKind
	number  uint64 // counts the operations of this start
	key     string
	started time.Time
	moved   time.Time // the start, or the last progress of a link on which its request was queued
	over    bool
	again   bool // it was asked for more than once
	lost    bool // a node has passed over one of its requests
	minting bool // it is in operations.minting

	// Of a client's operation.
	id          uint64
	q           Quorum
	spot        *spot
	asked       quorum.Set // the nodes of spot that were asked
	acked       quorum.Set
	nacked      quorum.Set
	traced      bool // it belongs to a session
	told        bool // the client knows
	late        int  // how often HintAfter has passed while there was no quorum
	standIn     []standIn
	seen        []byte   // Put: the context, without what checks it
	value       []byte   // Put; Sync: the request
	minter      *peer    // Put: the node that is asked to assign the version; nil while none is known to be up
	start       uint64   // Put: the start of minter when it was chosen
	incarnation uint64   // the same
	minted      bool     // Put: it has
	full        bool     // Put: rejected for too many siblings
	set         siblings // Put, Delete: to store
	origins     []origin // Put: out of whose store that comes
	replies     []reply

	// Of the others.
	peer    *peer
	hint    *hint
	changes uint64 // Hint: of the key when it was sent
}

// standIn is a node that takes part in place of a replica.
type standIn struct {
	peer     *peer
	place    int  // the replica's index in spot.nodes
	rejected bool // the node has refused to stand in
}

// reply is the response of one node and, for a read, its state of the key.
type reply struct {
	peer        *peer
	place       int
	incarnation uint64
	set         siblings
	ended       []origin // the incarnations of other nodes whose responses do not count beside this reply
}

// startOp begins to ask.
func (c *Core) startOp(o *op) {
	c.ops.start(c.now, o)
	c.ask(o)
	c.ops.schedule(c.now.Add(c.cfg.Resend), o)
}

// runDue repeats the requests that were not answered, and gives up the operations that have waited too long.
func (c *Core) runDue() {
	for o := c.ops.popDue(c.now); o != nil; o = c.ops.popDue(c.now) {
		if !o.over {
			c.overdue(o)
		}
		if o.over {
			c.ops.retire(o)
		} else {
			c.ops.schedule(c.now.Add(c.cfg.Resend), o)
		}
	}
}

// nudge repeats at once the requests that a node has not answered. It is for a node that was not heard of for a while.
func (c *Core) nudge(p *peer) {
	for _, d := range c.ops.due {
		o := d.op
		if o.over {
			continue
		}
		if o.peer == p && o.kind != opHint {
			c.ask(o)
		} else if o.spot != nil {
			if place := slices.Index(o.spot.nodes, p.id); place >= 0 && (o.asked &^ (o.acked | o.nacked)).Has(place) {
				o.again = true
				c.ask(o)
			}
		}
	}
}

func (c *Core) overdue(o *op) {
	waited, transfer := c.silence(o)
	hintAfter := c.cfg.HintAfter
	if !o.told {
		hintAfter *= time.Duration(o.late + 1)
	}
	switch {
	case o.kind > opDelete:
		if waited >= c.cfg.Timeout {
			c.giveUp(o)
			return
		}
	case waited >= hintAfter && waited >= min(hintAfter+transfer, c.cfg.Timeout):
		o.late++
		c.passOver(o)
	}
	if o.over {
		return
	}
	if o.kind <= opDelete && waited >= c.cfg.Timeout {
		c.fail(o)
		return
	}
	o.again = true
	c.ask(o)
}

// giveUp ends an operation that no client asked for.
func (c *Core) giveUp(o *op) {
	switch o.kind {
	case opHint:
		c.hints.queues[o.hint.target].open = false
		c.dropHandOver(o)
	case opPush:
		c.pushed(o, nil)
	default:
		c.endSync(o.peer)
	}
}

// ask offers the request to all nodes that have not answered it.
func (c *Core) ask(o *op) {
	switch o.kind {
	case opGet:
		c.askAll(o, &message{kind: msgGet, op: o.number, key: o.key})
	case opPut:
		if o.minted {
			c.store(o)
		} else {
			c.askMint(o)
		}
	case opDelete:
		c.store(o)
	case opHint:
		it := c.items[o.key]
		if it == nil {
			c.settle(o.hint)
			return
		}
		c.sendItem(o, it, it.origins)
	case opPush:
		it := c.items[o.key]
		if it == nil {
			c.request(o.peer, &message{kind: msgStore, op: o.number, key: o.key, more: true}, true)
			return
		}
		c.sendItem(o, it, nil)
	case opSync:
		c.request(o.peer, &message{kind: msgSync, op: o.number, value: o.value}, false)
	}
}

// sendItem sends the current state of a key, as part of a hint or a round. The message waits for this node's disk: the
// receiver may rely on the versions of this node in it.
func (c *Core) sendItem(o *op, it *item, origins []origin) {
	m := message{kind: msgStore, op: o.number, key: it.key, more: o.kind == opPush, set: it.set, origins: origins}
	if it.deletedAt > 0 {
		m.age = max(c.local()-it.deletedAt, 0)
	}
	if !c.request(o.peer, &m, false) {
		return
	}
	o.changes = it.changes
	if o.kind == opPush {
		o.peer.sync.bytes += uint64(len(it.key) + len(it.set))
		c.metrics.SyncBytes += uint64(len(it.key) + len(it.set))
	}
}

// store sends the set of a write.
func (c *Core) store(o *op) {
	c.askAll(o, &message{kind: msgStore, op: o.number, key: o.key, set: o.set, origins: o.origins})
}

// askAll sends a request to the nodes that have not answered, and to those that stand in for them. A write to which
// this node has given a version goes to the replicas while it is being saved, if its epoch is on disk: see caughtUp.
func (c *Core) askAll(o *op, m *message) {
	own := o.kind == opPut && o.origins == nil
	answered := o.acked | o.nacked
	for place := range o.asked.All() {
		switch {
		case answered.Has(place):
		case own && place == o.spot.self:
			c.send(c.self(), &message{kind: msgStored, op: o.number, origins: c.ended()}, false)
		default:
			c.tellOrDo(o.spot.peers[place], m, !own || c.epochSaved)
		}
	}
	for _, s := range o.standIn {
		if !o.acked.Has(s.place) && !s.rejected {
			instead := *m
			instead.target = o.spot.nodes[s.place]
			c.tellOrDo(s.peer, &instead, !own)
		}
	}
}

// tellOrDo sends a request, or performs this node's own at once: the response, which is counted, waits for the disk.
func (c *Core) tellOrDo(p *peer, m *message, early bool) {
	if p.id == c.cfg.ID {
		c.receive(p, m)
		return
	}
	c.request(p, m, early)
}
