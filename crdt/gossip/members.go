package gossip

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Evict removes a node permanently. The other nodes learn of the eviction. From then on they reject the node's messages
// and send it the full state; see [Evicted]. To restart under a new id, the node unmarshals this state into its new
// Config.State, or starts empty.
//
// Do not evict a node on suspicion: after a partition both sides would reject writes. Use Config.Dynamic instead.
func (c *Core) Evict(_ time.Time, id coterie.NodeID) {
	if !c.stability.Evicted(id) {
		c.evict(id)
		c.save(recordEvicted, []byte(id))
	}
}

func (c *Core) evict(id coterie.NodeID) {
	if id == c.cfg.ID {
		c.failed = ErrEvicted
	}
	c.stability.Evict(id)
	c.removePeer(id)
	c.view = c.viewOf()
}

func (c *Core) removePeer(id coterie.NodeID) {
	if p := c.peer(id); p != nil && !p.included {
		c.restartCatchUp()
	}
	c.source.onRemoved(id)
	c.log.Remove(id)
	c.log.Forget(id)
	c.peers = slices.DeleteFunc(c.peers, func(p peer) bool { return p.id == id })
	delete(c.out, id)
	delete(c.in, id)
	delete(c.limits, id)
}

// SetPeers replaces the peers of a node with Config.Dynamic, and returns an error for any other node. It ignores the
// node's own ID and evicted nodes. A removed peer loses nothing: when it is added again, both nodes merge their changes.
func (c *Core) SetPeers(_ time.Time, ids ...coterie.NodeID) error {
	switch {
	case !c.cfg.Dynamic:
		return errors.New("gossip: SetPeers requires Config.Dynamic")
	case slices.Contains(ids, ""):
		return errors.New("gossip: SetPeers: an ID is empty")
	}
	c.peersSet = true
	ids = slices.Sorted(slices.Values(ids))
	for _, id := range c.appendPeers(nil) {
		if _, stays := slices.BinarySearch(ids, id); !stays {
			c.removePeer(id)
		}
	}
	for _, id := range ids {
		c.join(id)
	}
	return nil
}

// Join adds a node while the group runs. Call it on every node before the new node starts, and start the new node with
// all others as its Peers. Until the nodes agree on the members, garbage collection pauses. Join returns ErrEvicted for
// the id of an evicted node.
func (c *Core) Join(now time.Time, id coterie.NodeID) error {
	c.now = now
	switch {
	case c.stability.Evicted(id):
		return fmt.Errorf("%w: %s", ErrEvicted, id)
	case id == "" || id == c.cfg.ID || c.peer(id) != nil:
		return nil
	}
	c.join(id)
	c.view = c.viewOf()
	c.save(recordJoined, []byte(id))
	return nil
}

func (c *Core) join(id coterie.NodeID) {
	if id == c.cfg.ID || c.peer(id) != nil || c.stability.Evicted(id) {
		return
	}
	if !c.cfg.Dynamic {
		c.stability.Join(id)
	}
	c.peers = append(c.peers, peer{link: link{id: id}, inflight: c.newStream()})
	c.log.Add(id)
	c.hadPeers = true
	if c.started && c.failed == nil {
		c.sendOffer(id)
	}
}

func (c *Core) appendPeers(ids []coterie.NodeID) []coterie.NodeID {
	for i := range c.peers {
		ids = append(ids, c.peers[i].id)
	}
	return ids
}

// viewEntry is an entry in the version in a message's head. Its value is a hash of the sender's members, so nodes with
// the same members send the same value.
const viewEntry = "\x00members"

// Hashes of members are odd, so they never equal these views. A node collects no garbage while a peer has another view.
const (
	dynamicView = 2 // see Config.Dynamic
	offerView   = 4 // see sendOffer
)

// viewOf returns the hash of the members that this node knows.
func (c *Core) viewOf() uint64 {
	if c.cfg.Dynamic {
		return dynamicView
	}
	ids := []string{string(c.cfg.ID)}
	for i := range c.peers {
		ids = append(ids, string(c.peers[i].id))
	}
	slices.Sort(ids)
	var h xxhash.Digest
	for _, id := range ids {
		_, _ = h.Write(wire.AppendString(nil, id)) // never fails
	}
	return h.Sum64()>>16 | 1
}
