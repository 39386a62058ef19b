package twophase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/coordinator"
)

// AbortedError is the txn.ErrAborted of Run: the transaction had no effect on any node.
type AbortedError struct {
	ID     txn.ID
	By     coterie.NodeID // the node that refused or did not answer; the coordinator itself if the work failed or ctx ended
	Reason string         // the reason given by that node
	Err    error          // the error of the work or of ctx; nil if a participant refused
}

// Error names the transaction, the node and the reason.
func (e *AbortedError) Error() string {
	s := fmt.Sprintf("twophase: %s aborted by %s", e.ID, e.By)
	switch {
	case e.Err != nil:
		return s + ": " + e.Err.Error()
	case e.Reason != "":
		return s + ": " + e.Reason
	}
	return s
}

// Is reports whether target is txn.ErrAborted.
func (e *AbortedError) Is(target error) bool { return target == txn.ErrAborted }

// Unwrap returns the error of the work or of ctx.
func (e *AbortedError) Unwrap() error { return e.Err }

// Coordinator is the part of a Node that runs transactions. Its methods are safe for concurrent use.
type Coordinator struct {
	cfg     Config
	host    *gated.Host[*Core]
	calls   waiting.Calls[txn.ID, Decided]
	epoch   uint64 // the epoch of this start
	greeter *greeter
	open    *coordinator.Admission
	low     atomic.Uint64 // no transaction of this start before it asks for votes any more

	mu      sync.Mutex // guards the fields below
	next    uint64     // number of the next transaction
	ballots []ballot   // the call that added the first one sends them all

	committed, aborted, unknown atomic.Uint64
}

// Run runs one transaction over the participants, which are nodes of this package, and may include this node.
//
// Run first calls work, which does the transaction's work at the participants' resources, under the given ID. Then Run
// asks the participants to prepare. work may be nil. If work panics, the transaction is aborted.
//
// Run returns nil when the decision to commit is durable. The participants commit then or, after a crash, later;
// [Coordinator.Settle] waits for them. Otherwise the error is
//
//   - an *AbortedError (txn.ErrAborted) that wraps the error of work or ctx, or names the node that refused: nothing
//     happened;
//   - coterie.ErrUnknownOutcome if the node stopped during the decision: its next start knows the outcome;
//   - coterie.ErrOverloaded, coterie.ErrClosed or the error of ctx if the transaction did not begin.
func (c *Coordinator) Run(ctx context.Context, participants []coterie.NodeID, work func(ctx context.Context, id txn.ID) error) error {
	_, err := c.RunTimed(ctx, participants, work)
	return err
}

// RunTimed is [Coordinator.Run], and also returns the commit time. A read at that time sees the transaction at every
// participant. The time is zero if no participant proposed a time; see [txn.Timestamper].
func (c *Coordinator) RunTimed(
	ctx context.Context, participants []coterie.NodeID, work func(ctx context.Context, id txn.ID) error,
) (clock.Timestamp, error) {
	participants = slices.Clone(participants) // the work may change the caller's slice
	if err := c.admit(ctx, participants); err != nil {
		return clock.Timestamp{}, err
	}
	defer c.open.Leave(participants)
	members := membersOf(participants)
	crowded := c.calls.Len() > 0
	if work != nil {
		c.greeter.ask(ctx, members, crowded)
	}
	id, done, err := c.begin(slices.Clone(members))
	if err != nil {
		return clock.Timestamp{}, err
	}
	// No caller waits for an abort: before the decision it cannot fail, and after the decision it does nothing.
	abort := func(reason string) {
		_ = c.host.Post(func(now time.Time, core *Core) { _ = core.Abort(now, id, reason) })
	}
	if work != nil {
		if err := coordinator.Work(ctx, id, work, abort); err != nil {
			return clock.Timestamp{}, &AbortedError{ID: id, By: c.cfg.ID, Err: err}
		}
	}
	c.open.Await(true, participants...)
	c.prepare(id, members, crowded)
	var gaveUp error
	d, err := coordinator.Await(ctx, c.host.Done(), done, c.cfg.PrepareTimeout, func(reason string) { gaveUp = ctx.Err(); abort(reason) })
	switch {
	case err != nil:
		c.unknown.Add(1)
		return clock.Timestamp{}, fmt.Errorf("twophase: %s: %w", id, err)
	case !d.Committed:
		return clock.Timestamp{}, &AbortedError{ID: id, By: d.By, Reason: d.Reason, Err: gaveUp}
	}
	return d.Time, nil
}

