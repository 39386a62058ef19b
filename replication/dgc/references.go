package dgc

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// ErrNotHeld is returned when a call needs a root, a link or an own object that this node does not have. Nothing was done.
var ErrNotHeld = errors.New("not held by this node")

// MaxNoteBytes is the longest note of [Core.Send].
const MaxNoteBytes = 32 << 10

// Create returns a new object of this node, with one root.
func (c *Core) Create() ID {
	_ = c.do(operation{kind: opCreate}) // it has no condition
	return ID{c.cfg.ID, c.created}
}

// Send gives a member a root of an object, with a note for its [Received] event. This node needs a root, and keeps it.
// Beyond Config.MaxBytes the error is [coterie.ErrOverloaded].
func (c *Core) Send(to coterie.NodeID, id ID, note []byte) error {
	if len(note) > MaxNoteBytes {
		return fmt.Errorf("dgc: %w: a note of %d bytes is over %d", coterie.ErrTooLarge, len(note), MaxNoteBytes)
	}
	if waiting := c.queuedBytes(); waiting > c.cfg.MaxBytes {
		return fmt.Errorf("dgc: %w: %d bytes wait and Config.MaxBytes is %d", coterie.ErrOverloaded, waiting, c.cfg.MaxBytes)
	}
	return c.do(operation{kind: opSend, peer: to, id: id, data: bytes.Clone(note)})
}

// Drop gives up one root.
func (c *Core) Drop(id ID) error { return c.do(operation{kind: opDrop, id: id}) }

// Link stores a reference in an object of this node. The node needs roots of both objects. A repeated Link is harmless.
func (c *Core) Link(from, to ID) error { return c.do(operation{kind: opLink, id: from, target: to}) }

// Unlink removes a link. The node needs a root of from.
func (c *Core) Unlink(from, to ID) error {
	return c.do(operation{kind: opUnlink, id: from, target: to})
}

// Follow takes a root of the target of a link. The node needs a root of from.
func (c *Core) Follow(from, to ID) error {
	return c.do(operation{kind: opFollow, id: from, target: to})
}

// Forget confirms that the content of a freed object is deleted. A repeated Forget is harmless.
func (c *Core) Forget(id ID) error { return c.do(operation{kind: opForget, id: id}) }

// Roots returns how many roots of each object this node holds. After a restart, drop the roots that you no longer need.
func (c *Core) Roots() map[ID]int {
	roots := map[ID]int{}
	for id, r := range c.references {
		if r.roots > 0 {
			roots[id] = int(r.roots)
		}
	}
	return roots
}

func (c *Core) hasRoot(id ID) bool { return c.references[id] != nil && c.references[id].roots > 0 }

// apply executes an operation, at its call or in a replay. After an error nothing has changed.
func (c *Core) apply(op operation) error {
	switch {
	case op.kind == opCreate:
		c.created++
		id, first := ID{c.cfg.ID, c.created}, c.cfg.Method.first()
		c.objects[id], c.references[id] = &object{ledger: ledger{0: first.weight}, links: map[ID]bool{}}, &reference{count: first, roots: 1}
		if o := c.objects[id]; c.cfg.Method == Timestamped {
			o.ledger, o.holders = nil, holders{c.cfg.ID: {holds: true}}
		}
	case op.kind == opReceive:
		return c.links.Receive(op.peer, op.data, func(body []byte) error { return c.onMessage(op.peer, body) })
	case op.kind == opSweep && c.links.Knows(op.id.Owner):
		c.send(op.id.Owner, operation{kind: msgClear, id: op.id})
	case op.kind == opForget:
		if c.objects[op.id].live() {
			return fmt.Errorf("object %v is not freed", op.id)
		}
		delete(c.objects, op.id)
	case !c.hasRoot(op.id):
		return fmt.Errorf("root of %v: %w", op.id, ErrNotHeld)
	case op.kind == opDrop:
		c.references[op.id].roots--
		c.releaseIfUnused(op.id)
	case op.kind != opSend:
		return c.applyToLink(op)
	case !c.links.Knows(op.peer):
		return fmt.Errorf("receiver %q is not in Config.Members", op.peer)
	case c.cfg.Method == Timestamped:
		c.sendPinned(op)
	default:
		c.sendCopy(op)
	}
	return nil
}

