package leaderless

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/quorum"
)

// onResponse takes the response to a request.
func (c *Core) onResponse(p *peer, m *message) {
	o := c.ops.byNumber[m.op]
	if o == nil {
		return
	}
	switch {
	case o.kind == opHint && p == o.peer:
		c.handed(o, m)
		return
	case o.kind == opPush && p == o.peer:
		c.pushed(o, m)
		return
	case o.kind == opSync && p == o.peer:
		c.endSync(p)
		return
	case o.kind > opDelete:
		return
	}
	place := slices.Index(o.spot.nodes, p.id)
	if place < 0 || !o.asked.Has(place) {
		i := slices.IndexFunc(o.standIn, func(s standIn) bool { return s.peer == p })
		if i < 0 {
			return
		}
		place = o.standIn[i].place
	}
	c.answered(o, p, place, m)
}

// answered counts a node's response once.
func (c *Core) answered(o *op, p *peer, place int, m *message) {
	switch {
	case m.kind == msgNack:
		o.full = o.full || m.reason == nackSiblings
		if i := slices.IndexFunc(o.standIn, func(s standIn) bool { return s.peer == p }); i >= 0 {
			o.standIn[i].rejected = true
		} else if !o.acked.Has(place) {
			o.nacked = o.nacked.With(place)
		}
		if o.kind == opPut && p == o.minter && !o.minted && !o.full {
			o.minter = nil
			c.ask(o)
		}
	case o.acked.Has(place):
		return
	case o.kind == opGet && m.kind == msgGot:
		o.count(p, place, m)
	case o.kind == opPut && m.kind == msgMinted && !o.minted:
		o.count(p, place, m)
		o.minted, o.set, o.origins = true, m.set, []origin{{p.id, p.incarnation}}
		c.ask(o)
	case o.kind != opGet && (m.kind == msgStored || m.kind == msgNack):
		o.count(p, place, m)
	default:
		return
	}
	c.progress(o)
}

func (o *op) count(p *peer, place int, m *message) {
	o.acked = o.acked.With(place)
	if o.replies == nil {
		o.replies = make([]reply, 0, len(o.spot.nodes))
	}
	o.replies = append(o.replies, reply{p, place, p.incarnation, m.set, m.origins})
}

// progress ends an operation that has a quorum, or can have none.
func (c *Core) progress(o *op) {
	if o.enough(o.valid()) {
		c.succeed(o)
	}
	open := o.asked &^ (o.acked | o.nacked)
	switch {
	case o.over:
	case o.full && !o.minted:
		c.tell(o, fmt.Errorf("leaderless: %q: %w", o.key, ErrSiblings))
		c.ops.close(o)
	case open != 0:
	case o.told:
		c.passOver(o)
	case !c.cfg.Sloppy:
		c.fail(o)
	}
}

// valid returns the nodes whose replies count.
func (o *op) valid() (set quorum.Set) {
	for i := range o.replies {
		if o.counts(&o.replies[i]) {
			set = set.With(o.replies[i].place)
		}
	}
	return set
}

// counts reports whether a reply comes from its node's current incarnation, and no other node that replied rejects this
// incarnation. The rejecting node may have dropped a tombstone for a value that the rejected node still has.
func (o *op) counts(r *reply) bool {
	return r.incarnation >= r.peer.incarnation && !slices.ContainsFunc(o.replies, func(other reply) bool {
		return slices.ContainsFunc(other.ended, func(l origin) bool { return l.node == r.peer.id && r.incarnation <= l.incarnation })
	})
}

// merged joins the replies that count.
func (o *op) merged() (set siblings) {
	for i := range o.replies {
		if r := &o.replies[i]; o.counts(r) {
			set, _ = set.joined(r.set)
		}
	}
	return set
}

func (c *Core) succeed(o *op) {
	if o.told {
		return
	}
	c.tell(o, nil)
	if o.kind == opGet {
		c.metrics.Reads++
	} else {
		c.metrics.Writes++
	}
}