// ballot is a transaction whose members must be asked for their votes.
type ballot struct {
	id      txn.ID
	members []member
	ask     question
}

// prepare asks the members for their votes, and not through the host: its round may be a sync long. If other calls are in
// progress, prepare first yields, and then asks for all calls that came meanwhile. A participant then takes these
// questions in one round, with one sync.
func (c *Coordinator) prepare(id txn.ID, members []member, crowded bool) {
	b := ballot{id, members, newQuestion(id, position{c.epoch, c.low.Load()}, members)}
	c.mu.Lock()
	c.ballots = append(c.ballots, b)
	if len(c.ballots) > 1 {
		c.mu.Unlock()
		return
	}
	if crowded {
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	ballots := c.ballots
	c.ballots = nil
	c.mu.Unlock()
	// The core hears of the questions before any answer comes.
	err := c.host.Post(func(now time.Time, core *Core) {
		for _, b := range ballots {
			core.asked(now, b.id, b.ask)
		}
		c.low.Store(core.oldest())
	})
	if err != nil {
		return // Await sees the host's end
	}
	for _, b := range ballots {
		c.send(&b)
	}
}

// send gives a question to the members on other nodes.
func (c *Coordinator) send(b *ballot) {
	for i := range b.members {
		m := &b.members[i]
		if m.node == c.cfg.ID {
			continue
		}
		payload := b.ask.to(m)
		if slices.Contains(c.cfg.Peers.list(), m.node) || c.greeter.hasGate(m.node) {
			payload = c.host.Wrap(payload)
		}
		_ = c.greeter.Send(m.node, payload) // the core repeats it
	}
}

// begin gives a transaction its ID and lets the core know. Run passes each step to the core by Post, in order, and does
// not wait, because a round of the host may take as long as a sync.
func (c *Coordinator) begin(members []member) (txn.ID, <-chan Decided, error) {
	c.mu.Lock() // the core hears of the numbers in their order, on which its low rests
	defer c.mu.Unlock()
	seq := c.next
	id := makeID(c.cfg.ID, position{c.epoch, seq})
	done := c.calls.Add(id)
	err := c.host.Post(func(now time.Time, core *Core) {
		core.now = now
		core.open(seq, members)
	})
	if err != nil {
		c.calls.Forget(id)
		return id, nil, err
	}
	c.next++
	return id, done, nil
}

// admit returns an error for a transaction that must not begin.
func (c *Coordinator) admit(ctx context.Context, participants []coterie.NodeID) error {
	if err := cmp.Or(ctx.Err(), c.host.Refusal()); err != nil {
		return err
	}
	if len(participants) == 0 {
		return errors.New("twophase: no participants")
	}
	if err := checkNodes(participants); err != nil {
		return fmt.Errorf("twophase: participants: %w", err)
	}
	if err := c.open.Enter(participants); err != nil {
		return fmt.Errorf("twophase: %w", err)
	}
	return nil
}

// Settle waits for the transactions that this node coordinates and that were decided before the call. It returns when
// all their participants have finished them. It polls the core, because it is for tests and an orderly shutdown, not
// for the path of a request. Errors: ctx.Err(), coterie.ErrClosed.
func (c *Coordinator) Settle(ctx context.Context) error {
	var open []txn.ID
	err := c.host.Do(ctx, func(_ time.Time, core *Core) {
		for t := range core.coord.Values() {
			if t.phase == Committing {
				open = append(open, t.id)
			}
		}
	})
	for err == nil && len(open) > 0 {
		if err := backoff.Sleep(ctx, linger); err != nil {
			return err
		}
		err = c.host.Do(ctx, func(_ time.Time, core *Core) {
			left := open[:0]
			for _, id := range open {
				if core.coord.Get(id) != nil {
					left = append(left, id)
				}
			}
			open = left
		})
	}
	return err
}

// Work is lost when its participant restarts, and the participant cannot distinguish the lost work from later work. Run
// therefore asks each participant for its incarnation before the work begins, and Prepare repeats the answer. A
// participant in another incarnation votes No. The number of a node's start is its incarnation.
//
// The question is an inquiry about a transaction of epoch 0, which never existed. A node without support for
// incarnations answers "aborted" to it, and thereby shows that it has none.

const (
	noIncarnation      = 0              // the node does not know incarnations
	unknownIncarnation = math.MaxUint64 // the node did not answer in time
)

// greeter is the transport of a node. It answers questions for the incarnation, and takes the answers, separately from
// the host, because a round of the host may take as long as a sync.
type greeter struct {
	coterie.Transport
	own      atomic.Uint64 // this node's incarnation; 0 until its journal has it
	resend   time.Duration // until a question is repeated
	patience time.Duration // until the work begins without an answer
	open     *coordinator.Admission

	mu    sync.Mutex // guards the fields below
	peers map[coterie.NodeID]*peer
	gated map[coterie.NodeID]bool // these nodes have sent a greeting of the gate, so they may expect envelopes
}

// peer is a participant as the greeter knows it. One question at a time is in flight to a participant, and its answer
// serves all waiting callers.
type peer struct {
	incarnation uint64        // by the last answer
	asked       uint64        // number of the last question
	answered    uint64        // number of the last question that was answered
	wanted      uint64        // number of the last question that a caller waits for
	news        chan struct{} // closed at the next answer; nil if no goroutine waits
}

func newGreeter(cfg Config) *greeter {
	return &greeter{
		Transport: cfg.Transport, resend: max(cfg.Resend/4, time.Millisecond), patience: max(cfg.Resend, cfg.PrepareTimeout/10),
		open:  coordinator.NewAdmission(cfg.MaxOpen, cfg.PrepareTimeout),
		peers: map[coterie.NodeID]*peer{}, gated: map[coterie.NodeID]bool{},
	}
}

// Receive implements coterie.Transport.
func (g *greeter) Receive(handle func(from coterie.NodeID, payload []byte)) {
	if handle == nil {
		g.Transport.Receive(nil)
		return
	}
	g.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if greeting.Is(payload) {
			g.noteGate(from)
		}
		if !g.take(from, payload) {
			handle(from, payload)
		}
	})
}