func (c *Core) applyToLink(op operation) error {
	switch o := c.objects[op.id]; {
	case o == nil:
		return fmt.Errorf("object %v of another owner: %w", op.id, ErrNotHeld)
	case op.kind == opLink && !c.hasRoot(op.target):
		return fmt.Errorf("root of %v: %w", op.target, ErrNotHeld)
	case op.kind == opLink && !o.links[op.target]:
		o.links[op.target] = true
		c.references[op.target].links++
	case !o.links[op.target]:
		return fmt.Errorf("link from %v to %v: %w", op.id, op.target, ErrNotHeld)
	case op.kind == opFollow:
		c.references[op.target].roots++
	case op.kind == opUnlink:
		c.unlink(o, op.target)
	}
	return nil
}

func (c *Core) unlink(o *object, targets ...ID) {
	for _, id := range targets {
		delete(o.links, id)
		c.references[id].links--
		c.releaseIfUnused(id)
	}
}

func (c *Core) free(id ID) {
	c.unlink(c.objects[id], sortedIDs(c.objects[id].links)...)
	c.out.Emit(Freed{id})
}

func (c *Core) releaseIfUnused(id ID) {
	if r := c.references[id]; r.roots == 0 && r.links == 0 && len(r.waiting) == 0 && r.pins == 0 {
		delete(c.references, id)
		if c.cfg.Method == Timestamped {
			c.sendReport(operation{kind: msgDrop, id: id})
		} else {
			c.send(id.Owner, operation{kind: msgRelease, id: id, count: r.count})
		}
	}
}

func (c *Core) sendCopy(op operation) {
	r := c.references[op.id]
	if copied, ok := c.cfg.Method.copy(&r.count); ok {
		c.send(op.peer, operation{kind: msgCopy, id: op.id, count: copied, data: op.data})
		return
	}
	c.waitingBytes += len(op.data) + link.Overhead
	if r.waiting = append(r.waiting, op); len(r.waiting) == 1 {
		c.send(op.id.Owner, operation{kind: msgAsk, id: op.id})
	}
}

func (c *Core) send(to coterie.NodeID, m operation) { c.links.Send(to, m.append(nil)) }

func (c *Core) onMessage(from coterie.NodeID, body []byte) error {
	const misfit = "message of kind %d does not fit the state of %v"
	in := wire.NewReader(body)
	m := readOperation(&in)
	o, r := c.objects[m.id], c.references[m.id]
	switch live := o.live(); {
	case in.Done() != nil:
	case c.cfg.Method == Timestamped && m.kind != msgClear:
		if !c.onTimestamped(from, m) {
			in.Fail(misfit, m.kind, m.id)
		}
	case m.kind == msgCopy && m.count.weight > 0 && c.links.Knows(m.id.Owner):
		if r == nil {
			c.references[m.id] = &reference{count: m.count}
		} else {
			c.send(m.id.Owner, operation{kind: msgRelease, id: m.id, count: m.count})
		}
		c.references[m.id].roots++
		c.out.Emit(Received{from, m.id, m.data})
	case m.kind == msgRelease && live:
		if o.ledger.takeBack(m.count); len(o.ledger) == 0 {
			c.free(m.id)
		}
	case m.kind == msgAsk && live:
		o.ledger.add(0, fullWeight)
		c.send(from, operation{kind: msgGrant, id: m.id})
	case m.kind == msgGrant && r != nil && len(r.waiting) > 0:
		waiting := r.waiting
		r.weight, r.waiting = r.weight+fullWeight, nil
		for _, op := range waiting {
			c.waitingBytes -= len(op.data) + link.Overhead
			c.sendCopy(op)
		}
		c.releaseIfUnused(m.id)
	case m.kind != msgClear:
		in.Fail(misfit, m.kind, m.id)
	case live:
		c.unlink(o, sortedIDs(o.links)...)
	}
	return in.Err()
}
