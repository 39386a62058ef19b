package twophase

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/resource"
	"github.com/coterie-go/coterie/txn/internal/shutdown"
)

// Node is a running Core with its resource. It embeds a [Coordinator], so run transactions with [Coordinator.Run]. It
// owns one goroutine for the Core and one for each running call of the resource. All have exited when Close returns. Its
// methods are safe for concurrent use.
type Node struct {
	closing shutdown.Closing
	*Coordinator
	resource *resource.Caller
	prepares atomic.Uint64
}

// Start starts a node, and returns when the start is recorded in the journal. The error names each invalid Config field,
// or says why the journal cannot be used. The journal may belong to another node or protocol, or have a newer format
// ([*coterie.FormatError]).
func Start(cfg Config) (*Node, error) {
	core, err := NewCore(cfg)
	v := valid.New("twophase: Config.", err)
	if v.Require(cfg.Transport != nil, "Transport is required") {
		v.Require(cfg.Transport.LocalID() == cfg.ID, "ID is %q, but Config.Transport belongs to %q", cfg.ID, cfg.Transport.LocalID())
	}
	v.Require(cfg.Journal != nil, "Journal is required: votes and decisions must survive a restart")
	hidden := resource.CheckWrapper(cfg.Resource)
	v.Refuse(hidden != nil, "Resource: %w", hidden)
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.Log = notice.Log(cfg.Log)
	if cfg.Peers == nil {
		cfg.Log.Warn("twophase: Config.Peers is not set, so a peer that loses its journal is not detected and can break atomicity",
			"node", cfg.ID)
	}
	incarnationProbe := newIncarnationProbe(core.cfg)
	n := &Node{Coordinator: &Coordinator{cfg: core.cfg, incarnationProbe: incarnationProbe, open: incarnationProbe.open}}
	n.resource = resource.New(resource.Config{
		Protocol: "twophase", Node: cfg.ID, Resource: cfg.Resource, Log: cfg.Log, PrepareTimeout: cfg.PrepareTimeout,
		Notify: func() { _ = n.host.Post(n.report) },
	})
	ready := make(chan struct{}) // closed when n.host is set: events come before Start returns
	core.early = func(event any) { n.handle(core, event, ready) }
	core.receivers = shutdown.Receivers{}
	core.voted = func(from coterie.NodeID) { n.open.Heard(true, from) }
	n.host, err = gated.Start(core, host.Config{
		Transport: incarnationProbe, Journal: cfg.Journal, Log: cfg.Log,
		Handle: func(_ time.Time, event any) { n.handle(core, event, ready) },
	}, gated.Config{
		Members: gated.Fixed(cfg.Peers.list()), Accept: cfg.AcceptJournal,
		Remedy: "give it a new name, and end its prepared transactions by hand",
	})
	if err != nil {
		n.resource.Cancel()
		return nil, err
	}
	close(ready)
	// The first round notes the epoch that IDs are made of; a call comes after it.
	if err := n.host.Do(context.Background(), func(_ time.Time, core *Core) { n.epoch, n.next = core.epoch, core.next }); err != nil {
		_ = n.Close()
		return nil, err
	}
	incarnationProbe.own.Store(n.epoch)
	n.resource.Recover(
		func(ids []txn.ID) { _ = n.host.Post(func(now time.Time, core *Core) { core.Recover(now, ids) }) },
		func(found, gone []txn.ID) {
			_ = n.host.Post(func(now time.Time, core *Core) { core.recoverShared(now, found, gone) })
		},
	)
	return n, nil
}

// Enlist tells the node that its resource has begun work under an ID. If no decision arrives, the node then asks the
// coordinator for the outcome. Call it in the handler that receives work from a remote coordinator, after the resource
// has begun the work. If Enlist fails, abort the work, because the transaction may have ended before the request arrived.
//
// Do not repeat such a request under the same ID. The abort of a late duplicate would discard prepared work, and split the
// transaction. If the resource rejects work after an Abort, as an mvcc.Store does, you may call Enlist first. A failed
// Enlist then leaves no work to abort.
//
// Errors: [txn.ErrUnknown] if the ID is invalid or its transaction has ended, [coterie.ErrOverloaded],
// [coterie.ErrClosed], ctx.Err().
func (n *Node) Enlist(ctx context.Context, id txn.ID) (err error) {
	failed := n.host.Do(ctx, func(now time.Time, core *Core) { err = core.Enlist(now, id) })
	return errors.Join(failed, err)
}

// Status returns the unfinished transactions of this node, and the nodes that they wait for. Errors: coterie.ErrClosed,
// ctx.Err().
func (n *Node) Status(ctx context.Context) (s Status, err error) {
	err = n.host.Do(ctx, func(_ time.Time, core *Core) { s = core.Status() })
	return s, err
}

