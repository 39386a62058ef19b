package quorum

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/errkind"
)

// CallConfig configures CallWith. The zero value asks all nodes at once.
type CallConfig struct {
	// Hedge enables hedged requests. The call first asks only as many nodes as a quorum needs, in the given
	// order. It asks one more node each time this interval passes without a quorum. If a node fails, it asks
	// the next node at once. This trades latency for fewer requests. Default 0, which asks all nodes at once.
	Hedge time.Duration
	// Stragglers lets in-flight requests continue after a quorum has responded, even if the call's context is
	// then canceled. Each request's context has the values of the call's context, but no deadline;
	// context.Cause says why it was canceled. Nodes that Hedge has not asked yet are skipped. Default nil,
	// which cancels the in-flight requests.
	Stragglers *Stragglers
}

// Result is the response of one node.
type Result[T any] struct {
	Value T
	Err   error // the node's error, if any; Value is still the value that fn returned
}

// Responses is a lazy call to many nodes. The call runs once, when All, Wait or a function such as Newest reads the
// responses. It is not safe for concurrent use.
type Responses[T any] struct {
	call *call[T]
}

// Call asks nodes concurrently until the nodes that responded without error form a quorum. The function fn asks one
// node, by a remote call or in any other way. The call ends when there is a quorum, when a quorum has become
// impossible, or when ctx is done. Then it cancels the context of the calls in progress and waits for them, so that no
// goroutine outlives the call. Therefore fn must return soon after its ctx is done.
//
// If nodes is nil, it asks all nodes of the System, in their order. A node that is named twice is asked once. If a
// node is not part of the System, or if the nodes cannot form a quorum, Err returns an error, and no node is asked.
//
// A canceled call may or may not have taken effect on its node. For a write that should reach all nodes, use [CallWith]
// and [Stragglers].
//
// Call itself sends no request: [Responses.Wait] and [Responses.All] do.
func Call[T any](ctx context.Context, sys System, nodes []coterie.NodeID, fn func(context.Context, coterie.NodeID) (T, error)) Responses[T] {
	return CallWith(ctx, CallConfig{}, sys, nodes, fn)
}

// CallWith is Call with a configuration.
func CallWith[T any](ctx context.Context, cfg CallConfig, sys System, nodes []coterie.NodeID, fn func(context.Context, coterie.NodeID) (T, error)) Responses[T] {
	return Responses[T]{&call[T]{ctx: ctx, cfg: cfg, sys: sys.impl(), nodes: nodes, fn: fn}}
}

// All makes the call and yields the responses as they arrive, including failures, until a quorum has responded. The
// last response completes the quorum, or shows that a quorum is impossible. Leaving the loop ends the call. Err then
// returns the result of the call.
func (r Responses[T]) All() iter.Seq2[coterie.NodeID, Result[T]] {
	return func(yield func(coterie.NodeID, Result[T]) bool) {
		if r.call == nil {
			return
		}
		tally := NewTally(System{r.call.sys}, 0)
		tally.no = r.call.sys.all() &^ r.call.named()
		left := false
		r.call.run(func(id coterie.NodeID, res Result[T]) bool {
			outcome := tally.Add(id, res.Err == nil)
			left = !yield(id, res)
			return !left && outcome == Pending
		})
		if !left && r.call.err == nil && tally.Outcome() != Won {
			r.call.err = r.call.noQuorum()
		}
	}
}

// Wait makes the call and returns the values of the nodes that formed the quorum. It returns the same
// error as Err.
func (r Responses[T]) Wait() (map[coterie.NodeID]T, error) {
	values := make(map[coterie.NodeID]T)
	for id, res := range r.All() {
		if res.Err == nil {
			values[id] = res.Value
		}
	}
	return values, r.Err()
}

// Err returns nil if a quorum responded, or if the loop over All was left early. Otherwise it returns a *NoQuorumError,
// which wraps coterie.ErrNoQuorum, or an error for an invalid argument. Err does not make the call: before All or Wait
// it returns an error.
func (r Responses[T]) Err() error {
	if r.call == nil {
		return errNoCall
	}
	if !r.call.made {
		return errNotMade
	}
	return r.call.err
}

// NodeError is the failure of one node.
type NodeError struct {
	Node coterie.NodeID
	Err  error
}

// Error names the node.
func (e NodeError) Error() string { return string(e.Node) + ": " + e.Err.Error() }