// maxGated bounds the names in greeter.gated. A further node gets its first Prepare only by the repetition.
const maxGated = 1 << 12

func (g *greeter) noteGate(id coterie.NodeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.gated) < maxGated {
		g.gated[id] = true
	}
}

func (g *greeter) hasGate(id coterie.NodeID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.gated[id]
}

// take handles a message about an incarnation, and reports whether it was one.
func (g *greeter) take(from coterie.NodeID, payload []byte) bool {
	if len(payload) < 2 || payload[0] != format {
		return false
	}
	r := wire.NewReader(payload[2:])
	switch k := kind(payload[1]); k {
	case kindInquire:
		number, ok := questionNumber(r.Bytes(), g.LocalID())
		if !ok {
			return false
		}
		if own := g.own.Load(); own != 0 { // else the question comes again
			_ = g.Send(from, about(kindIncarnation, g.LocalID(), number, own))
		}
		return true
	case kindAnswer, kindIncarnation:
		number, ok := questionNumber(r.Bytes(), from)
		if !ok {
			return false
		}
		incarnation := uint64(noIncarnation)
		if k == kindIncarnation {
			incarnation = r.Uvarint()
		}
		if r.Err() == nil {
			g.answered(from, number, incarnation)
		}
		return true
	default:
		return false
	}
}