// handle takes the core's events, on the host's goroutine.
func (n *Node) handle(core *Core, event any, ready <-chan struct{}) {
	<-ready
	switch e := event.(type) {
	case PrepareAsked:
		n.prepares.Add(1)
		n.resource.Add(resource.Call{ID: e.ID, Method: resource.Prepare})
	case CommitAsked:
		n.resource.Add(resource.Call{ID: e.ID, Method: resource.Commit, Time: core.CommitTime(e.ID)})
	case AbortAsked:
		n.resource.Add(resource.Call{ID: e.ID, Method: resource.Abort})
	case Decided:
		if e.Committed {
			n.committed.Add(1)
		} else {
			n.aborted.Add(1)
		}
		n.calls.Answer(e.ID, e)
	}
}

// report gives the core the results of calls.
func (n *Node) report(now time.Time, core *Core) {
	for _, call := range n.resource.Results() {
		switch {
		case call.Vote == txn.Yes && !call.Time.IsZero():
			_ = core.VotedAt(now, call.ID, call.Time)
		case call.Method == resource.Prepare:
			_ = core.Voted(now, call.ID, call.Vote, call.Reason)
		default:
			_ = core.Settled(now, call.ID)
		}
	}
}

// Metrics holds a Node's counters since its start.
type Metrics struct {
	Committed uint64 `help:"Transactions of Run that have committed."`
	Aborted   uint64 `help:"Transactions of Run that were aborted."`
	Unknown   uint64 `help:"Calls of Run that could not tell the outcome."`
	Prepares  uint64 `help:"Votes that the resource was asked for."`
	Retries   uint64 `help:"Calls of the resource's Commit, Abort and Prepared that failed and were retried."`
	Rejected  uint64 `help:"Messages that were malformed or contradicted the log."`
	Syncs     uint64 `help:"Forced writes of the journal."`
}

// Metrics returns the counters.
func (n *Node) Metrics() Metrics {
	h := n.host.Metrics()
	return Metrics{
		n.committed.Load(), n.aborted.Load(), n.unknown.Load(), n.prepares.Load(), n.resource.Retries(), h.Malformed, h.Syncs,
	}
}

// Done returns a channel that is closed when the node has stopped: after Close, or because its journal failed or was
// rejected. [Node.Err] returns the reason.
func (n *Node) Done() <-chan struct{} { return n.host.Done() }

// Err returns the error that stopped the node. It is nil if the node did not stop by itself.
func (n *Node) Err() error { return n.host.Err() }

// Close stops the node in these steps. The first four take at most 2 s together.
//
//  1. Vote No on each transaction that lacks this node's vote. New calls of Run fail with [coterie.ErrClosed], and calls
//     that are still at work abort.
//  2. Wait up to 1 s for the transactions in progress, and for the resource's Commit and Abort. After half of that time,
//     cancel the calls of Prepare, and abort the undecided transactions that this node coordinates.
//  3. Save the records of the finished transactions, and then send their acknowledgements.
//  4. Wait up to 250 ms for a response from the peers, so that the transport may be closed next.
//  5. Cancel the running calls of the resource, and wait for them.
//
// After a Yes the node never aborts by itself. Without a decision in time, that transaction stays prepared until the next
// start. Close the transport and the journal afterwards. Closing twice is harmless.
//
// A coordinator repeats its decision until it has an acknowledgement. It records acknowledgements with its next sync or its Close,
// so a crash can lose them. If a coordinator's [Node.Status] still waits for a retired participant, start that participant again.
func (n *Node) Close() error {
	n.closing.Begin(n.host.Err())
	n.drain()
	n.resource.Cancel()
	defer n.resource.Wait()
	return n.closing.Result(n.host.Close())
}

// drain does the first four steps of Close.
func (n *Node) drain() {
	ctx, cancel := context.WithTimeout(context.Background(), shutdown.Timeout)
	defer cancel()
	n.mu.Lock()
	n.draining.Store(true)
	n.mu.Unlock()
	_ = n.host.Post(func(now time.Time, core *Core) { core.beginClose(now) }) // the calls below see the host's end
	shutdown.AwaitOutcomes(ctx, n.host.Do, (*Core).drained, func(now time.Time, core *Core) {
		n.resource.CancelPrepares()
		core.abortUndecided(now)
	})
	// This call runs in a later round of the host, so the transport has the last messages by then.
	var peers []member
	err := n.host.Do(ctx, func(now time.Time, core *Core) {
		for t := range core.coord.Values() {
			for _, node := range t.waiting(saidYes) {
				core.receivers.Add(now, node)
			}
		}
		peers = membersOf(core.receivers.Recent(now))
	})
	if err != nil {
		return
	}
	// A closing transport drops its queue. The response to a later question shows that the messages have left it.
	ctx, cancel = context.WithTimeout(ctx, shutdown.Grace)
	defer cancel()
	n.incarnationProbe.ask(ctx, peers, false)
}
