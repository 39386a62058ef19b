package twophase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/coordinator"
	"github.com/coterie-go/coterie/txn/internal/shutdown"
)

// AbortedError is returned by Run for a transaction that had no effect on any node. It matches [txn.ErrAborted].
type AbortedError struct {
	ID     txn.ID
	By     coterie.NodeID // the node that voted No or did not respond; the coordinator if the work failed or ctx was done
	Reason string         // the reason given by that node
	Err    error          // the error from the work or from ctx, or coterie.ErrClosed; nil if a participant voted No or did not respond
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

// Unwrap returns the error from the work or from ctx.
func (e *AbortedError) Unwrap() error { return e.Err }

// Coordinator is the part of a [Node] that runs transactions. Its methods are safe for concurrent use.
//
// # Unresponsive participants
//
// A call of Run takes one of the Config.MaxOpen slots of each of its participants. A participant is unresponsive once a
// request for its incarnation or its vote has been pending for Config.PrepareTimeout. Until it responds, Run limits it to
// a sixteenth of its slots, at least one, and returns [coterie.ErrOverloaded] beyond that. This keeps slots free at the
// participants that share transactions with it. The protection has limits:
//
//   - Earlier calls keep their slots until they return: for about one more PrepareTimeout, plus the duration of their
//     work.
//   - The limit applies per coordinator and per unresponsive participant. Sixteen such shares can fill a healthy
//     participant.
//   - A coordinator lifts the limit after twice PrepareTimeout in which no call with the participant begins or ends.
//   - Run cannot see which participant delays the work. Give the work a deadline.
//   - [Core.Begin] enforces only MaxOpen.
type Coordinator struct {
	cfg              Config
	host             *gated.Host[*Core]
	calls            waiting.Calls[txn.ID, Decided]
	epoch            uint64 // the epoch of this start
	incarnationProbe *incarnationProbe
	open             *coordinator.Admission
	low              atomic.Uint64 // no transaction of this start before it asks for votes any more
	draining         atomic.Bool   // Close has begun; set under mu, so that Close sees each transaction that begins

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
// [Coordinator.RunVisible] waits for them. Otherwise the error is
//
//   - an [*AbortedError] ([txn.ErrAborted]) if the transaction had no effect. It wraps the error from work or ctx, or
//     names the node that voted No. Run aborts at once if neither the transport nor Config.Peers knows a participant;
//   - [coterie.ErrUnknownOutcome] if the node stopped during the decision: it knows the outcome after a restart.
//     Test for this error first, because it also wraps its cause, such as ErrClosed;
//   - [coterie.ErrOverloaded], [coterie.ErrClosed] or the context's error if the transaction did not begin.
func (c *Coordinator) Run(ctx context.Context, participants []coterie.NodeID, work func(ctx context.Context, id txn.ID) error) error {
	_, err := c.RunTimed(ctx, participants, work)
	return err
}

// RunTimed is like [Coordinator.Run], but also returns the commit time. A read at that time sees the transaction at every
// participant. The time is zero if no participant proposed a time.
//
// A resource that is a [txn.Timestamper] proposes a time with its vote. The transaction commits everywhere at the
// greatest proposal, even after crashes. The coordinator needs no clock. Pass the time to
// [github.com/coterie-go/coterie/txn/mvcc.Store.ReadAt] for a snapshot across several stores.
func (c *Coordinator) RunTimed(
	ctx context.Context, participants []coterie.NodeID, work func(ctx context.Context, id txn.ID) error,
) (clock.Timestamp, error) {
	d, err := c.run(ctx, participants, work)
	return d.Time, err
}

// RunVisible is like [Coordinator.Run], but returns nil only when every participant has committed. A later read sees the
// transaction. That takes one more round trip and sync, and up to 20 ms at an idle participant.
//
// If ctx is done or the node stops during that wait, the error is [txn.ErrNotVisible]: the transaction is committed.
func (c *Coordinator) RunVisible(ctx context.Context, participants []coterie.NodeID, work func(ctx context.Context, id txn.ID) error) error {
	d, err := c.run(ctx, participants, work)
	if err != nil {
		return err
	}
	finished := make(chan struct{})
	_ = c.host.Post(func(_ time.Time, core *Core) { // Await sees the host's end
		if t := core.coord.Get(d.ID); t != nil {
			t.finished = func() { close(finished) }
		} else {
			close(finished)
		}
	})
	if _, err := waiting.Await(ctx, c.host.Done(), finished); err != nil {
		//nolint:errorlint // callers repeat a transaction after the error of a context
		return fmt.Errorf("twophase: %s: %w: %v", d.ID, txn.ErrNotVisible, err)
	}
	return nil
}

func (c *Coordinator) run(ctx context.Context, participants []coterie.NodeID, work func(context.Context, txn.ID) error) (Decided, error) {
	participants = slices.Clone(participants) // the work may change the caller's slice
	if err := c.admit(ctx, participants); err != nil {
		return Decided{}, err
	}
	defer c.open.Leave(participants)
	members := membersOf(participants)
	crowded := c.calls.Len() > 0
	var unknown coterie.NodeID
	if work != nil {
		unknown = c.incarnationProbe.ask(ctx, members, crowded)
	}
	id, done, err := c.begin(slices.Clone(members))
	if err != nil {
		return Decided{}, err
	}
	// No caller waits for an abort: before the decision it cannot fail, and after the decision it does nothing.
	abort := func(reason string) {
		_ = c.host.Post(func(now time.Time, core *Core) { _ = core.Abort(now, id, reason) })
	}
	if unknown != "" {
		abort(noAddress)
		return Decided{}, &AbortedError{ID: id, By: unknown, Reason: noAddress}
	}
	if work != nil {
		if err := coordinator.Work(ctx, id, work, abort); err != nil {
			return Decided{}, &AbortedError{ID: id, By: c.cfg.ID, Err: err}
		}
	}
	if c.draining.Load() { // the node may stop before it has the votes, and the participants would stay in doubt
		abort(shutdown.Reason)
		return Decided{}, &AbortedError{ID: id, By: c.cfg.ID, Err: coterie.ErrClosed}
	}
	c.open.Await(true, participants...)
	c.prepare(id, members, crowded)
	var gaveUp error
	d, err := coordinator.Await(ctx, c.host.Done(), done, c.cfg.PrepareTimeout, func(reason string) { gaveUp = ctx.Err(); abort(reason) })
	switch {
	case err != nil:
		c.unknown.Add(1)
		return Decided{}, fmt.Errorf("twophase: %s: %w", id, err)
	case !d.Committed:
		return Decided{}, &AbortedError{ID: id, By: d.By, Reason: d.Reason, Err: gaveUp}
	}
	return d, nil
}

const noAddress = "the transport has no address for this participant; check its name"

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
	c.ballots = make([]ballot, 0, len(ballots))
	c.mu.Unlock()
	// The core hears of the questions before any response comes.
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
		err := c.sendPrepare(m.node, b.ask.to(m))
		if c.incarnationProbe.nobodyKnows(m.node, err) { // after any other error the core repeats it
			id, by := b.id, m.node
			_ = c.host.Post(func(_ time.Time, core *Core) {
				if t := core.coord.Get(id); t != nil && t.phase == Voting {
					core.decideAbort(t, by, noAddress)
				}
			})
		}
	}
}