// about is a message about the incarnation of a node: a question, or the answer to it.
func about(k kind, node coterie.NodeID, number, incarnation uint64) []byte {
	var digits [20]byte
	n := strconv.AppendUint(digits[:0], number, 10)
	b := append(make([]byte, 0, 2+3+len(node)+3+len(n)+10), format, byte(k))
	b = wire.AppendUvarint(b, uint64(len(node)+3+len(n)))
	b = append(append(append(b, node...), "/0/"...), n...)
	if k == kindInquire {
		return wire.AppendBool(b, false)
	}
	return wire.AppendUvarint(b, incarnation)
}

// questionNumber returns the number of a question for the incarnation of a node, which stands in the place of an ID.
func questionNumber(id []byte, node coterie.NodeID) (number uint64, ok bool) {
	n := len(node)
	if len(id) < n+4 || string(id[:n]) != string(node) || string(id[n:n+3]) != "/0/" {
		return 0, false
	}
	number, err := strconv.ParseUint(string(id[n+3:]), 10, 64)
	return number, err == nil
}

// answered records an answer, and asks the next question if a caller waits for it.
func (g *greeter) answered(from coterie.NodeID, number, incarnation uint64) {
	g.mu.Lock()
	p := g.peers[from]
	if p == nil || number != p.asked || number == p.answered {
		g.mu.Unlock()
		return
	}
	p.answered, p.incarnation = number, incarnation
	g.open.Heard(false, from)
	if p.news != nil {
		close(p.news)
		p.news = nil
	}
	next := p.wanted > p.asked
	if next {
		p.asked++
		number = p.asked
	}
	g.mu.Unlock()
	if next {
		g.question(from, number)
	}
}

func (g *greeter) question(to coterie.NodeID, number uint64) {
	_ = g.Send(to, about(kindInquire, to, number, 0))
}

// ask sets the work of each member to its present incarnation. For a member that does not answer in time it is the last
// known one. If other calls are in progress, ask yields before it sends, so that calls that are ready to run share the
// questions.
func (g *greeter) ask(ctx context.Context, members []member, crowded bool) {
	// Until the answers are there, member.work is the number of the question that the member must answer.
	self := g.LocalID()
	g.mu.Lock()
	for i := range members {
		if m := &members[i]; m.node != self {
			m.work = g.want(m.node)
		}
	}
	if crowded {
		g.mu.Unlock()
		runtime.Gosched()
		g.mu.Lock()
	}
	defer g.mu.Unlock()
	for _, m := range members {
		if p := g.peers[m.node]; m.node != self && p.asked == p.answered && p.asked < m.work {
			p.asked++
			g.mu.Unlock()
			g.question(m.node, m.work)
			g.mu.Lock()
		}
	}
	end := time.Now().Add(g.patience)
	for i := range members {
		if m := &members[i]; m.node == self {
			m.work = g.own.Load()
		} else {
			m.work = g.await(ctx, m.node, m.work, end)
		}
	}
}

// want returns the number of the next question to a node, and notes that a caller waits for it. An answer that is on
// its way does not count, because it may be older than a restart. The caller holds mu.
func (g *greeter) want(n coterie.NodeID) uint64 {
	p := g.peers[n]
	if p == nil {
		p = &peer{incarnation: unknownIncarnation}
		g.peers[n] = p
	}
	p.wanted = p.asked + 1
	g.open.Await(false, n)
	return p.wanted
}

// await waits for the answer to a question, and repeats the one in flight. The caller holds mu, which await releases
// while it waits.
func (g *greeter) await(ctx context.Context, n coterie.NodeID, number uint64, end time.Time) uint64 {
	p := g.peers[n]
	for p.answered < number {
		left := time.Until(end)
		if left <= 0 || ctx.Err() != nil {
			break
		}
		if p.news == nil {
			p.news = make(chan struct{})
		}
		news, asked := p.news, p.asked
		g.mu.Unlock()
		timer := time.NewTimer(min(left, g.resend))
		select {
		case <-news:
		case <-ctx.Done():
		case <-timer.C:
			g.question(n, asked)
		}
		timer.Stop()
		g.mu.Lock()
	}
	return p.incarnation
}
