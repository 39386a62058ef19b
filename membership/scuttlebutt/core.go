package scuttlebutt

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/valid"
)

// Limits of the state of one node.
const (
	MaxKeys  = 1024 // keys
	MaxEntry = 512  // bytes of a key and its value

	maxID     = 255
	minPacket = 1024 // holds the largest entry of a node with the longest id
	maxPacket = 65_000
)

// Config configures a node.
type Config struct {
	ID        coterie.NodeID    // required: this node
	Peers     []coterie.NodeID  // the nodes to gossip with, and whose keys to keep; may include ID
	Transport coterie.Transport // required by Start; not closed by the Node
	Seed      uint64            // only for NewCore, which needs a new one at each start; Start takes a random seed
	Interval  time.Duration     // between rounds; default 200 ms
	MaxPacket int               // bytes, 1024 to 65,000; default 1400
	Log       *slog.Logger      // malformed packets; default slog.Default from Warn up

	// OnChange gets each Change of a Node, on the node's goroutine. It must not block or call the Node.
	// A panic stops the node, and Close returns it. Default none.
	OnChange func(Change)

	// Group names the group, and is required. The node rejects packets without this name, so a wrong address
	// mixes no keys.
	Group string
	// UnsafeAcceptUnnamed permits an empty Group, and makes a named node accept unnamed nodes. Two groups
	// can then merge. It lets a running group get its name: deploy Group with this option on all nodes, then
	// deploy again without the option.
	UnsafeAcceptUnnamed bool
}

// Change is an event: a key of this node or of a peer was written or deleted.
type Change struct {
	Node       coterie.NodeID
	Key, Value string
	Deleted    bool
}

// Metrics counts the work of a node.
type Metrics struct {
	Sent      uint64 `help:"Packets that were sent."`
	SentBytes uint64 `help:"Bytes of the sent packets."`
	Full      uint64 `help:"Packets that could not hold all changes. If it keeps growing, raise MaxPacket or shorten Interval."`
	Malformed uint64 `help:"Packets that were rejected."`
	Outdated  uint64 `help:"Times that a peer had a newer state of this node. If it keeps growing, two nodes have one id."`
}

// Core is one node's part of the protocol. Its invariant: a copy at version v has every entry up to v that the owner has
// not overwritten. So one number says which entries a copy lacks. A Core is not safe for concurrent use.
type Core struct {
	group   groupname.Filter
	cfg     Config
	rand    *rand.Rand
	own     *state
	states  map[coterie.NodeID]*state // the states of this node and of its peers
	peers   []*state                  // sorted by owner
	cursor  int                       // index in peers at which the next digest begins
	roundAt time.Time                 // zero before the first call
	out     coterie.Outbox
	metrics Metrics
}

// NewCore makes the pure machine. The error names every wrong field of Config.
func NewCore(cfg Config) (*Core, error) {
	cfg.Interval, cfg.MaxPacket = cmp.Or(cfg.Interval, 200*time.Millisecond), cmp.Or(cfg.MaxPacket, 1400)
	v := valid.New("scuttlebutt: Config.", checkIDs("Config.ID", cfg.ID), checkIDs("Config.Peers", cfg.Peers...))
	groupname.Require(v, cfg.Group, cfg.UnsafeAcceptUnnamed)
	v.Refuse(cfg.Seed == 0, "Seed is required")
	v.Refuse(cfg.Interval < 0, "Interval %v is negative", cfg.Interval)
	v.Unit("Interval", cfg.Interval)
	v.Refuse(cfg.MaxPacket < minPacket || cfg.MaxPacket > maxPacket, "MaxPacket is %d, not %d to %d", cfg.MaxPacket, minPacket, maxPacket)
	if err := v.Err(); err != nil {
		return nil, err
	}
	c := &Core{cfg: cfg, rand: rand.New(rand.NewPCG(cfg.Seed, 0)), own: &state{owner: cfg.ID}}
	c.group = groupname.NewFilter(cfg.Group, cfg.UnsafeAcceptUnnamed)
	c.cfg.MaxPacket -= len(c.group.Prefix)
	return c, c.SetPeers(cfg.Peers...)
}

func checkIDs(what string, ids ...coterie.NodeID) error {
	for _, id := range ids {
		if id == "" || len(id) > maxID {
			return fmt.Errorf("scuttlebutt: %s has an id of %d bytes, not 1 to %d", what, len(id), maxID)
		}
	}
	return nil
}

