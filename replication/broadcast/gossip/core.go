package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
)

// Delivered is the event of a message that came to this node, its own included.
type Delivered struct {
	From        coterie.NodeID
	Incarnation uint64 // the Config.Seed of From
	Number      uint64 // counts that incarnation's messages, from 1
	Payload     []byte // nobody may change it
	Hops        int    // over how many nodes it came; 0 is this node's own
}

// Core is one node. Invariants, held between calls:
//   - a message is delivered when it comes first, and from then on it is remembered as heard of;
//   - the messages that are kept take at most Config.MaxBytes;
//   - a source has at most baseSpans spans, and one more for each of its kept messages;
//   - Lazy: a neighbour is either eager or lazy.
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg     Config
	group   groupname.Filter
	rng     *rand.Rand
	now     time.Time
	started bool
	peers   []coterie.NodeID // those up, sorted, without this node
	number  uint64           // the number of this node's last message

	store   store
	roundAt time.Time
	hot     []*rumor // Push: the messages to send in the next round
	tree    tree
	flights flights
	metrics Metrics

	out coterie.Outbox
}

// Metrics counts what a Core has done since it was made.
type Metrics struct {
	Broadcasts uint64 `help:"Messages that this node has broadcast."`
	Delivered  uint64 `help:"Messages that came for the first time, this node's own messages included."`
	Duplicates uint64 `help:"Messages that came again."`
	Payloads   uint64 `help:"Messages that were sent, to one node each."`
	Digests    uint64 `help:"Digests, announcements and feedback that were sent."`
	Grafts     uint64 `help:"Links that the strategy Lazy has taken into the tree."`
	Prunes     uint64 `help:"Links that the strategy Lazy has taken out of the tree."`
	TooLarge   uint64 `help:"Delivered messages over this node's Config.MaxMessage. Their sender has a larger limit."`
	Evicted    uint64 `help:"Messages that were dropped early because of Config.MaxBytes."`
	Kept       int    `help:"Messages that this node keeps."`
	KeptBytes  int    `help:"Bytes of the kept messages, as Config.MaxBytes counts them."`
	Missing    int64  `help:"Messages that were not delivered, although an earlier and a later one of their sender were. A lasting rise is a loss."`
}

// NewCore makes a node. The error names the field of Config that is wrong. Only [Start] uses Transport, Handle and Log.
func NewCore(cfg Config) (*Core, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	peers := slices.Compact(slices.Sorted(slices.Values(cfg.Peers)))
	peers = slices.DeleteFunc(peers, func(id coterie.NodeID) bool { return id == cfg.ID })
	c := &Core{cfg: cfg, peers: peers, rng: rand.New(rand.NewPCG(cfg.Seed, 0))}
	c.group = groupname.NewFilter(cfg.Group, cfg.UnsafeAcceptUnnamed)
	c.store.init()
	c.tree.init()
	c.flights = flights{}
	c.meetNeighbours()
	return c, nil
}

// Replay rejects any record: a Core of this package saves none.
func (c *Core) Replay([]byte) error { return errors.New("gossip: a record, though nothing is saved") }

// Broadcast sends a message to all nodes, and delivers it to this one. The payload must not be changed any more. It
// returns an error for a payload over Config.MaxMessage.
// That limit does not apply to the messages of other nodes: a longer message is delivered.
func (c *Core) Broadcast(now time.Time, payload []byte) (number uint64, err error) {
	c.now = now
	if len(payload) > c.cfg.MaxMessage {
		return 0, fmt.Errorf("gossip: message of %d bytes, over the %d of Config.MaxMessage", len(payload), c.cfg.MaxMessage)
	}
	c.number++
	c.metrics.Broadcasts++
	c.take(&rumor{id: id{source{c.cfg.ID, c.cfg.Seed}, c.number}, body: payload})
	return c.number, nil
}

// Up adds a node to the peers that this node tells and asks. It does nothing for a node that is a peer already, and for
// this node.
func (c *Core) Up(now time.Time, id coterie.NodeID) {
	c.now = now
	if i, found := slices.BinarySearch(c.peers, id); !found && id != c.cfg.ID && id != "" {
		c.peers = slices.Insert(c.peers, i, id)
		c.meetNeighbours()
	}
}

// Down removes a node from the peers. Its messages are still accepted.
func (c *Core) Down(now time.Time, id coterie.NodeID) {
	c.now = now
	if i, found := slices.BinarySearch(c.peers, id); found {
		c.peers = slices.Delete(c.peers, i, i+1)
		c.meetNeighbours()
	}
}

// take delivers a message that has not come before and passes it on as the mode does.
func (c *Core) take(r *rumor) {
	c.store.add(r, c.now, c.cfg.Remember)
	c.metrics.Evicted += c.store.evict(c.now.Add(-c.cfg.Keep), c.cfg.MaxBytes)
	c.metrics.Delivered++
	c.out.Emit(Delivered{From: r.node, Incarnation: r.epoch, Number: r.number, Payload: slices.Clip(r.body), Hops: r.hops})
	switch c.cfg.Mode {
	case Push:
		r.interest = c.cfg.Interest
		// A node that tells only nodes that are gone hears nothing back, and must stop all the same.
		r.rounds = 8 + 4*bits.Len(uint(len(c.peers)))
		c.hot = append(c.hot, r)
		if len(c.hot) > 2*len(c.store.kept())+16 {
			c.cool()
		}
	case Lazy:
		c.tree.fresh = append(c.tree.fresh, r)
	case Pull, PushPull:
	}
}

