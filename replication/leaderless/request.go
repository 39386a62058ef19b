package leaderless

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/quorum"
)

// admit checks a client's operation, and finds its replicas.
func (c *Core) admit(now time.Time, o *op) error {
	c.enter(now)
	q, err := o.q.resolve(&c.cfg)
	switch {
	case err != nil:
		return err
	case len(o.key) > c.cfg.MaxKey:
		return fmt.Errorf("leaderless: key of %d bytes, limit %d: %w", len(o.key), c.cfg.MaxKey, ErrTooLarge)
	case len(o.value) > c.cfg.MaxValue:
		return fmt.Errorf("leaderless: value of %d bytes, limit %d: %w", len(o.value), c.cfg.MaxValue, ErrTooLarge)
	case len(c.ops.byID) >= c.cfg.MaxPending:
		return fmt.Errorf("leaderless: %d operations in progress: %w", len(c.ops.byID), coterie.ErrOverloaded)
	case c.ops.byID[o.id] != nil:
		return fmt.Errorf("leaderless: id %d is in use", o.id)
	}
	o.q = q
	o.at(c.spot(o.key))
	if need := o.need(); o.asked.Len() < need {
		return &NoQuorumError{Key: o.key, Need: need}
	}
	if self := o.spot.self; self >= 0 && o.asked.Has(self) && c.meta.stale {
		o.nacked = o.nacked.With(self)
	}
	return nil
}

// at has the operation ask the replicas of a spot.
func (o *op) at(s *spot) {
	o.spot = s
	for _, list := range o.lists() {
		for _, place := range list {
			o.asked = o.asked.With(place)
		}
	}
}

// lists returns the groups of replicas in each of which a quorum must answer.
func (o *op) lists() [][]int {
	head := func(list []int) []int { return list[:min(o.q.N, len(list))] }
	if o.kind == opGet || o.spot.second == nil {
		return [][]int{head(o.spot.first)}
	}
	return [][]int{head(o.spot.first), head(o.spot.second)}
}

func (o *op) need() int {
	if o.kind == opGet {
		return o.q.R
	}
	return o.q.W
}

// enough reports whether a set of nodes is a quorum of each group.
func (o *op) enough(set quorum.Set) bool {
	for _, list := range o.lists() {
		n := 0
		for _, place := range list {
			if set.Has(place) {
				n++
			}
		}
		if n < min(o.need(), len(list)) || n < 1 {
			return false
		}
	}
	return true
}

// Get starts a read, which ends by a [Got] with the id. No other operation in progress may use the id. If nothing was
// started, it returns coterie.ErrOverloaded, [ErrTooLarge] or [ErrQuorum], or a [*NoQuorumError] if there are too few
// nodes.
func (c *Core) Get(now time.Time, id uint64, key string, q Quorum) error {
	o := c.ops.alloc(opGet, id, key, q)
	if err := c.admit(now, o); err != nil {
		return err
	}
	c.ops.byID[id] = o
	c.startOp(o)
	return nil
}

// Put starts a write, which ends by a [Done] with the id; see Get. It replaces the values that were seen by the read
// that returned the context; with an empty context it replaces nothing. The value must not be changed from now on.
// Further errors are [ErrContext], a *coterie.FormatError for a newer context, and [ErrSiblings].
func (c *Core) Put(now time.Time, id uint64, key string, value, context []byte, q Quorum) error {
	seen, err := decodeContext(key, context)
	if err != nil {
		return fmt.Errorf("leaderless: context: %w", err)
	}
	o := c.ops.alloc(opPut, id, key, q)
	o.seen, o.value = seen, value
	if err := c.admit(now, o); err != nil {
		return err
	}
	if self := o.spot.self; self >= 0 && o.asked.Has(self) && !o.nacked.Has(self) {
		it, _ := c.mint(key, seen, value)
		if it == nil {
			return fmt.Errorf("leaderless: %q: %w", key, ErrSiblings)
		}
		o.minted, o.set = true, it.set
	} else {
		c.ops.awaitMint(o)
	}
	c.ops.byID[id] = o
	c.startOp(o)
	return nil
}

// Delete starts a delete, which ends by a [Done] with the id; see Put. It removes the values that were seen by the read
// that returned the context. A value that was written meanwhile stays.
func (c *Core) Delete(now time.Time, id uint64, key string, context []byte, q Quorum) error {
	seen, err := decodeContext(key, context)
	if err != nil {
		return fmt.Errorf("leaderless: context: %w", err)
	}
	o := c.ops.alloc(opDelete, id, key, q)
	if err := c.admit(now, o); err != nil {
		return err
	}
	if list, _ := parseParts(nil, seen, true); len(list) > 0 { // decodeContext has checked it
		o.set = list.appendTo(nil)
	}
	c.ops.byID[id] = o
	c.startOp(o)
	return nil
}

// Cancel gives up waiting for an operation: no event comes of it. A write may have happened, or may happen yet.
func (c *Core) Cancel(id uint64) {
	if o := c.ops.byID[id]; o != nil {
		c.ops.stopWaiting(o) // a write still brings the replicas up to date
		if o.kind == opGet {
			c.ops.close(o)
		}
	}
}

// askMint asks one replica to give a write its version. It asks a replica that was reachable a moment ago. Afterwards it
// asks no other replica, and no later start of this one, unless the replica rejects the write. Otherwise a write could get two
// versions, and the second could appear after the first was deleted.
func (c *Core) askMint(o *op) {
	if o.minter == nil {
		if o.minter = c.findMinter(o); o.minter == nil {
			return
		}
		o.start, o.incarnation = o.minter.start, o.minter.incarnation
	}
	if o.start != o.minter.start || o.incarnation != o.minter.incarnation { // it does not remember whether it did
		c.fail(o)
		return
	}
	m := message{kind: msgMint, op: o.number, low: c.ops.lowestMint(), key: o.key, context: o.seen, value: o.value}
	if i := slices.IndexFunc(o.standIn, func(s standIn) bool { return s.peer == o.minter }); i >= 0 {
		m.target = o.spot.nodes[o.standIn[i].place]
	}
	c.tellOrDo(o.minter, &m, true)
}

// findMinter returns the first replica that is reachable. If there is none, it asks all whether they are up.
func (c *Core) findMinter(o *op) *peer {
	var list []*peer
	for place := range (o.asked &^ o.nacked).All() {
		list = append(list, o.spot.peers[place])
	}
	for _, s := range o.standIn {
		if !s.rejected {
			list = append(list, s.peer)
		}
	}
	for _, p := range list {
		if p.id == c.cfg.ID || c.reachable(p) {
			return p
		}
	}
	for _, p := range list {
		c.send(p, &message{kind: msgHello, ask: true}, true)
	}
	return nil
}

// retryMints goes on with the writes that wait for a reachable replica.
func (c *Core) retryMints() {
	c.ops.lowestMint()
	for _, o := range c.ops.minting {
		if o.minter == nil && !o.minted && !o.over && o.number > 0 {
			c.askMint(o)
		}
	}
}
