package fleet

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/replication/cache/internal/evict"
)

var _ coterie.Core = (*Core)(nil)

// Core is one node's part of the coherence protocol: a directory (Censier and Feautrier 1978) with leases (Gray and
// Cheriton 1989). Most programs use [Start] instead. A Core saves nothing. It survives lost, repeated and reordered
// messages, crashes, pauses, and clocks within ClockDrift.
//
// Its driver has three duties:
//   - Propose [Core.Renewal] to the master, and pass the response to [Core.Renewed]. Under Timed, call [Core.SetNodes].
//   - Run each [Job], and call [Core.Finish]. Stop the job at a [JobCancelled].
//   - Pass each [Result] to its caller.
//
// These invariants hold under Invalidate and Update:
//   - At most one node serves a key as its home, and only during its term.
//   - The home's directory lists each valid copy. No lease outlasts the term in which it was granted.
//   - The home recalls all copies before it writes or loads. All valid copies are therefore equal.
type Core struct {
	cfg        CoreConfig
	self       process
	lastID     uint64 // numbers requests, recalls and versions; it starts at random, so that no other start uses the same numbers
	now        time.Time
	wake       time.Time
	metrics    Metrics
	smallValue int // bytes of a value that travels with every request and reply

	out    coterie.Outbox
	frames frames
	inbox  []message
	links  links

	// The node list and the term: view.go and rights.go.
	fleet, epoch uint64
	list         nodeList
	termEnd      time.Time
	rights       rights
	heard        uint64 // the newest epoch of any peer
	renewalPause time.Duration
	relayed      map[coterie.NodeID]relayedReport

	store store

	// This node as a caller: call.go, reply.go, read.go, fallback.go and purge.go.
	calls      calls
	reading    map[string]*reading
	contacts   map[coterie.NodeID]contact
	popularity evict.Sketch
	quarantine quarantine

	// This node as a home: home.go, job.go, directory.go and session.go.
	lines     map[string]*line
	waiting   waiting
	purges    purgeLog
	directory directory
	sessions  map[process]*session
}

// Result is the event that ends a call.
type Result struct {
	Call  uint64 // the number that the call returned
	Value []byte // the value of a Get; nobody may change it
	Err   error
}

// RenewalDue is an event: the driver should renew now, because the master or a peer has news.
type RenewalDue struct{}

// NewCore returns a Core without a node list. The error names each wrong field.
func NewCore(cfg CoreConfig) (*Core, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	incarnation := rand.NewPCG(cfg.Seed, hashring.Hash(string(cfg.ID))).Uint64()>>2 + 1
	c := &Core{
		cfg: cfg, self: process{cfg.ID, incarnation}, lastID: incarnation, smallValue: smallValueBytes,
		frames:     frames{open: map[coterie.NodeID][]byte{}},
		links:      links{lanes: map[coterie.NodeID]*lanes{}, replies: map[origin]*parcel{}, maxWindow: windowBytes},
		rights:     rights{held: map[string]time.Time{}},
		relayed:    map[coterie.NodeID]relayedReport{},
		store:      store{entries: map[string]*entry{}, tagged: map[string]map[string]struct{}{}},
		calls:      calls{open: map[uint64]*call{}, attempts: map[uint64]*call{}, probes: map[uint64]*call{}},
		reading:    map[string]*reading{},
		contacts:   map[coterie.NodeID]contact{},
		lines:      map[string]*line{},
		waiting:    waiting{requests: map[origin]*request{}},
		sessions:   map[process]*session{},
		quarantine: quarantine{tags: map[string]time.Time{}},
		directory:  directory{sharers: map[string][]sharer{}, limit: max(cfg.MaxBytes/4, 1<<20)},
	}
	c.store.policy = evict.New(string(cfg.Policy), cfg.MaxBytes, func(e *entry) {
		c.store.remove(e.Item.key, &c.metrics.EvictedBySize)
	})
	c.popularity.Grow(popularKeys)
	return c, nil
}

func (c *Core) newID() uint64 {
	c.lastID++
	return c.lastID
}

func (c *Core) timed() bool { return c.cfg.Coherence == Timed }

// Replay returns an error, because a Core saves no records.
func (c *Core) Replay([]byte) error {
	return errors.New("fleet: the journal has a record of another protocol")
}

