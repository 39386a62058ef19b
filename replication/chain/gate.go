package chain

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/greeting"
)

// The gate drops the messages of a stale node, so the chain stands still as if that node were down. The way back leads
// through a view without the node. Then no commit rests on its previous promises, and it returns as a learner, like a new node.
// The epoch in which the chain accepts the learner is its proof, for the nodes that have missed these views.
//
// Any single node can be the whole next view, and then no gate stands between it and its clients. So a node that starts takes
// no part until every other node of the chain has judged its directory. And any node that knows it to be stale tells the master.

// policy takes only the messages of Open nodes of this chain.
var policy = greeting.Policy[*identity, header]{Ignore: (*identity).isForeign, Relayed: (*identity).isRelayed}

// header is the part of a message that the policy reads.
type header struct {
	kind  kind
	group uint64
}

// isForeign reports whether a peer's message names another chain. Suppose that two chains have nodes of the same names, and one
// address is wrong. The updates of one chain would continue the history of the other.
func (i *identity) isForeign(_ coterie.NodeID, h header) bool {
	return h.kind != kindSaved && h.group != 0 && i.directory.Group != 0 && h.group != uint64(i.directory.Group)
}

// isRelayed selects the Update, which goes down the chain as it came, and confirms nothing.
func (*identity) isRelayed(_ coterie.NodeID, h header) bool { return h.kind == kindUpdate }

// screen handles the message of an Open peer as far as the two nodes may not share a chain yet. It reports whether the protocol
// takes the message. Before this node takes part, it only learns of newer views.
func (c *Core) screen(from coterie.NodeID, m *message) bool {
	i := &c.identity
	if m.group == 0 {
		g, hasHandshake := i.gate.Find(from)
		aboutToLearn := hasHandshake && g.Group == 0
		if i.directory.Group != 0 && !aboutToLearn {
			if m.term.epoch < c.view.Epoch {
				c.tellOutsider(from) // it may have been cut off before it learned the identity
			}
			return false
		}
	}
	fed := c.mayBeFedBy(from, m)
	if !fed && m.term.epoch > c.view.Epoch {
		c.current(from, m.term.epoch) // asks for the view, without which an empty node sends no handshake
	}
	if m.kind == kindView {
		return c.takesView(from, m)
	}
	return fed
}

// mayBeFedBy reports whether this node takes data from a peer. Suppose that this node is empty, and another chain has a node of its
// name. A wrong address would give it that chain's history. That chain knows another directory, unless it has just let its node in.
func (c *Core) mayBeFedBy(from coterie.NodeID, m *message) bool {
	return c.identity.checked && (m.group == 0 || !c.empty() || c.identity.gate.Accepted(from))
}

// empty reports whether this node has nothing by which it could tell its chain from another chain.
func (c *Core) empty() bool { return c.identity.directory.Group == 0 && c.hist.last() == 0 }

// takesView reports whether the view in a message counts. If only one side names a chain, a wrong address may have joined the two.
func (c *Core) takesView(from coterie.NodeID, m *message) bool {
	switch i := &c.identity; {
	case m.group == 0 && i.directory.Group != 0:
		return slices.Contains(c.view.Chain, from) // an initial member that is about to learn the identity
	case m.group != 0 && c.empty():
		return !i.guided
	}
	return true
}

// receiveHandshake takes another node's report about itself, and about this node's directory.
func (c *Core) receiveHandshake(now time.Time, from coterie.NodeID, payload []byte) error {
	c.now = now
	i := &c.identity
	r, err := i.gate.Step(from, payload, c.view.Epoch, &c.out)
	if err != nil || r.Peer == "" {
		return err
	}
	if r.News {
		c.out.Emit(r)
		i.maxCommand, i.lease = int(i.gate.Least("MaxCommandBytes")), time.Duration(i.gate.Least("Lease"))
	}
	if r.Err != nil {
		return nil
	}
	c.listen(from, !r.Asks || r.Ours != greeting.UnknownDisk)
	if r.Learned {
		c.acks.restarted(slices.Index(c.view.Chain, from))
	}
	c.tellOutsider(from)
	c.heed(r)
	return nil
}

