package broadcast

import (
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/wire"
)

// Delivered is the event of a message that is delivered to this node.
type Delivered struct {
	From    coterie.NodeID
	Number  uint64 // counts From's messages, from 1; BestEffort leaves some numbers out when From restarts
	Payload []byte // nobody may change it
	// Position is the message's place in the one order of all messages, from 1. It is equal on every node, and 0
	// without Total. Positions leave out the messages that were Missed, and nothing else.
	Position uint64
}

// Missed is the event of messages that this node will never get. It was away for so long that the other nodes have
// dropped them (Config.MaxBytes). State that the broadcasts keep equal must then be fetched from another node. The
// event takes the place of the deliveries. With Config.Confirm it is repeated after a restart until it is confirmed, as
// deliveries are. With Reliable it cannot be confirmed, and is repeated for a while. Missed may also report messages
// that were delivered but not confirmed, once no node knows their place in the total order. BestEffort does not report
// missed messages.
type Missed struct {
	From        coterie.NodeID
	First, Last uint64 // numbers of From's messages
}

// Behind is the event that a peer lacks messages that this node has dropped: the peer is down or too slow. It comes
// once, until the peer has caught up.
type Behind struct{ Peer coterie.NodeID }

// Core is one node of a broadcast. Invariants, held between calls:
//   - an acknowledgement names only messages whose record precedes it, and a node counts itself by a message to itself;
//   - but for BestEffort, a message is delivered only when a majority of the nodes has it on disk;
//   - Delivered and the record of the delivery (unless Config.Confirm) are effects of one batch;
//   - a message is dropped only after it was delivered, and when every node has it or MaxBytes is exceeded;
//   - Total: one proposal per ballot and round; a ballot promised is durable before the promise leaves.
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg Config
	membership
	self     int // place in peers
	rng      *rand.Rand
	now      time.Time
	started  bool
	replayed bool // the journal had more than directories

	number  uint64 // the number of this node's last message
	bound   uint64 // BestEffort: durable; numbers never go over it without a new one
	sent    uint64 // this node's messages through this number are saved, and may be sent
	ledgers []ledger
	know    [][]uint64 // by origin and node: how many of its messages, from the first on, the node has
	peer    []peer
	agree   agree

	acks    dueAcks
	notes   []span            // the deliveries that this batch must save
	journal compaction.Growth // the records since the last compaction began
	behind  uint64            // a bit for each node that a Behind event has named

	identity
	metrics Metrics

	in      message  // scratch of decode
	numbers []uint64 // scratch of encodeOwn
	width   int      // the length of the vectors that decode is reading
	out     coterie.Outbox
}

// peer is the state of another node, except for the messages that it has.
type peer struct {
	at      time.Time // when to send again what it lacks; zero if it lacks nothing
	repeats int       // the copies that it got since its last progress
	decided uint64    // Total: how many rounds it knows

	sent     uint64        // this node's messages through this number have been sent to it, or it has them
	inflight resend.Stream // those among them that it has not acknowledged
	probes   probes
	origins  []progress // by the place of the origin
}

// Metrics counts what a Core has done since it was made.
type Metrics struct {
	Broadcasts uint64 `help:"Messages that this node has broadcast."`
	Delivered  uint64 `help:"Messages that were delivered at this node."`
	Missed     uint64 `help:"Messages that were lost to this node."`
	Resent     uint64 `help:"Messages that were sent again, to one node each."`
	Duplicates uint64 `help:"Messages that came again."`
	Refused    uint64 `help:"Messages that came and found no room. They are sent again."`
	Forgotten  uint64 `help:"Messages that were dropped before every node had them."`
	Elections  uint64 `help:"Ballots that this node has begun."`
	Rounds     uint64 `help:"Decided rounds that this node has learned of."`

	Kept      int `help:"Messages that this node keeps, for itself or for other nodes."`
	KeptBytes int `help:"Bytes of the kept messages, as MaxBytes counts them."`
}

// NewCore makes a node without history; Replay restores the history of an earlier incarnation. The error names the
// field of Config that is wrong. Only [Start] uses Transport, Journal, Handle and Log.
func NewCore(cfg Config) (*Core, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	r := newMembership(cfg)
	n := len(r.peers)
	c := &Core{
		cfg: cfg, membership: r, self: slices.Index(r.peers, cfg.ID), rng: rand.New(rand.NewPCG(cfg.Seed, 0)),
		ledgers: make([]ledger, n), know: make([][]uint64, n), peer: make([]peer, n),
	}
	for i := range n {
		c.know[i] = make([]uint64, n)
		c.peer[i] = peer{inflight: resend.NewStream(cfg.Resend, cfg.ElectionTimeout/4), origins: make([]progress, n)}
	}
	c.gate = greeting.NewGate(greeting.Config{ID: cfg.ID, Peers: cfg.Peers})
	c.agree.init(n)
	return c, nil
}

