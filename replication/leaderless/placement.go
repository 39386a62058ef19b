package leaderless

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
)

// Placement says which nodes hold which keys, now and during a change.
//
// To change from one ring to another, start the new nodes with the old ring as their Config.Ring. Then:
//  1. Give every node {Ring: old, Also: new}, the new nodes first, and wait until all have it. Writes then need W replicas
//     of each ring. Clients may use the new nodes after this step.
//  2. Give every node that placement again. Then wait until Status.SyncedWith names all other nodes but W-1 at most, on
//     each node of the two rings. The new replicas then have the data of the old ones.
//  3. Give every node {Ring: new, Also: old}, and wait until all have it.
//  4. Give every node {Ring: new}.
//
// At each moment any two nodes are at most one step apart. Every read quorum then meets the quorum of every write that
// was acknowledged before, as with one ring. A change from one ring to another in a single step moves all keys too, but
// reads may miss keys until they have arrived.
//
// A write during step 1 can bypass the new replicas. A node that holds such a write reports an empty SyncedWith, until it has
// had a round of anti-entropy with them or gets its placement again. So step 2 does not end while any node writes without the
// placement, even a node outside the ring. A restarted node does not know of such writes.
// That is why step 2 repeats the placement.
//
// During step 1 a write fails if too many of its new replicas lack the placement. That is why the new nodes come first.
// For the same reason, remove at most N-W nodes in one change.
//
// A node stores its placement, and continues with it after a restart, also between two steps. It logs a warning while that
// placement overrides Config.Ring. If you do not know which step a node has reached, repeat the call.
// A node that was down during a step has missed it. Give it the current placement before clients use it.
// If it runs without that placement for Config.Grace, its peers may reject it.
//
// Config.Ring need never change. If it differs from its value at the previous start, it replaces the stored placement in a
// single step, and reads may miss keys. So edit it only after step 4, and restart the node before the next change.
//
// A node hands the keys that it should no longer hold to their replicas. It drops such a key when all replicas have
// exactly its state. After Config.HintTTL it drops the key in any case, with a [HintExpired] whose Lost is set.
type Placement struct {
	Ring *hashring.Table[coterie.NodeID] // whose replicas are read; required; the node's own from now on
	Also *hashring.Table[coterie.NodeID] // whose replicas writes go to as well; nil for none
}

// spot is the nodes of the keys of one partition.
type spot struct {
	nodes  []coterie.NodeID // at most 2*maxReplicas
	peers  []*peer          // the same
	first  []int            // the replicas by Placement.Ring, in order of preference
	second []int            // the replicas by Placement.Also
	self   int              // -1 if this node is none of them
}

// SetPlacement changes where keys are. It takes time in proportion to the keys that the node holds. Writes in progress
// need W replicas of Also too, if Ring is unchanged. A write that still waits from an earlier change of the ring may end
// with an unknown outcome. Other operations end with the nodes where they began.
func (c *Core) SetPlacement(now time.Time, p Placement) error {
	if p.Ring == nil {
		return errors.New("leaderless: Placement.Ring is required")
	}
	c.enter(now)
	for _, p := range c.members { // also those that are members no more
		c.restartSync(p)
		p.bypassed = 0 // a repeated step 1 restarts the rounds of the new replicas too
	}
	previous := c.placements.current
	c.usePlacement(p)
	sum := c.placements.current.sum()
	if sum != c.meta.ring {
		c.saveMembers()
		c.placements.current.stepBefore = 0
	}
	if len(previous.tables) > 1 && sum == (storedPlacement{tables: previous.tables[:1]}).sum() {
		c.placements.current.stepBefore = c.meta.ring
	}
	c.meta.ring, c.meta.ringEpoch = sum, c.meta.epoch
	c.save(&c.placements.link) // first, so that the journal never ends with a meta record whose placement it lacks
	c.saveMeta()
	c.widen()
	for _, p := range c.members {
		p.sync.at = now.Add(c.soon())
		p.graceFrom = c.local()
		c.send(p, &message{kind: msgHello, ask: true}, true)
	}
	c.place()
	return nil
}

func (c *Core) usePlacement(p Placement) {
	c.read, c.also = p.Ring, p.Also
	c.placements.current.tables = storeTables(p.Ring, p.Also)
	c.spots = map[[2]int]*spot{}
	c.setMembers()
}

// isLateWrite reports whether a request to store a key comes from a node that has yet to take the last step of a change.
// That node still needs W replicas of the old ring. So a former replica takes the write and hands it over, as if the
// write had arrived before its own last step.
func (c *Core) isLateWrite(from *peer, m *message) bool {
	antiEntropy := m.more
	stepBefore := c.placements.current.stepBefore
	return stepBefore != 0 && from.ring == stepBefore && m.target == "" && !antiEntropy
}

