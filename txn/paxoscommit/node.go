package paxoscommit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/coordinator"
	"github.com/coterie-go/coterie/txn/internal/resource"
	"github.com/coterie-go/coterie/txn/internal/shutdown"
)

// Node is a running Core with its resource. It is safe for concurrent use. Its goroutines end with Close.
type Node struct {
	closing  shutdown.Closing
	cfg      Config
	host     *gated.Host[*Core]
	resource *resource.Caller
	callers  map[txn.ID]*caller // used by the goroutine of the host alone
	open     coordinator.Calls

	committed, aborted, unknown atomic.Uint64
}

// caller is one call of Run.
type caller struct {
	id     txn.ID   // set by the goroutine of the host, before the first event
	events chan any // an error, or Decided or Abandoned after an optional Begun
}

// Start runs a node. The error names a wrong field of Config, or says why the journal cannot be used.
func Start(cfg Config) (*Node, error) {
	core, err := NewCore(cfg)
	v := valid.New("paxoscommit: Config.", err)
	v.Refuse(cfg.Journal == nil || cfg.Transport == nil || cfg.Transport.LocalID() != cfg.ID,
		"Journal and a Config.Transport of %q are required", cfg.ID)
	hidden := resource.CheckWrapper(cfg.Resource)
	v.Refuse(hidden != nil, "Resource: %w", hidden)
	if err := v.Err(); err != nil {
		return nil, err
	}
	n := &Node{cfg: core.cfg, callers: map[txn.ID]*caller{}}
	hosted := make(chan struct{})
	n.resource = resource.New(resource.Config{
		Protocol: "paxoscommit", Node: cfg.ID, Resource: cfg.Resource, Log: cfg.Log, PrepareTimeout: cfg.PrepareTimeout,
		Notify: func() {
			<-hosted
			_ = n.host.Post(n.report)
		},
	})
	core.receivers = shutdown.Receivers{}
	core.emit = n.handle
	core.unchecked = core.rank < 0
	n.host, err = gated.Start(core, host.Config{Transport: cfg.Transport, Journal: cfg.Journal, Log: cfg.Log}, gated.Config{
		Members: gated.Fixed(cfg.Acceptors), Accept: cfg.AcceptJournal,
		Settings: []greeting.Setting{greeting.Equal("the checksum of Config.Acceptors", core.group)},
		Remedy:   "leave it down: the other acceptors go on while they are a majority",
	})
	if err != nil {
		n.resource.Cancel()
		return nil, err
	}
	close(hosted)
	own := func(ids []txn.ID) { _ = n.host.Post(func(now time.Time, c *Core) { c.Recover(now, ids) }) }
	n.resource.Recover(own, func(found, _ []txn.ID) {
		// The protocol has no inquiry. The transactions of other coordinators wait for the decision of the acceptors.
		own(slices.DeleteFunc(slices.Clone(found), func(id txn.ID) bool { return coordinatorOf(id) != cfg.ID }))
	})
	return n, nil
}

func (n *Node) handle(event any) {
	switch e := event.(type) {
	case PrepareAsked:
		n.resource.Add(resource.Call{ID: e.ID, Method: resource.Prepare})
	case SettleAsked:
		call := resource.Call{ID: e.ID, Method: resource.Abort}
		if e.Commit {
			call.Method, call.Time = resource.Commit, e.Time
		}
		n.resource.Add(call)
	case Begun:
		n.callers[e.ID].events <- event
	case Abandoned:
		n.callers[e.ID].events <- event
		delete(n.callers, e.ID)
	case Decided:
		if e.Committed {
			n.committed.Add(1)
		} else {
			n.aborted.Add(1)
		}
		n.callers[e.ID].events <- event
		delete(n.callers, e.ID)
	}
}

func (n *Node) report(now time.Time, c *Core) {
	for _, call := range n.resource.Results() {
		if call.Method == resource.Prepare {
			_ = c.Voted(now, call.ID, call.Vote, call.Time, call.Reason)
		} else {
			_ = c.Settled(now, call.ID)
		}
	}
}

// Run runs one transaction over the participants, which may include this node. It first calls work, which uses the
// resources under the given ID. The function work may be nil. If work fails or panics, the transaction aborts.
//
// Run returns nil when the commit is chosen. The participants commit soon afterwards. Otherwise the error is
//   - txn.ErrAborted, with the reason and the error of work or ctx: nothing happened;
//   - coterie.ErrUnknownOutcome if the node stopped, if no decision came within Config.PrepareTimeout after ctx was done,
//     or if the transaction was [Abandoned];
//   - another error if the transaction did not begin, such as coterie.ErrOverloaded or coterie.ErrClosed.
func (n *Node) Run(ctx context.Context, participants []coterie.NodeID, work func(ctx context.Context, id txn.ID) error) error {
	_, err := n.RunTimed(ctx, participants, work)
	return err
}