// Broadcast sends a message to all nodes, this one included, and returns its number, which counts this node's messages.
// The message is in flight when Broadcast returns. It is safe only when its Delivered event has come here: a crash may
// end it before. The payload must not be changed any more. Broadcast returns an error for a payload over
// Config.MaxMessage. It returns coterie.ErrOverloaded if too much was sent since the oldest message that is not yet
// delivered here, or with Config.Confirm not yet confirmed. It returns coterie.ErrNoQuorum if a majority would need a peer whose
// release is too old.
func (c *Core) Broadcast(now time.Time, payload []byte) (number uint64, err error) {
	c.now = now
	l := &c.ledgers[c.self]
	it := item{number: c.number + 1, body: payload}
	if c.cfg.Order == Causal {
		it.after = c.delivered()
	}
	size := len(payload) + 8*len(it.after) + overhead
	switch {
	case !c.started:
		return 0, errors.New("broadcast: before the first Tick")
	case c.expelled:
		return 0, errExpelled
	case c.amongStrangers():
		return 0, errAmongStrangers
	case c.amongOldPeers():
		return 0, fmt.Errorf("broadcast: %w: %w", coterie.ErrNoQuorum, c.gate.Refusal(c.peers[bits.TrailingZeros64(c.tooOld)]))
	case uint64(len(payload)) > c.gate.Least("MaxMessage"):
		return 0, fmt.Errorf("broadcast: message %w: %d bytes, over the %d of Config.MaxMessage, the least of all nodes",
			coterie.ErrTooLarge, len(payload), c.gate.Least("MaxMessage"))
	case l.undone+size > c.leastLimit()/2, it.number == maxNumber, !c.makeRoom(c.self, it.number, size):
		return 0, fmt.Errorf("broadcast: %d bytes wait to be delivered: %w", l.undone, coterie.ErrOverloaded)
	}
	c.number++
	c.metrics.Broadcasts++
	if c.cfg.Order == BestEffort && c.number > c.bound {
		c.bound = c.number + spareNumbers
		c.saveDirectory()
		c.save(c.encodeBallot(kindBound, c.bound))
		c.out.Keep(2)
	}
	c.insert(c.self, it, 0)
	return c.number, nil
}

// spareNumbers is by how much the durable bound of a BestEffort broadcast is ahead: one record serves so many messages.
const spareNumbers = 1024

// delivered returns, for each origin, the messages that this node's next message comes after.
func (c *Core) delivered() []uint64 {
	v := make([]uint64, len(c.peers))
	for i := range v {
		v[i] = c.ledgers[i].delivered
	}
	v[c.self] = c.number
	return v
}

// Confirm records that deliveries have reached a place where they survive a crash, so that they are not repeated. It
// confirms all messages of an origin up to a number, or with Reliable only the message with this number. It returns an
// error without Config.Confirm, and for a message that was not delivered.
func (c *Core) Confirm(now time.Time, from coterie.NodeID, number uint64) error {
	c.now = now
	origin := slices.Index(c.peers, from)
	if origin < 0 || !c.cfg.Confirm {
		return fmt.Errorf("broadcast: Confirm of %q, Config.Confirm is %v", from, c.cfg.Confirm)
	}
	l := &c.ledgers[origin]
	if c.cfg.Order != Reliable {
		if number > l.delivered {
			return fmt.Errorf("broadcast: Confirm of %s's message %d, delivered are %d", from, number, l.delivered)
		}
		if number > l.done {
			c.note(origin, l.done+1, number)
			l.markUpTo(number)
		}
		return nil
	}
	e := l.peek(number)
	if e == nil && number > l.base || e != nil && !e.told {
		return fmt.Errorf("broadcast: Confirm of %s's message %d, which was not delivered", from, number)
	}
	if e != nil && !e.done {
		c.note(origin, number, number)
		l.mark(number)
	}
	return nil
}

// note has deliveries recorded with this batch.
func (c *Core) note(origin int, first, last uint64) {
	if k := len(c.notes); k > 0 && c.notes[k-1].origin == origin && c.notes[k-1].last+1 == first {
		c.notes[k-1].last = last
		return
	}
	c.notes = append(c.notes, span{origin, first, last})
}

