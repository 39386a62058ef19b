package merkle

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// ErrNoReply is returned when a peer has not replied for SyncConfig.GiveUp. The peer is down, unreachable, or not
// running this protocol. Try again later.
var ErrNoReply = errors.New("merkle: the peer does not reply")

// ErrTooMany is returned by [Node.Sync] when the differences found take more than SyncConfig.MaxFound bytes. Either the
// peer is faulty, or the sides differ in more keys than may be held at once. Repair the keys that were found and sync
// again, or use a [Core], which reports differences as it finds them.
var ErrTooMany = errors.New("merkle: more differences than SyncConfig.MaxFound")

// SyncConfig configures a Core or Node. Tree is required. NewCore also requires Seed, and Start requires Transport.
type SyncConfig struct {
	Tree *Tree // the Core or Node takes ownership of the tree

	Seed   uint64        // the random seed, different on each start; if 0, Start picks one at random
	Resend time.Duration // the wait before a request is resent, doubled on each retry; default 200 ms
	// GiveUp is the time without a reply until an exchange fails with ErrNoReply. Default 10 s.
	GiveUp       time.Duration
	MaxExchanges int // the limit on concurrent exchanges that this node initiates; default 64
	// MaxFound limits the bytes of a Node.Sync result. A difference takes 32 bytes and its key. Default
	// 64 MiB.
	MaxFound int

	// Peers are the nodes for periodic exchanges. They are visited in turn, in random order. Default none.
	Peers    []coterie.NodeID
	Interval time.Duration // the time between periodic exchanges; default 30 s

	Transport coterie.Transport // Start only: this node's transport; the Node does not close it
	// Found receives the differences that a Node's periodic exchanges find. It runs on the node's goroutine,
	// so it must not block or call the Node. It may keep the slice. Its panic stops the node.
	Found func(peer coterie.NodeID, differences []Difference)
	// Log gets malformed messages and failed exchanges. Only Start uses it.
	// Default slog.Default from Warn up.
	Log *slog.Logger
}

func (c SyncConfig) withDefaults() SyncConfig {
	if c.Resend == 0 {
		c.Resend = 200 * time.Millisecond
	}
	if c.GiveUp == 0 {
		c.GiveUp = 10 * time.Second
	}
	if c.MaxExchanges == 0 {
		c.MaxExchanges = 64
	}
	if c.MaxFound == 0 {
		c.MaxFound = 64 << 20
	}
	if c.Interval == 0 {
		c.Interval = 30 * time.Second
	}
	return c
}

// maxDuration keeps sums of durations within a Duration.
const maxDuration = 10_000 * time.Hour

func (c SyncConfig) validate() error {
	v := valid.New("merkle: SyncConfig.")
	v.Refuse(c.Tree == nil, "Tree is required")
	v.Refuse(c.Seed == 0, "Seed is required")
	for _, d := range []struct {
		field string
		value time.Duration
	}{{"Resend", c.Resend}, {"GiveUp", c.GiveUp}, {"Interval", c.Interval}} {
		v.Refuse(d.value < 0 || d.value > maxDuration, "%s %v is not between 0 and %v", d.field, d.value, maxDuration)
	}
	v.Refuse(c.MaxExchanges < 0, "MaxExchanges %d is negative", c.MaxExchanges)
	v.Refuse(c.MaxFound < 0, "MaxFound %d is negative", c.MaxFound)
	v.Refuse(slices.Contains(c.Peers, ""), "Peers has an empty id")
	return v.Err()
}

// Found is the event emitted when an exchange finds differing keys, at most 1024 per event. Left is this node's side.
type Found struct {
	ID          uint64 // the exchange's id
	Peer        coterie.NodeID
	Differences []Difference // the receiver may keep the slice
	Unasked     bool         // true for a periodic exchange, false if Sync started it
}

// Ended is the event emitted when an exchange ends. It follows all Found events of that exchange.
type Ended struct {
	ID    uint64 // the exchange's id
	Peer  coterie.NodeID
	Stats Stats
	Err   error // nil if the comparison completed; otherwise ErrNoReply, ErrIncompatible or ErrEndless
}

const (
	maxFound   = 1024            // differences in one event
	maxReplies = 64 * maxMessage // bytes of replies to one peer in one batch
)

// Core is one node's part of anti-entropy. It responds to every peer that the transport accepts. It also
// runs its own exchanges, as many at a time as SyncConfig allows. It saves nothing: a restart ends the node's own
// exchanges, and the exchanges of its peers continue. It never changes its tree: the application decides how to repair a
// difference. Invariants, held between calls:
//   - at most MaxExchanges exchanges are in progress, each with one outstanding request
//   - each exchange ends with an Ended event, in finite time whatever the peer does, unless it is cancelled
//   - at most about 4 MiB of replies per peer wait for Ready, although a short request can cause a long reply
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg    SyncConfig
	rand   *rand.Rand
	under  []*running // oldest first
	turn   []coterie.NodeID
	nextAt time.Time // the time of the next exchange that nobody asked for
	out    coterie.Outbox

	replied map[coterie.NodeID]int // bytes of replies in this batch
}

// running is an exchange in progress.
type running struct {
	*Exchange
	id       uint64
	peer     coterie.NodeID
	unasked  bool // begun by SyncConfig.Interval
	wait     time.Duration
	resendAt time.Time
	giveUpAt time.Time
}

// NewCore returns a Core. The error names the invalid SyncConfig field.
func NewCore(cfg SyncConfig) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Core{
		cfg: cfg, rand: rand.New(rand.NewPCG(cfg.Seed, 0x6d65726b6c65)), replied: map[coterie.NodeID]int{},
	}, nil
}

