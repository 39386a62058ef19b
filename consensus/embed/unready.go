package embed

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"
)

// failedReadCounts is how long a failed read of Node.Ready marks the node as not ready, unless a later read succeeds.
const failedReadCounts = time.Minute

// readCheck remembers the last read of Node.Ready. A node that lags, or that is cut off in one direction, knows no other sign of
// its trouble. The zero value is ready to use.
type readCheck struct {
	failedAt atomic.Pointer[time.Time] // nil after a success
	running  atomic.Bool               // a check runs in the background
}

func (r *readCheck) note(err error) {
	if err == nil {
		r.failedAt.Store(nil)
	} else {
		r.failedAt.Store(new(time.Now()))
	}
}

func (r *readCheck) failed() bool {
	at := r.failedAt.Load()
	return at != nil && time.Since(*at) < failedReadCounts
}

// closeIfUnready ends the connection with a 503 or 504 of a node that is not ready. A load balancer moves only new connections to
// the ready nodes, so a client with keep-alive would retry at this node forever.
func (n *Node) closeIfUnready(c *call, err error) {
	status, _ := describe(err)
	if status != http.StatusServiceUnavailable && status != http.StatusGatewayTimeout {
		return
	}
	problem := n.diagnose(c)
	if problem != nil || n.reads.failed() {
		c.w.Header().Set("Connection", "close")
	}
	if problem == nil && c.r.Context().Err() == nil { // a caller that has left is no sign of trouble
		n.checkReads()
	}
}

// checkReads calls Ready in the background, for the next error. Ready may take two election timeouts, and this response is due.
func (n *Node) checkReads() {
	if n.enter() != nil {
		return
	}
	if n.reads.running.Swap(true) {
		n.requests.Done()
		return
	}
	go func() {
		defer n.requests.Done()
		defer n.reads.running.Store(false)
		_ = n.Ready(n.running) // it notes its result
	}()
}

// diagnose returns the reason why the node cannot serve. It looks once for each call, because a look waits while the disk hangs.
func (n *Node) diagnose(c *call) error {
	if !c.diagnosed {
		c.problem, c.diagnosed = n.problem(context.WithoutCancel(c.r.Context())), true
	}
	return c.problem
}