// Step takes a message of another node, or of this one to itself.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	place := slices.Index(c.peers, from)
	if !c.member(place) {
		return fmt.Errorf("broadcast: message from %q, which is not a peer", from)
	}
	if greeting.Is(payload) {
		c.now = now
		return c.onHandshake(place, payload)
	}
	payload, tag := greeting.Unwrap(payload)
	c.now = now
	_, ok := policy.Admit(c.gate, &c.identity, from, tag, place)
	if !ok {
		return nil
	}
	m := &c.in
	if err := c.decode(payload, m); err != nil {
		return fmt.Errorf("broadcast: message from %s: %w", from, err)
	}
	if err := c.check(place, m); err != nil {
		return fmt.Errorf("broadcast: %s from %s: %w", c.Describe(payload), from, err)
	}
	switch m.kind {
	case kindData:
		c.onData(place, m, payload)
	case kindAck:
		c.onAck(place, m)
	default:
		c.stepAgree(place, m, payload)
	}
	return nil
}

// check returns an error for a message that no node of this group sends.
func (c *Core) check(from int, m *message) error {
	switch {
	case m.group != c.group:
		return fmt.Errorf("the sender has an earlier list of peers: %w", wire.ErrMalformed)
	case m.kind >= kindDone, m.kind > kindAck && c.cfg.Order != Total:
		return fmt.Errorf("kind %d: %w", m.kind, wire.ErrMalformed)
	case m.kind == kindData && from == c.self:
		return fmt.Errorf("to oneself: %w", wire.ErrMalformed)
	}
	for i := range m.batches {
		b := &m.batches[i]
		if c.cfg.Order == BestEffort && b.origin != from {
			return fmt.Errorf("a message of %s: %w", c.peers[b.origin], wire.ErrMalformed)
		}
		for _, it := range b.items {
			if b.origin == c.self && it.number > c.number {
				return fmt.Errorf("message %d of this node, which sent %d: %w", it.number, c.number, wire.ErrMalformed)
			}
		}
	}
	return c.checkAgree(from, m)
}

// Tick sends messages again that were not acknowledged in time.
func (c *Core) Tick(now time.Time) {
	c.now = now
	if !c.started {
		c.begin()
	}
	c.resend()
	if c.cfg.Order == Total {
		c.tickAgree()
	}
}

// begin continues with the messages of the journal. The handshake of a peer makes the node ask which of them it has.
func (c *Core) begin() {
	c.started = true
	if c.cfg.Order == BestEffort {
		l := &c.ledgers[c.self]
		c.number = c.bound
		l.dropTo(c.number)
	}
	c.sent = c.number
	for i := range c.peer {
		c.peer[i].sent = c.number
	}
	for i := range c.ledgers {
		l := &c.ledgers[i]
		for n := l.base + 1; n <= l.last(); n++ {
			if e := l.peek(n); e.held {
				e.born = c.now
				c.acquire(i, n, c.self)
				c.acquire(i, n, i)
			}
		}
		l.settle(c.majority)
		if c.cfg.Confirm && c.cfg.Order == Reliable {
			for n := l.base + 1; n <= l.lost; n++ {
				if l.gone(n) {
					first := n
					n = l.goneUntil(n)
					c.miss(i, first, n)
				}
			}
		}
	}
	c.startGate()
	c.beginAgree()
}

// Ready ends a batch: it sends, delivers, acknowledges and drops messages, for the whole batch at once.
func (c *Core) Ready() coterie.Ready {
	if !c.started {
		return c.out.Take()
	}
	c.sendNew()
	for i := range c.ledgers {
		c.ledgers[i].settle(c.majority)
	}
	if c.cfg.Order == Total {
		c.propose()
	}
	c.deliver()
	c.sendAcks()
	c.forget()
	c.compact()
	c.wake()
	return c.seal()
}

func (c *Core) save(record []byte) {
	c.out.Save(record)
	c.journal.Add(len(record))
}

// Metrics returns the counters.
func (c *Core) Metrics() Metrics {
	m := c.metrics
	for i := range c.ledgers {
		l := &c.ledgers[i]
		if i != c.self && c.cfg.Order == BestEffort {
			continue // the ledger keeps only the arrival of these messages
		}
		m.KeptBytes += l.bytes
		for n := l.base + 1; n <= l.last(); n++ {
			if l.peek(n).held {
				m.Kept++
			}
		}
	}
	return m
}