// Tree returns the tree, which may be changed between calls of the core.
func (c *Core) Tree() *Tree { return c.cfg.Tree }

// Sync begins an exchange with a peer and returns its id, which [Found] and [Ended] carry. The error is
// coterie.ErrOverloaded if too many are in progress.
func (c *Core) Sync(now time.Time, peer coterie.NodeID) (id uint64, err error) {
	if len(c.under) >= c.cfg.MaxExchanges {
		return 0, fmt.Errorf("merkle: %d exchanges in progress: %w", len(c.under), coterie.ErrOverloaded)
	}
	return c.begin(now, peer, false), nil
}

func (c *Core) begin(now time.Time, peer coterie.NodeID, unasked bool) uint64 {
	r := &running{id: c.rand.Uint64(), peer: peer, unasked: unasked}
	r.Exchange = NewExchange(c.cfg.Tree, r.id)
	c.under = append(c.under, r)
	c.request(now, r)
	return r.id
}

// request sends an exchange's request for the first time.
func (c *Core) request(now time.Time, r *running) {
	c.out.Send(r.peer, r.Request())
	r.wait = c.cfg.Resend
	r.resendAt, r.giveUpAt = now.Add(r.wait), now.Add(c.cfg.GiveUp)
}

// Cancel ends an exchange without an event. It does nothing if the exchange has ended.
func (c *Core) Cancel(id uint64) {
	c.under = slices.DeleteFunc(c.under, func(r *running) bool { return r.id == id })
}

// Replay always returns an error, because a Core saves no records.
func (c *Core) Replay([]byte) error {
	return errors.New("merkle: unexpected journal record; the core saves none")
}

// Step handles a request or a reply from a peer.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if IsRequest(payload) {
		if c.replied[from] >= maxReplies {
			return nil // a correct peer repeats the request
		}
		reply, err := Answer(c.cfg.Tree, payload)
		if err != nil {
			return err
		}
		c.replied[from] += len(reply)
		c.out.Send(from, reply)
		return nil
	}
	h, _, err := readHeader(payload)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(c.under, func(r *running) bool { return r.id == h.exchange && r.peer == from })
	if i < 0 {
		return nil // it has ended, or was begun before a restart
	}
	r := c.under[i]
	taken, err := r.Receive(payload)
	if err != nil || !taken {
		return err
	}
	c.tell(r)
	if r.Done() {
		c.end(i, r.Err())
	} else {
		c.request(now, r)
	}
	return nil
}

// tell emits the differences that an exchange found.
func (c *Core) tell(r *running) {
	var found []Difference
	for key, side := range r.Differences() {
		found = append(found, Difference{key, side})
		if len(found) == maxFound {
			c.out.Emit(Found{r.id, r.peer, found, r.unasked})
			found = nil
		}
	}
	if len(found) > 0 {
		c.out.Emit(Found{r.id, r.peer, found, r.unasked})
	}
}

func (c *Core) end(i int, err error) {
	r := c.under[i]
	c.under = slices.Delete(c.under, i, i+1)
	c.out.Emit(Ended{r.id, r.peer, r.Stats(), err})
}

// Tick resends requests, times out unresponsive peers, and starts the periodic exchanges that are due.
func (c *Core) Tick(now time.Time) {
	for i := 0; i < len(c.under); i++ {
		r := c.under[i]
		switch {
		case !now.Before(r.giveUpAt):
			c.end(i, ErrNoReply)
			i--
		case !now.Before(r.resendAt):
			c.out.Send(r.peer, r.Request())
			r.wait = min(2*r.wait, c.cfg.GiveUp)
			r.resendAt = now.Add(r.wait)
		}
	}
	if len(c.cfg.Peers) == 0 {
		return
	}
	if !c.nextAt.IsZero() && !now.Before(c.nextAt) {
		c.unasked(now)
	}
	if c.nextAt.IsZero() || !now.Before(c.nextAt) {
		// Wait between half and one and a half of the interval, so that not all nodes begin at one time.
		c.nextAt = now.Add(c.cfg.Interval/2 + time.Duration(c.rand.Int64N(int64(c.cfg.Interval))))
	}
}

// unasked begins a periodic exchange with the peer whose turn it is, unless another periodic exchange with it is in
// progress.
func (c *Core) unasked(now time.Time) {
	if len(c.turn) == 0 {
		c.turn = slices.Clone(c.cfg.Peers)
		c.rand.Shuffle(len(c.turn), func(i, j int) { c.turn[i], c.turn[j] = c.turn[j], c.turn[i] })
	}
	peer := c.turn[0]
	c.turn = c.turn[1:]
	busy := func(r *running) bool { return r.unasked && r.peer == peer }
	if len(c.under) < c.cfg.MaxExchanges && !slices.ContainsFunc(c.under, busy) {
		c.begin(now, peer, true)
	}
}

// Ready ends a batch.
func (c *Core) Ready() coterie.Ready {
	for _, r := range c.under {
		c.out.Wake(r.resendAt)
		c.out.Wake(r.giveUpAt)
	}
	c.out.Wake(c.nextAt)
	clear(c.replied)
	return c.out.Take()
}

// Describe returns a short description of a message.
func (c *Core) Describe(payload []byte) string {
	h, _, err := readHeader(payload)
	if err != nil {
		return fmt.Sprintf("not merkle's: %v", err)
	}
	name := [...]string{kindProbe: "Probe", kindSketch: "Sketch", kindSplit: "Split", kindNames: "Names", kindList: "List"}
	suffix := ""
	if h.kind&replyBit != 0 {
		suffix = "Reply"
	}
	return fmt.Sprintf("%s%s exchange=%016x number=%d, %d bytes", name[h.kind&^replyBit], suffix, h.exchange, h.number, len(payload))
}