// Unwrap returns the failure.
func (e NodeError) Unwrap() error { return e.Err }

// NoQuorumError is returned when too few nodes responded. It wraps coterie.ErrNoQuorum and the errors of the nodes. If
// the context canceled the call, it also wraps the context's error. It leaves out the requests that the call itself has
// canceled.
//
// If a node has responded, or a request has an unknown outcome, errors.Is finds no error that says "nothing was done", such as
// one node's coterie.ErrOverloaded. Failed still has that error.
type NoQuorumError struct {
	Answered []coterie.NodeID // nodes that responded without error, sorted
	Failed   []NodeError      // nodes that failed, in the order of their failures
	Cause    error            // why the context is done; nil if it is not
}

// Error names the nodes that responded and the errors of the others.
func (e *NoQuorumError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v: responses from {%s}", coterie.ErrNoQuorum, list(e.Answered))
	for _, f := range e.Failed {
		fmt.Fprintf(&b, "; %v", f)
	}
	if e.Cause != nil {
		fmt.Fprintf(&b, "; %v", e.Cause)
	}
	return b.String()
}

// Unwrap returns coterie.ErrNoQuorum and all other errors.
func (e *NoQuorumError) Unwrap() []error {
	errs := []error{coterie.ErrNoQuorum}
	mayBeDone := len(e.Answered) > 0 || slices.ContainsFunc(e.Failed, func(f NodeError) bool {
		return errors.Is(f.Err, coterie.ErrUnknownOutcome)
	})
	for _, f := range e.Failed {
		if mayBeDone {
			errs = append(errs, errkind.HideRejection(f))
		} else {
			errs = append(errs, f)
		}
	}
	if e.Cause != nil {
		errs = append(errs, e.Cause)
	}
	return errs
}

var (
	errNoCall    = errors.New("quorum: zero Responses")
	errNotMade   = errors.New("quorum: no node was asked yet; call Wait or All before Err")
	errCallTwice = errors.New("quorum: Responses can be read only once")
	errExited    = errors.New("quorum: the function called runtime.Goexit")
)

// call is one fan-out. The caller's goroutine owns all fields except fn.
type call[T any] struct {
	ctx   context.Context
	cfg   CallConfig
	sys   *system
	nodes []coterie.NodeID
	fn    func(context.Context, coterie.NodeID) (T, error)

	made     bool
	err      error
	asked    []coterie.NodeID // the nodes to ask, in order
	begun    int              // how many of asked have been
	under    Set              // nodes that were asked and have not responded
	held     Set              // nodes that responded without error, or need not be asked
	failed   []NodeError
	requests []*request  // with Stragglers: by the index in asked
	enough   func() bool // with hedging: whether those asked so far may suffice; nil is the default
}

type arrival[T any] struct {
	node int // index in asked
	res  Result[T]
}

// named returns the nodes of the System that the caller has named.
func (c *call[T]) named() Set {
	if c.nodes == nil {
		return c.sys.all()
	}
	return System{c.sys}.Set(c.nodes...)
}

// run asks the nodes and passes their responses to each, until each returns false or all nodes have responded. Then it
// waits for the calls in progress. When the context is done, it asks no more nodes, but the responses of the calls in
// progress still count.
func (c *call[T]) run(each func(coterie.NodeID, Result[T]) bool) {
	c.err = c.prepare()
	if c.err != nil {
		return
	}
	ctx, cancel := context.WithCancel(c.ctx)
	results := make(chan arrival[T], len(c.asked))
	start := func() {
		i := c.begun
		c.begun++
		c.under = c.under.With(c.sys.index(c.asked[i]))
		if c.cfg.Stragglers == nil {
			go c.ask(ctx, i, results, nil)
			return
		}
		r := newRequest(ctx)
		c.requests = append(c.requests, r)
		go c.ask(r.ctx, i, results, r.done)
	}
	arrived := 0
	defer func() {
		if c.cfg.Stragglers != nil && c.sys.root.opens(c.held) {
			defer cancel()
			c.handOver()
			return
		}
		c.abandon(cancel, results, c.begun-arrived)
	}()
	hedge, stop := c.hedge()
	defer stop()
	c.fill(start)
	ended := c.ctx.Done()
	for arrived < c.begun {
		select {
		case a := <-results:
			arrived++
			c.note(a)
			if !each(c.asked[a.node], a.res) {
				return
			}
			if c.ctx.Err() == nil {
				c.fill(start)
			}
		case <-hedge:
			if c.begun < len(c.asked) {
				start()
			}
		case <-ended:
			ended, hedge = nil, nil
		}
	}
}