// sendPrepare sends a Prepare beside the core. It has an envelope only if the core's messages to that node have one.
// After a Prepare in an envelope, a participant drops a decision without one, because a wiped coordinator could have sent it.
func (c *Coordinator) sendPrepare(to coterie.NodeID, prepare []byte) error {
	switch {
	case c.incarnationProbe.hasGate(to):
		prepare = c.host.Wrap(prepare)
	// Before the handshake of a listed node, only the gate knows whether that node reads envelopes. Its journal may say so.
	case slices.Contains(c.cfg.Peers.list(), to):
		return c.host.Post(func(_ time.Time, core *Core) { core.out.Send(to, prepare) })
	}
	return c.incarnationProbe.Send(to, prepare)
}

// begin gives a transaction its ID and lets the core know. Run passes each step to the core by Post, in order, and does
// not wait, because a round of the host may take as long as a sync.
func (c *Coordinator) begin(members []member) (txn.ID, <-chan Decided, error) {
	c.mu.Lock() // the core must get the numbers in order, because its low-water mark depends on that
	defer c.mu.Unlock()
	if c.draining.Load() {
		return "", nil, coterie.ErrClosed
	}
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

// Settle waits until all participants have finished the transactions that this node decided to commit before the call. It
// polls, so use it in tests and for a graceful shutdown, not on the request path. Errors: ctx.Err(), [coterie.ErrClosed].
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
