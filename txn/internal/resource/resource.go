// Package resource calls a txn.Participant in the background, for the node of a commit protocol.
package resource

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/seam"
	"github.com/coterie-go/coterie/txn"
)

// Method is a method of txn.Participant.
type Method byte

// The methods.
const (
	Prepare Method = iota
	Commit
	Abort
)

// String returns the name of the method.
func (m Method) String() string { return enum.Name(m, "Prepare", "Commit", "Abort") }

// Call is a call that a core asked for, and then its result.
type Call struct {
	ID     txn.ID
	Method Method
	Vote   txn.Vote        // the result of Prepare
	Reason string          // the reason for a No
	Time   clock.Timestamp // proposed by Prepare, or decided for Commit

	asked time.Time // the time of Add
	group *group    // set for Commit and Abort
}

// Config configures a Caller.
type Config struct {
	Protocol string // begins the text of errors
	Node     coterie.NodeID
	Resource txn.Participant // nil votes No
	Log      *slog.Logger    // default slog.Default from Warn up
	Notify   func()          // called when Results is no longer empty

	PrepareTimeout time.Duration // a Prepare is not overdue before this time
}

// Caller makes the calls. It is safe for concurrent use.
type Caller struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc

	timestamper txn.Timestamper // the resource, or a value that it wraps; may be nil

	preparing      context.Context // the context of Prepare, below ctx
	cancelPrepares context.CancelFunc

	calls   calls
	order   order
	results results
	retries atomic.Uint64

	notices notice.Limiter
	overdue *notice.Overdue[txn.ID]
}

// CheckWrapper rejects a participant that hides the methods of a txn.Recoverer or a txn.Timestamper by accident.
// Without the first, a transaction stays prepared after a crash. Without the second, a reader can see half of a transaction.
func CheckWrapper(p txn.Participant) error {
	return seam.CheckVisible(p, seam.Method[txn.Recoverer]("Prepared"), seam.Method[txn.Timestamper]("ProposeTime or SetCommitTime"))
}

// New returns a Caller. End it by Cancel and Wait.
func New(cfg Config) *Caller {
	cfg.Log = notice.Log(cfg.Log)
	c := &Caller{cfg: cfg}
	c.timestamper, _ = coterie.As[txn.Timestamper](cfg.Resource)
	node := cfg.Node
	c.overdue = notice.NewOverdue(cfg.Log, notice.Grace, cfg.Protocol+": a call of the resource has not returned",
		func(id txn.ID) []any { return []any{"node", node, "id", id} })
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.preparing, c.cancelPrepares = context.WithCancel(c.ctx)
	c.calls.serve = c.serve
	c.order.start = c.calls.add
	return c
}

// Add starts a call. Commit and Abort are repeated until they succeed.
func (c *Caller) Add(call Call) {
	call.asked = time.Now()
	if call.Method == Prepare {
		c.order.prepare(call)
	} else {
		c.order.decide(call)
	}
}

// Results returns the finished calls. The slice is valid until the next call of Results.
func (c *Caller) Results() []Call { return c.results.take() }

// Retries counts the calls that failed and were repeated.
func (c *Caller) Retries() uint64 { return c.retries.Load() }

// CancelPrepares cancels the context of each Prepare, so that its Abort can follow.
func (c *Caller) CancelPrepares() { c.cancelPrepares() }

// Cancel ends the context of all calls.
func (c *Caller) Cancel() { c.cancel() }

// Wait waits for all calls. No Add may follow.
func (c *Caller) Wait() { c.calls.wg.Wait() }

func (c *Caller) serve(call Call) {
	if call.Method == Prepare {
		if err := c.guard(Prepare.String(), call.ID, c.cfg.PrepareTimeout, func() error { return c.prepare(&call) }); err != nil {
			call.Vote, call.Reason = txn.No, err.Error()
		}
		c.order.voted(call)
	} else {
		defer c.order.decided(call)
		done := c.cfg.Resource == nil || c.repeat(call.Method.String(), call.ID, func() error { return c.decide(call) })
		if !done {
			return
		}
	}
	first := c.results.add(call)
	if first {
		c.cfg.Notify()
	}
}

func (c *Caller) prepare(call *Call) (err error) {
	if c.cfg.Resource == nil {
		return fmt.Errorf("%s: the node has no resource", c.cfg.Protocol)
	}
	call.Vote, err = c.cfg.Resource.Prepare(c.preparing, call.ID)
	if r := c.timestamper; r != nil && err == nil && call.Vote == txn.Yes {
		call.Time, err = r.ProposeTime(c.preparing, call.ID)
	}
	return err
}

func (c *Caller) decide(call Call) error {
	if call.Method == Abort {
		return c.cfg.Resource.Abort(c.ctx, call.ID)
	}
	if r := c.timestamper; r != nil && !call.Time.IsZero() {
		if err := r.SetCommitTime(c.ctx, call.ID, call.Time); err != nil {
			return err
		}
	}
	return c.cfg.Resource.Commit(c.ctx, call.ID)
}

// guard turns a panic of the resource into an error. A node that stopped would meet the same panic at its next start.
// Only the log gets the stack, because the error of a Prepare travels to the coordinator.
// The log also names a call that hangs, because its transaction keeps its locks meanwhile.
func (c *Caller) guard(method string, id txn.ID, timeout time.Duration, f func() error) error {
	defer c.overdue.Begin(method, id, timeout).End()
	err := catch.Call(f)
	if p, ok := catch.Panicked(err); ok {
		err = fmt.Errorf("%s: the resource panicked: %v", c.cfg.Protocol, p.Value)
		if c.notices.Due(err.Error()) {
			c.cfg.Log.Error(err.Error(), "node", c.cfg.Node, "stack", p.Stack)
		}
	}
	return err
}

// repeat calls f until it succeeds, with pauses that grow to a second. It returns false after Cancel.
func (c *Caller) repeat(method string, id txn.ID, f func() error) bool {
	pauses := backoff.Policy{First: 10 * time.Millisecond, Longest: time.Second}
	for failures := 0; ; failures++ {
		err := c.guard(method, id, 0, f)
		if err == nil {
			return true
		}
		c.retries.Add(1)
		// A lasting failure has a subject of its own, so that an earlier brief failure does not hide it.
		subject := method
		if pauses.Exact(failures) == pauses.Longest {
			subject += " keeps failing"
		}
		if c.ctx.Err() == nil && c.notices.Due(subject) {
			c.cfg.Log.Warn(c.cfg.Protocol+": a call of the resource has failed, and is repeated until it succeeds",
				"node", c.cfg.Node, "method", method, "id", id, "failures", failures+1, "error", err)
		}
		if pauses.Wait(c.ctx, failures) != nil {
			return false
		}
	}
}