// abandon cancels the remaining requests, and waits for them. That cancellation is not a failure of their nodes: the caller
// would take the lost quorum for the end of its own context.
func (c *call[T]) abandon(cancel context.CancelFunc, results <-chan arrival[T], remaining int) {
	byCaller := c.ctx.Err() != nil
	cancel()
	for range remaining {
		a := <-results
		if byCaller || !errors.Is(a.res.Err, context.Canceled) {
			c.note(a)
		}
	}
}

// ask calls one node. The channel done may be nil.
func (c *call[T]) ask(ctx context.Context, i int, results chan<- arrival[T], done chan<- error) {
	a := arrival[T]{node: i, res: Result[T]{Err: errExited}}
	defer func() { // also when fn calls runtime.Goexit
		results <- a
		if done != nil {
			done <- a.res.Err
		}
	}()
	a.res.Value, a.res.Err = c.fn(ctx, c.asked[i])
}

// handOver gives the requests in progress, and the failures so far, to the Stragglers. The reports come last, so that a panic of
// Stragglers.Report leaves no request behind.
func (c *call[T]) handOver() {
	var canceled []NodeError
	for i, r := range c.requests {
		if id := c.asked[i]; c.under.Has(c.sys.index(id)) {
			if err := c.cfg.Stragglers.adopt(id, r); err != nil {
				canceled = append(canceled, NodeError{id, err})
			}
		} else {
			r.detach() // saves the goroutine that would cancel it
			r.cancel(nil)
		}
	}
	catch.Each(slices.Concat(canceled, c.failed), func(f NodeError) { c.cfg.Stragglers.report(f.Node, f.Err) })
}

// fill starts as many calls as a quorum needs if no more nodes fail. Without hedging it starts all calls.
func (c *call[T]) fill(start func()) {
	for c.begun < len(c.asked) {
		if c.cfg.Hedge > 0 && (c.enough != nil && c.enough() || c.enough == nil && c.sys.root.opens(c.held|c.under)) {
			return
		}
		start()
	}
}

// hedge returns a channel that ticks whenever one more node is to be asked.
func (c *call[T]) hedge() (ticks <-chan time.Time, stop func()) {
	if c.cfg.Hedge <= 0 {
		return nil, func() {}
	}
	t := time.NewTicker(c.cfg.Hedge)
	return t.C, t.Stop
}

// note records a response.
func (c *call[T]) note(a arrival[T]) {
	id := c.asked[a.node]
	i := c.sys.index(id)
	c.under = c.under.Without(i)
	if a.res.Err == nil {
		c.held = c.held.With(i)
		return
	}
	// With Stragglers a request has no deadline, so the caller's timeout reaches it as a cancellation.
	if errors.Is(a.res.Err, context.Canceled) && errors.Is(c.ctx.Err(), context.DeadlineExceeded) {
		a.res.Err = context.DeadlineExceeded
	}
	c.failed = append(c.failed, NodeError{id, a.res.Err})
}

// prepare checks the arguments and the context.
func (c *call[T]) prepare() error {
	if c.made {
		return errCallTwice
	}
	c.made = true
	if c.sys.err != nil {
		return c.sys.err
	}
	if c.fn == nil {
		return errors.New("quorum: Call with a nil function")
	}
	nodes := c.nodes
	if nodes == nil {
		nodes = c.sys.ids
	}
	named := c.held
	c.asked = make([]coterie.NodeID, 0, len(nodes))
	for _, id := range nodes {
		i := c.sys.index(id)
		if i < 0 {
			return fmt.Errorf("quorum: node %q is not in the quorum system", id)
		}
		if !named.Has(i) {
			named = named.With(i)
			c.asked = append(c.asked, id)
		}
	}
	if !c.sys.root.opens(named) {
		return fmt.Errorf("quorum: the nodes passed to Call do not form a quorum: %w", c.noQuorum())
	}
	if c.ctx.Err() != nil {
		return c.noQuorum()
	}
	return nil
}

// noQuorum returns the error of a call without a quorum.
func (c *call[T]) noQuorum() error {
	return &NoQuorumError{
		Answered: System{c.sys}.IDs(c.held),
		Failed:   slices.Clone(c.failed),
		Cause:    context.Cause(c.ctx),
	}
}