// Step takes one frame of messages.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	h, messages, err := decodeFrame(payload, c.inbox[:0])
	if err == nil && h.fleet != c.fleet && (c.timed() || c.fleet != 0) {
		err = fmt.Errorf("fleet: %s is in fleet %x and %s in fleet %x; give both the same Master and Coherence",
			from, h.fleet, c.self.id, c.fleet)
	}
	if err != nil {
		c.metrics.Malformed++
		return err
	}
	c.now = now
	if h.epoch > max(c.epoch, c.heard) {
		c.heard = h.epoch
		c.out.Emit(RenewalDue{})
	}
	sender := process{from, h.incarnation}
	for i := range messages {
		switch m := &messages[i]; m.kind {
		case kindReply:
			c.onReply(from, h.epoch, m)
		case kindRecall:
			switch m.status {
			case statusHold:
				c.rights.hold(m.key, now.Add(c.cfg.Lease))
			case statusProbe:
				c.onProbe(sender, m)
			default:
				c.onRecall(sender, m)
			}
		case kindReleased:
			c.onReleased(sender, m)
		case kindEpoch:
			c.onEpoch(from, h.epoch)
		case kindReport:
			c.onReport(from, m)
		default:
			c.onRequest(sender, h.epoch, m)
		}
	}
	clear(messages)
	c.inbox = messages
	return nil
}

// onRequest never forwards a request, so two nodes cannot wait for each other.
func (c *Core) onRequest(from process, epoch uint64, m *message) {
	switch {
	case epoch < c.epoch:
		c.metrics.Refused++
		c.send(from.id, message{kind: kindEpoch})
	case epoch > c.epoch, !c.timed() && !c.list.has(from): // the caller repeats its request
	case m.kind == kindSet && !c.isMember(): // an earlier process of this node may have performed the Set, so statusMoved could be false
	case m.kind.purges():
		c.onPurge(from.id, m)
	case m.kind.writes():
		c.onWrite(from, m)
	default:
		c.onRead(from, m)
	}
}

// Tick repeats unanswered messages, continues the requests that wait for a time, and frees expired entries.
func (c *Core) Tick(now time.Time) {
	c.now, c.wake = now, time.Time{}
	c.rights.expire(now)
	c.store.expire(now, &c.metrics.EvictedByExpiry)
	c.directory.sweep(now, c.cfg.Lease)
	c.dropSilentReaders()
	c.tendLanes()
	c.advanceAll()
	for _, number := range c.calls.numbers() {
		if call := c.calls.open[number]; call != nil {
			c.giveUpIfStalled(call)
		}
		if call := c.calls.open[number]; call != nil && !now.Before(call.repeatAt) {
			c.transmit(call, false)
		}
	}
}

func (c *Core) wakeBy(at time.Time) {
	if c.wake.IsZero() || at.Before(c.wake) {
		c.wake = at
	}
}

// Ready returns the effects since the last Ready.
func (c *Core) Ready() coterie.Ready {
	c.frames.flush(&c.out)
	if len(c.calls.open)+len(c.lines)+len(c.links.replies) > 0 {
		c.wakeBy(c.now.Add(c.cfg.pulse()))
	}
	if len(c.rights.handovers) > 0 {
		c.wakeBy(c.rights.handovers[0].until)
	}
	c.wakeBy(c.now.Add(time.Second))
	c.out.Wake(c.wake)
	return c.out.Take()
}

// Metrics counts the work of one node since its start.
type Metrics struct {
	Hits         uint64        `help:"Gets that this node answered from its own memory."`
	Misses       uint64        `help:"Gets that went to the home, which may be this node."`
	StaleAnswers uint64        `help:"Gets that this node answered with an expired value, as a home or in a fallback."`
	Loads        uint64        `help:"Loads that have ended."`
	LoadErrors   uint64        `help:"Loads that failed. ErrNotFound is not a failure."`
	LoadTime     time.Duration `metric:"counter" help:"The sum of the times of all loads."`

	Writes uint64 `help:"Calls of Set, Delete, DeleteTag and Clear."`
	// WriteMessages counts the requests, recalls, updates and responses that writes caused between nodes. Its sum over all
	// nodes, divided by the sum of Writes, is the number of messages per write.
	WriteMessages uint64 `help:"Messages between nodes that writes have caused."`

	EvictedBySize   uint64 `help:"Entries that made room for others, and large values that were not admitted."`
	EvictedByExpiry uint64 `help:"Entries whose time was over."`
	EvictedByWrite  uint64 `help:"Entries that a write removed."`
	EvictedByMove   uint64 `help:"Entries that a new node list removed."`
	TooLarge        uint64 `help:"Values that exceeded MaxBytes and were not kept."`

	Malformed uint64 `help:"Frames that were undecodable or from another fleet."`
	Refused   uint64 `help:"Requests of an older epoch."`
	Deferred  uint64 `help:"Requests that found this home full. Their callers repeat them."`

	Entries int   `help:"Values and copies that this node holds."`
	Bytes   int64 `help:"The used part of MaxBytes."`
}

// Metrics returns the current counters.
func (c *Core) Metrics() Metrics {
	m := c.metrics
	m.Entries, m.Bytes = len(c.store.entries), c.store.policy.Weight()
	return m
}