// Step takes a message of another node.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if from == c.cfg.ID || from == "" {
		return fmt.Errorf("gossip: message from %q", from)
	}
	payload, foreign := c.group.Cut(payload)
	m, err := decode(payload)
	if err = cmp.Or(foreign, err); err != nil {
		return fmt.Errorf("gossip: message from %s: %w", from, err)
	}
	c.now = now
	switch m.kind {
	case kindTell:
		c.onTell(from, &m)
	case kindKnown:
		c.onKnown(from, &m)
	case kindDigest:
		c.onDigest(from, &m)
	case kindGive:
		c.receive(from, &m)
	case kindEager:
		c.onEager(from, &m)
	case kindIHave:
		c.onIHave(from, &m)
	case kindGraft:
		c.onGraft(from, &m)
	case kindPrune:
		c.onPrune(from)
	}
	return nil
}

// receive takes the messages that are new, and returns the others.
func (c *Core) receive(from coterie.NodeID, m *message) (old []id) {
	for i := range m.rumors {
		r := &m.rumors[i]
		if c.store.has(r.id) {
			c.metrics.Duplicates++
			old = append(old, r.id)
			continue
		}
		if len(r.body) > c.cfg.MaxMessage { // the sender has a larger limit, and has accepted the message
			c.metrics.TooLarge++
		}
		c.take(&rumor{id: r.id, hops: min(r.hops+1, maxHops), body: slices.Clone(r.body), from: from})
	}
	return old
}

// Tick begins a round when it is due, and asks for announced messages that did not come.
func (c *Core) Tick(now time.Time) {
	c.now = now
	if !c.started {
		c.started = true
		c.roundAt = now.Add(time.Duration(c.rng.Int64N(int64(c.cfg.Interval)) + 1)) // nodes started together spread
	}
	if !now.Before(c.roundAt) {
		c.roundAt = now.Add(c.cfg.Interval)
		c.metrics.Evicted += c.store.evict(now.Add(-c.cfg.Keep), c.cfg.MaxBytes)
		c.flights.forget(now.Add(-c.cfg.Keep))
		switch c.cfg.Mode {
		case Push:
			c.tellRound()
		case Pull:
			c.digestRound(c.draw(c.peers, c.cfg.Fanout), false)
		case PushPull:
			c.digestRound(c.draw(c.peers, c.cfg.Fanout), true)
		case Lazy:
			c.digestRound(c.draw(c.tree.all, 1), true)
		}
	}
	c.graft()
}

// draw returns so many of the nodes, each at most once.
func (c *Core) draw(from []coterie.NodeID, n int) []coterie.NodeID {
	if n >= len(from) {
		return from
	}
	picked := make([]coterie.NodeID, 0, n)
	for len(picked) < n {
		if id := from[c.rng.IntN(len(from))]; !slices.Contains(picked, id) {
			picked = append(picked, id)
		}
	}
	return picked
}

// Ready ends a batch: its new messages go on along the tree.
func (c *Core) Ready() coterie.Ready {
	c.sendTree()
	if c.started && (c.cfg.Mode == Pull || len(c.store.kept()) > 0) {
		if c.roundAt.Before(c.now) { // the group was idle
			c.roundAt = c.now.Add(time.Duration(c.rng.Int64N(int64(c.cfg.Interval)) + 1))
		}
		c.out.Wake(c.roundAt)
	}
	c.out.Wake(c.tree.next())
	return c.group.Add(c.out.Take())
}

// Metrics returns the counters.
func (c *Core) Metrics() Metrics {
	m := c.metrics
	m.Kept, m.KeptBytes = len(c.store.kept()), c.store.bytes
	m.Missing = c.store.missing
	return m
}

// sendRumors sends messages to some nodes, in as many payloads as it takes.
func (c *Core) sendRumors(kind byte, rumors []*rumor, to ...coterie.NodeID) {
	for len(rumors) > 0 && len(to) > 0 {
		n, size := 1, rumors[0].size()
		for n < len(rumors) && size+rumors[n].size() <= maxChunk {
			size += rumors[n].size()
			n++
		}
		payload := encodeRumors(kind, rumors[:n])
		for _, id := range to {
			c.out.Send(id, payload)
			c.noteSent(id, rumors[:n], len(payload))
		}
		c.metrics.Payloads += uint64(n * len(to))
		rumors = rumors[n:]
	}
}

// sendIDs sends ids to some nodes, in as many payloads as it takes.
func (c *Core) sendIDs(kind byte, ids []id, to ...coterie.NodeID) {
	for chunk := range slices.Chunk(ids, maxIDs) {
		payload := encodeIDs(kind, chunk)
		for _, id := range to {
			c.out.Send(id, payload)
			c.metrics.Digests++
		}
	}
}

var _ coterie.Core = (*Core)(nil)
