package centralized

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/internal/peer"
)

const (
	entryBits  = 32 // the low bits of a token, which count the entries of its epoch
	maxEntries = 1<<entryBits - 1
	maxEpoch   = 1<<(64-entryBits) - 1

	requestBits = 40 // the low bits of a request's number, which count the requests of its incarnation

	backoff = 16 // a pause between repeats grows up to so many times Config.Resend
	nobody  = -1
)

// Core is one node, for all names: a client of the coordinator, and the coordinator itself while it has a desk.
// Invariants, held between calls:
//
//   - promised never decreases, and is saved before a message contains it
//   - a name is entered only by a grant of the promised epoch, with the number of the waiting request
//   - a node with a desk is the owner of the promised epoch
//   - a desk grants nothing before it is open
//   - at most Config.MaxNames names are held or asked for; only beyond them a name is queued
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg   Config
	peers []coterie.NodeID // sorted
	self  int              // this node's index in peers

	incarnation uint64 // the number of this start, from 1; 0 before the first call; saved
	promised    uint64 // the epoch whose coordinator this node obeys; saved
	seen        uint64 // the highest epoch heard of

	// Of the client.
	requests uint64 // the requests of this incarnation so far
	names    map[string]*request
	queued   []string // the names beyond MaxNames, first come first served

	// The following fields serve the role of coordinator.
	elected int       // the peer that the election names
	desk    *desk     // nil if this node does not coordinate
	claimAt time.Time // when to claim again; zero means never
	claims  uint      // this node's claims in a row that were overtaken

	out   peer.Outbox
	wake  time.Time
	stats Stats
}

// Stats counts the messages that a Core sent to other nodes, and its claims, since it was made. Without faults, an
// entry on another node than the coordinator costs one request, one grant and one release. This holds if the election
// names one node and waits are shorter than Config.Resend.
type Stats struct {
	Requests uint64 // sent for the first time in an epoch
	Grants   uint64 // sent for the first time
	Releases uint64
	Repeats  uint64 // requests and grants sent again
	Others   uint64 // all other messages
	Claims   uint64 // epochs that this node has claimed
	GivenUp  uint64 // peers that were silent when an epoch of this node opened
}

var (
	_ lock.PeerCore     = (*Core)(nil)
	_ coterie.Describer = (*Core)(nil)
)

// NewCore makes a node. The error names the field of Config that is wrong. Only Start uses Transport, Journal,
// Election, TryWait and Log.
func NewCore(cfg Config) (*Core, error) {
	cfg, err := cfg.prepare()
	if err != nil {
		return nil, err
	}
	self, _ := slices.BinarySearch(cfg.Peers, cfg.ID)
	return &Core{cfg: cfg, peers: cfg.Peers, self: self, elected: nobody, names: map[string]*request{}}, nil
}

// Replay restores an incarnation and a promise.
func (c *Core) Replay(b []byte) error {
	if greeting.IsRecord(b) {
		return nil
	}
	s, err := decodeState(b)
	if err != nil {
		return err
	}
	c.incarnation = max(c.incarnation, s.incarnation)
	c.promised = max(c.promised, s.promised)
	c.see(s.promised)
	return nil
}

// start begins an incarnation. Its number makes the new request numbers larger than all numbers before a crash.
func (c *Core) start() {
	if c.requests == 0 {
		c.incarnation++
		c.requests = 1
		c.save()
	}
}

// save makes the incarnation and the promise durable. Each record stands alone.
func (c *Core) save() {
	c.out.Save(state{incarnation: c.incarnation, promised: c.promised}.encode())
	c.out.Keep(1)
}

// Step takes a message of a peer, this node included. It returns an error if the message is malformed, has a newer
// format (*coterie.FormatError), or must not come from its sender.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	place, ok := slices.BinarySearch(c.peers, from)
	if !ok {
		return fmt.Errorf("centralized: message from %q, which is not a peer", from)
	}
	m, err := decode(payload)
	if err != nil {
		return err
	}
	if (m.kind == kindClaim || m.kind == kindGrant) && c.owner(m.epoch) != place {
		return fmt.Errorf("centralized: epoch %d is not of %q: %w", m.epoch, from, wire.ErrMalformed)
	}
	c.start()
	switch m.kind {
	case kindClaim:
		c.onClaim(now, place, m)
	case kindGrant:
		c.onGrant(now, place, m)
	case kindRejection:
		c.onRejection(now, m.epoch)
	case kindHolding:
		c.onBehind(place, m)
		c.atDesk(now, place, m)
	case kindRequest, kindRelease, kindPromise:
		c.atDesk(now, place, m)
	}
	return nil
}

// Tick repeats the unanswered messages.
func (c *Core) Tick(now time.Time) {
	c.start()
	c.wake = time.Time{}
	c.repeat(now)
	if !c.claimAt.IsZero() && !now.Before(c.claimAt) {
		c.claim(now)
	}
	c.wakeAt(c.claimAt)
	if c.desk != nil {
		c.tend(now)
	}
}

// Ready ends a batch.
func (c *Core) Ready() coterie.Ready {
	c.out.Wake(c.wake)
	return c.out.Take()
}

// Holding reports whether the node holds a name, and by which token.
func (c *Core) Holding(name string) (token uint64, held bool) {
	r := c.names[name]
	if r == nil || !r.held() {
		return 0, false
	}
	return r.token, true
}

// Coordinates returns the epoch in which this node grants names. It returns false if the node does not coordinate, or
// does not grant yet.
func (c *Core) Coordinates() (epoch uint64, open bool) {
	if c.desk == nil || !c.desk.open {
		return 0, false
	}
	return c.desk.epoch, true
}

// Stats returns the counters.
func (c *Core) Stats() Stats { return c.stats }

// owner is the place of the node that alone may claim an epoch.
func (c *Core) owner(epoch uint64) int { return int(epoch % uint64(len(c.peers))) }

// see notes an epoch, so that the next claim is above it.
func (c *Core) see(epoch uint64) { c.seen = max(c.seen, epoch) }

func (c *Core) wakeAt(at time.Time) {
	if !at.IsZero() && (c.wake.IsZero() || at.Before(c.wake)) {
		c.wake = at
	}
}

// send sends a message and counts it, unless it is to this node itself.
func (c *Core) send(to int, m message, count *uint64) {
	if to != c.self {
		*count++
	}
	c.out.Send(c.peers[to], m.encode())
}
