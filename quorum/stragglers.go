package quorum

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

// Stragglers lets the slower nodes of a call finish after the quorum has responded. Use it for writes, through
// [CallConfig]. Without it the slowest replica misses many writes, and each canceled HTTP/1 request closes its
// connection.
//
// Share one Stragglers among all calls to a group of nodes. It does not retry, so repair the replicas that it reports.
// The request function outlives the call, so it must not use memory that the caller changes afterwards.
//
// The zero value is ready to use. Set the fields before the first call. It is safe for concurrent use, and must not be copied.
type Stragglers struct {
	// Timeout is how long the remaining requests may run after the quorum is reached. Default 10 s.
	Timeout time.Duration
	// MaxPerNode limits the background requests to one node. Further requests to that node are canceled as soon as
	// their call reaches a quorum. Default 1,024.
	MaxPerNode int
	// Report receives each node's error in a call that reaches a quorum, whether the node fails before or after that
	// point. It may be called concurrently, including from the caller's goroutine. It must return quickly, and must not
	// call Close. Default nil: no reports.
	Report func(NodeError)

	mu      sync.Mutex // guards running and closed
	running map[coterie.NodeID]int
	closed  bool
	all     sync.WaitGroup
}

const (
	defaultStragglerTimeout = 10 * time.Second
	defaultMaxPerNode       = 1024
)

var (
	errTooMany = errors.New("quorum: canceled, because the node has Stragglers.MaxPerNode unfinished requests")
	errTooSlow = fmt.Errorf("quorum: canceled after Stragglers.Timeout: %w", context.DeadlineExceeded)
	errClosed  = fmt.Errorf("quorum: Stragglers: %w", coterie.ErrClosed)
)

// Close waits for the remaining requests and their reports, which takes at most about Timeout. Later calls cancel their slower
// nodes at the quorum, and report them with coterie.ErrClosed. A second Close is harmless.
func (s *Stragglers) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.all.Wait()
}

// request is a call of one node that can outlive its caller.
type request struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	detach func() bool // after it, the end of the caller's context no longer cancels the request
	done   chan error  // gets the result
}

func newRequest(caller context.Context) *request {
	r := &request{done: make(chan error, 1)}
	r.ctx, r.cancel = context.WithCancelCause(context.WithoutCancel(caller))
	r.detach = context.AfterFunc(caller, func() { r.cancel(context.Cause(caller)) })
	return r
}

// wait returns the result. A function mostly returns ctx.Err, so wait adds the reason of a cancellation.
func (r *request) wait() error {
	err := <-r.done
	if cause := context.Cause(r.ctx); err != nil && cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w", cause, err)
	}
	return err
}

// adopt lets a request go on in the background. If that is not possible, it cancels the request and returns its result.
func (s *Stragglers) adopt(node coterie.NodeID, r *request) error {
	r.detach()
	if err := s.enter(node); err != nil {
		r.cancel(err)
		return r.wait()
	}
	timer := time.AfterFunc(positiveOr(s.Timeout, defaultStragglerTimeout), func() { r.cancel(errTooSlow) })
	go func() {
		defer s.leave(node)
		err := r.wait()
		timer.Stop()
		r.cancel(nil)
		s.report(node, err)
	}()
	return nil
}

func (s *Stragglers) enter(node coterie.NodeID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return errClosed
	case s.running[node] >= positiveOr(s.MaxPerNode, defaultMaxPerNode):
		return errTooMany
	case s.running == nil:
		s.running = make(map[coterie.NodeID]int)
	}
	s.running[node]++
	s.all.Add(1)
	return nil
}

func (s *Stragglers) leave(node coterie.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[node]--
	if s.running[node] == 0 {
		delete(s.running, node)
	}
	s.all.Done()
}

func (s *Stragglers) report(node coterie.NodeID, err error) {
	if err != nil && s.Report != nil {
		s.Report(NodeError{node, err})
	}
}

func positiveOr[N int | time.Duration](n, otherwise N) N {
	if n > 0 {
		return n
	}
	return otherwise
}