// tellOutsider sends the view to a node that the view lacks. That node may not know that it was left out.
func (c *Core) tellOutsider(id coterie.NodeID) {
	if !c.view.Has(id) && c.view.Epoch > 0 && c.identity.checked {
		c.out.Send(id, c.encode(&message{kind: kindView, view: c.view}))
	}
}

// heed takes a peer's verdict on this node's directory. A node that took part without a witness still yields to a late one. The
// verdict of a node outside the view may be about an earlier incarnation, so it does not stop a view that has settled.
func (c *Core) heed(r greeting.Report) {
	switch i := &c.identity; {
	case i.outdated || i.outside:
	case r.Ours == greeting.UnknownDisk:
		i.unknown = i.unknown || r.Answers && !i.checked
	case !r.Ours.Lost():
		i.fits[r.Peer] = true
	case !i.checked, !i.confirmed && (c.view.Has(r.Peer) || !c.settlement.done):
		c.outdate()
	}
}

// flushGate sends the handshakes that are due, and saves the directories that they have shown.
func (c *Core) flushGate() {
	i := &c.identity
	m, changed := i.gate.Flush(c.now, &c.out)
	if changed {
		i.memory = m
		c.saveDirectory()
	}
	if c.term.boot > 0 { // the node works in the current view, so it has missed no disk
		i.unproved = false
	}
}

// fits reports whether all others of the chain know this node's directory as it is.
func (c *Core) fits() bool {
	return !slices.ContainsFunc(c.view.Chain, func(id coterie.NodeID) bool {
		return id != c.cfg.ID && !c.identity.fits[id]
	})
}

func (c *Core) takePart() {
	i := &c.identity
	i.unknown = false
	i.checked, i.confirmed = true, c.isLearner() || len(c.view.Chain) > 1
	if c.isLearner() {
		i.gate.Prove(c.view.Epoch)
	}
	c.heartbeat.next = c.now
	c.lead()
}

var errOutdated = fmt.Errorf("%w: %w", ErrNotMember, ErrOutdated)

// outdate makes the node wait until it is left out of the chain.
func (c *Core) outdate() {
	i, err := &c.identity, errOutdated
	if i.checked { // its requests may have left
		err = errkind.Unknown(ErrOutdated)
	}
	i.outdated, i.checked = true, false
	c.enter(c.view) // ends its term and its lease
	c.out.Emit(Outdated{Epoch: c.view.Epoch})
	c.requests.reject(c, err)
	c.reads.reject(c, errOutdated)
}

// regroup follows a change of the view. The gate forgets a node that the view lacks: it may come back with any directory.
func (c *Core) regroup(skipped bool) {
	i := &c.identity
	switch { // a skipped view may have lacked any node
	case skipped && i.unproved:
		i.gate.SetPeers()
	case skipped:
		i.gate.SetPeers(c.view.Chain...) // such a node has its proof by now
	}
	i.gate.SetPeers(c.others()...)
	i.named = false
	i.upgrade.NewTerm()
	if !c.begun {
		return
	}
	left := !c.view.Has(c.cfg.ID)
	switch {
	case left:
		if i.outdated {
			i.directory = greeting.Directory{Group: i.directory.Group}
			i.directory.Start(&i.source)
			c.saveDirectory()
			c.say()
		}
		i.checked, i.outdated = true, false
	case i.outside: // or so it seems: the node may have forgotten that it was in the chain
		i.checked, i.fits = false, map[coterie.NodeID]bool{}
		c.say()
	case i.outdated:
		c.out.Emit(Outdated{Epoch: c.view.Epoch}) // as before
	}
	i.outside = left
}