// SetPeers replaces Config.Peers. It deletes the keys of the former peers, and gossip does not bring them back.
func (c *Core) SetPeers(ids ...coterie.NodeID) error {
	if err := checkIDs("SetPeers", ids...); err != nil {
		return err
	}
	states := map[coterie.NodeID]*state{c.cfg.ID: c.own}
	var peers []*state
	for _, id := range slices.Sorted(slices.Values(ids)) {
		if states[id] == nil {
			states[id] = cmp.Or(c.states[id], &state{owner: id})
			peers = append(peers, states[id])
		}
	}
	for _, s := range c.peers {
		if states[s.owner] == nil {
			c.reset(s, 0)
		}
	}
	c.states, c.peers, c.cursor = states, peers, c.rand.IntN(max(len(peers), 1))
	return nil
}

// Set writes a key of this node. The error is coterie.ErrTooLarge beyond MaxEntry or MaxKeys.
func (c *Core) Set(key, value string) error {
	if size := len(key) + len(value); size > MaxEntry {
		return fmt.Errorf("scuttlebutt: key %.40q and its value have %d bytes, at most %d: %w", key, size, MaxEntry, coterie.ErrTooLarge)
	}
	if old, ok := c.Get(c.cfg.ID, key); ok && old == value {
		return nil
	}
	if !c.own.fits(key) {
		if !slices.ContainsFunc(c.own.entries, isTombstone) {
			return fmt.Errorf("scuttlebutt: key %.40q is over the limit of %d keys: %w", key, MaxKeys, coterie.ErrTooLarge)
		}
		c.own.renew(c.own.generation + 1)
	}
	c.put(c.own, entry{key: key, value: value, version: c.own.version + 1})
	return nil
}

// Delete deletes a key of this node, if the key exists.
func (c *Core) Delete(key string) {
	if _, ok := c.Get(c.cfg.ID, key); ok {
		c.put(c.own, entry{key: key, deleted: true, version: c.own.version + 1})
	}
}

// Get returns the newest known value of a node's key.
func (c *Core) Get(node coterie.NodeID, key string) (value string, ok bool) {
	if s := c.states[node]; s != nil {
		if i := s.index(key); i >= 0 {
			return s.entries[i].value, !s.entries[i].deleted
		}
	}
	return "", false
}

// Values returns the value of a key at each node that has the key.
func (c *Core) Values(key string) map[coterie.NodeID]string {
	values := make(map[coterie.NodeID]string)
	for node := range c.states {
		if value, ok := c.Get(node, key); ok {
			values[node] = value
		}
	}
	return values
}

// Metrics returns the counters.
func (c *Core) Metrics() Metrics { return c.metrics }

// Replay rejects every record, because a Core saves none.
func (c *Core) Replay([]byte) error {
	return errors.New("scuttlebutt: unexpected record: a node saves nothing")
}

// start chooses the first generation. The time usually puts it above all earlier generations of this node. The random
// bits tell two starts at the same time apart.
func (c *Core) start(now time.Time) {
	if c.roundAt.IsZero() {
		const randomBits = 24
		c.own.generation = uint64(max(now.Unix(), 1))<<randomBits | c.rand.Uint64N(1<<randomBits)
		c.roundAt = now.Add(1 + time.Duration(c.rand.Int64N(int64(c.cfg.Interval))))
	}
}

// Tick begins a round when it is due.
func (c *Core) Tick(now time.Time) {
	c.start(now)
	if !now.Before(c.roundAt) {
		c.roundAt = now.Add(c.cfg.Interval)
		c.gossip()
	}
}

// Step takes one packet. A malformed packet is an error and changes nothing.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	payload, foreign := c.group.Cut(payload)
	kind, parts, err := decode(payload)
	if err := cmp.Or(foreign, err); err != nil {
		c.metrics.Malformed++
		return err
	}
	c.start(now)
	switch kind {
	case kindDigest:
		c.push(from, parts)
		c.pull(from, parts)
	case kindRequest:
		c.push(from, parts)
	case kindDeltas:
		for _, p := range parts {
			c.merge(p)
		}
	}
	return nil
}

// Ready returns the effects of the calls since the last Ready.
func (c *Core) Ready() coterie.Ready {
	c.out.Wake(c.roundAt)
	return c.group.Add(c.out.Take())
}
