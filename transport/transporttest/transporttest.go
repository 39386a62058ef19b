// Package transporttest tests that a coterie.Transport keeps its contract.
//
// Use it for a transport of your own, as this library does for its transports: call [Run] from a test of the
// transport's package.
//
// Run checks these rules:
//
//   - Payloads arrive whole and unchanged, with the right sender.
//   - Send does not block, and returns the documented errors.
//   - One goroutine at a time calls the handler for each peer. The handler may send and may keep the payload.
//   - No call of a handler outlives Receive or Close.
//   - Every method is safe for concurrent use.
//   - No goroutine is left after Close.
//
// Run requires neither order nor arrival: it sends lost payloads again.
package transporttest

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/stretchr/testify/require"
)

// Cluster is a few nodes that reach each other, made for one test.
type Cluster struct {
	// Nodes are the transports, in the order of the ids asked for. Run closes them.
	Nodes []coterie.Transport
	// MaxPayload is the largest payload that arrives, in bytes; Send must reject one more. If it is 0, Run does not
	// test the limit.
	MaxPayload int
	// Move, if it is not nil, restarts the closed node at an index at another address, and tells the other nodes. Run
	// puts the result in the place of the old transport.
	Move func(t *testing.T, index int) coterie.Transport
	// Garbage, if it is not nil, sends bytes to the node at an index as if they came from a peer. For a transport over
	// a network it connects and writes them.
	Garbage func(t *testing.T, index int, data []byte)
	// Synchronous says that Send may call the receiver's handler itself. A sender must then hold no lock that a handler
	// takes.
	Synchronous bool
	// Close, if it is not nil, is called after the nodes are closed, and releases the other resources of the cluster.
	Close func()
}

// Factory makes a cluster of nodes that know each other.
type Factory func(t *testing.T, ids ...coterie.NodeID) *Cluster

// deadline bounds operations that should take milliseconds, on a busy machine.
const deadline = 30 * time.Second

// Run runs every test on clusters of its own.
func Run(t *testing.T, factory Factory) {
	t.Helper()
	for _, test := range []struct {
		name string
		run  func(t *testing.T, c *Cluster)
	}{
		{"Delivers", testDelivers},
		{"ToItself", testToItself},
		{"PayloadsAreKept", testPayloadsAreKept},
		{"SendErrors", testSendErrors},
		{"SendDoesNotBlock", testSendDoesNotBlock},
		{"OneGoroutineForEachPeer", testOneGoroutineForEachPeer},
		{"HandlerMaySend", testHandlerMaySend},
		{"SendWhileLocked", testSendWhileLocked},
		{"NoCallAfterReceive", testNoCallAfterReceive},
		{"NoCallAfterClose", testNoCallAfterClose},
		{"CloseWhileInUse", testCloseWhileInUse},
		{"Move", testMove},
		{"Garbage", testGarbage},
	} {
		t.Run(test.name, func(t *testing.T) {
			before := runtime.NumGoroutine()
			c := factory(t, "a", "b", "c")
			require.Len(t, c.Nodes, 3, "the factory made another number of nodes than it was asked for")
			closeAll := func() {
				for i, node := range c.Nodes {
					require.NoError(t, node.Close(), "close node %d", i)
				}
				if c.Close != nil {
					c.Close()
				}
			}
			defer func() {
				if t.Failed() || t.Skipped() {
					closeAll()
				}
			}()
			test.run(t, c)
			closeAll()
			requireNoMoreGoroutines(t, before)
		})
	}
}

// requireNoMoreGoroutines waits for goroutines that are about to end, and fails if there are more than before.
func requireNoMoreGoroutines(t *testing.T, before int) {
	t.Helper()
	eventually(t, func() bool { return runtime.NumGoroutine() <= before }, func() string {
		stacks := make([]byte, 1<<20)
		return fmt.Sprintf("%d goroutines, %d before:\n%s",
			runtime.NumGoroutine(), before, stacks[:runtime.Stack(stacks, true)])
	})
}

// eventually polls until a condition holds.
func eventually(t *testing.T, condition func() bool, failure func() string) {
	t.Helper()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(deadline); !condition(); <-tick.C {
		if time.Now().After(end) {
			t.Fatal(failure())
		}
	}
}

// within fails the test if a call does not return in good time.
func within(t *testing.T, what string, call func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		call()
	}()
	select {
	case <-done:
	case <-time.After(deadline):
		stacks := make([]byte, 1<<20)
		t.Fatalf("%s did not return:\n%s", what, stacks[:runtime.Stack(stacks, true)])
	}
}

// sendUntil repeats a payload, because each copy may be lost, until arrived reports its arrival.
func sendUntil(t *testing.T, from coterie.Transport, to coterie.NodeID, payload []byte, arrived <-chan struct{}) {
	t.Helper()
	again := 2 * time.Millisecond
	for end := time.Now().Add(deadline); ; {
		require.NoError(t, from.Send(to, payload), "%s to %s", from.LocalID(), to)
		select {
		case <-arrived:
			return
		case <-time.After(again):
			again = min(2*again, 200*time.Millisecond)
		}
		require.True(t, time.Now().Before(end), "what %s sends to %s does not arrive", from.LocalID(), to)
	}
}

// note makes a channel receivable, once.
func note(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