// tell ends the client's wait.
func (c *Core) tell(o *op, err error) {
	if o.told {
		return
	}
	c.ops.stopWaiting(o)
	switch {
	case o.traced && err == nil:
		c.out.Emit(c.trace(o))
	case o.kind != opGet:
		c.out.Emit(Done{ID: o.id, Err: err})
	case err != nil:
		c.out.Emit(Got{ID: o.id, Err: err})
	default:
		set := o.merged()
		c.out.Emit(Got{ID: o.id, Values: c.values(o.key, set), Context: encodeContext(o.key, set)})
	}
}

// fail ends an operation for want of a quorum.
func (c *Core) fail(o *op) {
	if !o.told {
		c.metrics.NoQuorum++
		e := &NoQuorumError{Key: o.key, Need: o.need()}
		for place := range o.acked.All() {
			e.Reached = append(e.Reached, o.spot.nodes[place])
		}
		// A node that rejected the write has not done it, unless it did so when it was asked before. A node that did not
		// answer may have done it.
		e.Unknown = o.kind != opGet && (o.asked&^o.nacked != 0 || o.again)
		c.tell(o, e)
	}
	c.ops.close(o)
}

// passOver deals with the replicas that have not answered:
//   - A read that is over repairs the replicas that answered and were behind.
//   - A write leaves hints.
//   - With Config.Sloppy, other nodes stand in while there is no quorum.
func (c *Core) passOver(o *op) {
	switch {
	case !o.told && c.cfg.Sloppy:
		c.addStandIns(o)
		return
	case !o.told:
		return
	case o.kind == opGet:
		c.repair(o)
	case o.minted || o.kind == opDelete:
		for place := range (o.asked &^ (o.acked | o.nacked)).All() {
			c.hint(o, o.spot.nodes[place])
		}
	}
	c.ops.close(o)
}

// hint makes a replica that has the key bring it to a replica that was not reached. It chooses this node if this node
// has the key.
func (c *Core) hint(o *op, target coterie.NodeID) {
	if it := c.items[o.key]; it != nil && it.owned && !c.meta.stale {
		c.storeHint(o.key, target)
		return
	}
	for place := range o.acked.All() {
		if id := o.spot.nodes[place]; id != target && id != c.cfg.ID {
			c.send(c.peer(id), &message{kind: msgHint, key: o.key, target: target}, true)
			return
		}
	}
}

// addStandIns asks the nodes that follow in the key's order of preference (§4.6: a sloppy quorum). It asks one more
// node for each replica without a response, be it from the replica or from a stand-in.
func (c *Core) addStandIns(o *op) {
	missing := o.asked &^ o.acked
	for id := range c.read.Order(hashring.Hash(o.key)) {
		if missing == 0 {
			break
		}
		if slices.Contains(o.spot.nodes, id) || slices.ContainsFunc(o.standIn, func(s standIn) bool { return s.peer.id == id }) {
			continue
		}
		for place := range missing.All() {
			o.standIn = append(o.standIn, standIn{peer: c.peer(id), place: place})
			missing = missing.Without(place)
			break
		}
	}
}

// repair updates the replicas that answered a read and were behind (§5, read repair).
func (c *Core) repair(o *op) {
	merged := o.merged()
	var from []origin
	for i := range o.replies {
		if r := &o.replies[i]; o.counts(r) && r.set != nil {
			from = append(from, origin{r.peer.id, r.incarnation})
		}
	}
	for i := range o.replies {
		r := &o.replies[i]
		if lacks, _ := r.set.against(merged); !lacks || o.spot.nodes[r.place] != r.peer.id {
			continue
		}
		c.metrics.Repairs++
		c.send(r.peer, &message{kind: msgStore, key: o.key, set: merged, origins: from}, r.peer.id != c.cfg.ID)
	}
}