// RunTimed is [Node.Run], and also returns the commit time. The time is zero without a txn.Timestamper.
func (n *Node) RunTimed(
	ctx context.Context, participants []coterie.NodeID, work func(ctx context.Context, id txn.ID) error,
) (none clock.Timestamp, err error) {
	members := slices.Clone(participants)
	if err := n.open.Enter(members, n.cfg.MaxOpen); err != nil {
		return none, fmt.Errorf("paxoscommit: %w", err)
	}
	defer n.open.Leave(members)
	call, err := n.begin(ctx, members, work != nil)
	if err != nil {
		return none, err
	}
	abort := func(reason string) {
		_ = n.host.Post(func(now time.Time, c *Core) { _ = c.Abort(now, call.id, reason) })
	}
	for {
		event, err := coordinator.Await(ctx, n.host.Done(), call.events, n.cfg.PrepareTimeout, abort)
		switch e := event.(type) {
		case error:
			return none, e
		case Begun:
			if err = ctx.Err(); err != nil {
				abort(err.Error())
			} else if err = coordinator.Work(ctx, e.ID, work, abort); err == nil {
				err = n.host.Post(func(now time.Time, c *Core) { _ = c.Prepare(now, e.ID) })
			}
			if err == nil {
				continue
			}
			return none, fmt.Errorf("paxoscommit: %s: %w: %w", e.ID, txn.ErrAborted, err)
		case Decided:
			if e.Committed {
				return e.Time, nil
			}
			return none, errors.Join(fmt.Errorf("paxoscommit: %s: %w: %s", e.ID, txn.ErrAborted, e.Reason), ctx.Err())
		case Abandoned:
			err = fmt.Errorf("%s: %w: no decision of the acceptors has arrived in time", e.ID, coterie.ErrUnknownOutcome)
		}
		n.unknown.Add(1)
		return none, fmt.Errorf("paxoscommit: %w", err)
	}
}

func (n *Node) begin(ctx context.Context, members []coterie.NodeID, hasWork bool) (*caller, error) {
	if err := cmp.Or(ctx.Err(), n.host.Refusal()); err != nil {
		return nil, err
	}
	call := &caller{events: make(chan any, 2)}
	return call, n.host.Post(func(now time.Time, c *Core) {
		begin := c.Commit
		if hasWork {
			begin = c.Begin
		}
		if id, err := begin(now, members); err != nil {
			call.events <- err
		} else {
			call.id, n.callers[id] = id, call
		}
	})
}

// Enlist tells the node that its resource has begun work under an ID. If no Prepare follows within Config.WorkTimeout,
// the node aborts the work. Without Enlist, a coordinator that dies during the work leaves the work's locks behind.
// If Enlist fails, abort the work. So do not repeat a request under the same ID: a late duplicate would abort prepared work.
//
// Errors: txn.ErrUnknown, coterie.ErrOverloaded, coterie.ErrClosed, the error of ctx.
func (n *Node) Enlist(ctx context.Context, id txn.ID) (err error) {
	failed := n.host.Do(ctx, func(now time.Time, c *Core) { err = c.Enlist(now, id) })
	return cmp.Or(failed, err)
}

// Status returns the unfinished transactions. Errors: coterie.ErrClosed, the error of ctx.
func (n *Node) Status(ctx context.Context) (s Status, err error) {
	err = n.host.Do(ctx, func(_ time.Time, c *Core) { s = c.Status() })
	return s, err
}

// Metrics counts the work of a Node since its start.
type Metrics struct {
	Committed uint64 `help:"Transactions of this coordinator that have committed."`
	Aborted   uint64 `help:"Transactions of this coordinator that were aborted."`
	Unknown   uint64 `help:"Calls of Run that could not tell the outcome."`
	Retries   uint64 `help:"Calls of the resource that were repeated."`
	Rejected  uint64 `help:"Payloads that were malformed or came from another group."`
	Syncs     uint64 `help:"Forced writes of the journal."`
}

// Metrics returns the counters.
func (n *Node) Metrics() Metrics {
	h := n.host.Metrics()
	return Metrics{n.committed.Load(), n.aborted.Load(), n.unknown.Load(), n.resource.Retries(), h.Malformed, h.Syncs}
}

// Done is closed when the node has stopped, by Close or because its journal failed or was rejected.
func (n *Node) Done() <-chan struct{} { return n.host.Done() }

// Err returns the error that stopped the node by itself, or nil.
func (n *Node) Err() error { return n.host.Err() }

// Close stops the node in these steps. The first three take at most 2 s together.
//
//  1. Vote No on each transaction that lacks this node's vote. Wait up to 1 s for the decisions after a Yes, and for the
//     resource's Commit and Abort. After half of that time, cancel the calls of Prepare.
//  2. Save the records of the finished transactions, and then send their acknowledgements.
//  3. Wait up to 250 ms for a response from the receivers, so that the transport may be closed next.
//  4. Cancel the running calls of the resource, and wait for them.
//
// Close the transport and the journal afterwards. Closing twice is harmless.
func (n *Node) Close() error {
	n.closing.Begin(n.host.Err())
	n.drain()
	n.resource.Cancel()
	defer n.resource.Wait()
	return n.closing.Result(n.host.Close())
}

// drain does the first three steps of Close.
func (n *Node) drain() {
	ctx, cancel := context.WithTimeout(context.Background(), shutdown.Timeout)
	defer cancel()
	_ = n.host.Post(func(now time.Time, c *Core) { c.beginClose(now) }) // the calls below see the host's end
	shutdown.AwaitOutcomes(ctx, n.host.Do, (*Core).drained, func(time.Time, *Core) { n.resource.CancelPrepares() })
	// A closing transport drops its queue. The response to a later question shows that the acknowledgements have left it.
	var receivers []coterie.NodeID
	var question uint64
	err := n.host.Do(ctx, func(now time.Time, c *Core) {
		c.next++ // no earlier question has this number
		question = c.next
		receivers = c.receivers.Recent(now)
		for _, id := range receivers {
			c.send(id, &message{kind: kindAsk, id: c.nextID()})
		}
	})
	if err != nil {
		return
	}
	shutdown.Await(ctx, n.host.Do, shutdown.Grace, func(c *Core) bool {
		return !slices.ContainsFunc(receivers, func(id coterie.NodeID) bool { return c.peer(id).answered < question })
	})
}