// noteEarlyWrite notes a write from a node that has yet to take step 1 of a change. That node does not send the write to
// the new replicas, and their earlier rounds of anti-entropy have missed it. A replica that has not shown the current placement
// has had no such round with this node. It may be down, and must not block step 2.
func (c *Core) noteEarlyWrite(from *peer, key string) {
	if c.also == nil || from.id == c.cfg.ID || from.ring == c.meta.ring {
		return
	}
	s := c.spot(key)
	for _, p := range s.peers[len(s.first):] {
		if p.ring == c.meta.ring {
			p.bypassed = c.local()
		}
	}
}

// owesEarlyWrite reports whether a new replica may lack a write of noteEarlyWrite. Step 2 must not end then. The replica
// cannot know that, so this node empties its own Status.SyncedWith.
func (c *Core) owesEarlyWrite() bool {
	return slices.ContainsFunc(c.members, func(p *peer) bool { return p.bypassed > 0 && p.synced <= p.bypassed })
}

// handToReplicas stores hints for a key that this node should not hold.
func (c *Core) handToReplicas(key string) {
	for _, id := range c.spot(key).nodes {
		c.forceHint(key, id)
	}
}

// widen sends the writes in progress to the replicas of Also too. The anti-entropy that fills those replicas may have
// passed before such a write reached the others. The places of the nodes that were asked stay valid, because the nodes
// of Ring come first. A write whose places would not stay valid fails, unless it already needs the quorums of both rings.
func (c *Core) widen() {
	for _, d := range c.ops.due {
		o := d.op
		if o.over || o.kind != opPut && o.kind != opDelete {
			continue
		}
		s, asked := c.spot(o.key), o.spot.nodes
		switch {
		case s.second == nil:
		case len(s.nodes) >= len(asked) && slices.Equal(s.nodes[:len(asked)], asked):
			o.at(s)
		case !o.told && (!o.spot.lists(s, s.first) || !o.spot.lists(s, s.second)):
			c.fail(o)
		}
	}
}

// lists reports whether one of the two rings of s has the replicas at the given places of another spot, in that order.
func (s *spot) lists(other *spot, places []int) bool {
	same := func(ours, theirs int) bool { return s.nodes[ours] == other.nodes[theirs] }
	return slices.EqualFunc(s.first, places, same) || slices.EqualFunc(s.second, places, same)
}

// setMembers lists the nodes of the placement.
func (c *Core) setMembers() {
	for _, p := range c.peers {
		p.member = false
	}
	c.members = c.members[:0]
	for _, ring := range []*hashring.Table[coterie.NodeID]{c.read, c.also} {
		if ring == nil {
			continue
		}
		for id := range ring.Nodes() {
			p := c.peer(id)
			if p.member || id == c.cfg.ID {
				continue
			}
			if p.member = true; p.graceFrom == 0 && !c.began.IsZero() {
				p.graceFrom = c.local()
			}
			c.members = append(c.members, p)
		}
	}
	slices.SortFunc(c.members, func(a, b *peer) int { return cmpID(a.id, b.id) })
	for _, p := range c.peers {
		if !p.member {
			p.graceFrom = 0
			p.link = nil
			c.ledger.forget(&p.record)
		}
	}
}

// spot returns the nodes of a key.
func (c *Core) spot(key string) *spot {
	hash := hashring.Hash(key)
	at := [2]int{c.read.Partition(hash), 0}
	if c.also != nil {
		at[1] = c.also.Partition(hash)
	}
	s := c.spots[at]
	if s == nil {
		s = &spot{}
		s.first = s.add(c.read.LocateN(key, c.cfg.N))
		if c.also != nil {
			s.second = s.add(c.also.LocateN(key, c.cfg.N))
		}
		s.self = slices.Index(s.nodes, c.cfg.ID)
		for _, id := range s.nodes {
			s.peers = append(s.peers, c.peer(id))
		}
		c.spots[at] = s
	}
	return s
}

func (s *spot) add(ids []coterie.NodeID) []int {
	places := make([]int, len(ids))
	for i, id := range ids {
		at := slices.Index(s.nodes, id)
		if at < 0 {
			at = len(s.nodes)
			s.nodes = append(s.nodes, id)
		}
		places[i] = at
	}
	return places
}

// owns reports whether this node is a replica of a key.
func (c *Core) owns(key string) bool { return c.spot(key).self >= 0 }

// isReplica reports whether a node is a replica of a key.
func (c *Core) isReplica(id coterie.NodeID, key string) bool {
	return slices.Contains(c.spot(key).nodes, id)
}

// place puts each key where it belongs by the placement: into the trees of the peers that hold it too, or among the
// keys to hand over.
func (c *Core) place() {
	c.clearTrees()
	for _, key := range slices.Sorted(maps.Keys(c.items)) {
		it := c.items[key]
		owned := c.owns(key)
		c.hints.refund(it)
		it.owned = owned
		c.hints.charge(it)
		c.queueForTrees(it)
		if it.deletedAt > 0 {
			c.tombstones.add(it)
		}
		if !owned {
			c.handToReplicas(key)
		}
	}
	c.expireMoved()
}

func cmpID(a, b coterie.NodeID) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}
