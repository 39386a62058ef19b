// Package transporttest tests that a coterie.Transport keeps its contract.
//
// Use it for a transport of your own, as this library does for its transports: call [Run] from a test of the
// transport's package.
//
// Run checks these rules:
//
//   - Payloads arrive whole and unchanged, with the right sender.
//   - Send returns the documented errors.
//   - Send does not block: not to dial, not for a closed peer, and not for a peer that takes nothing.
//   - One goroutine at a time calls the handler for each peer. The handler may send and may keep the payload.
//   - No call of a handler outlives Receive(nil) or Close. The handler may send while they wait for it.
//   - Every method is safe for concurrent use.
//   - No goroutine is left after Close.
//
// Run requires neither order nor arrival: it sends lost payloads again.
//
// Run cannot see these mistakes:
//
//   - A Close or Receive(nil) that waits for the handler, but gives up after more than 100 ms.
//   - A Send that blocks only behind a queue of more than 20,000 payloads or 16 MiB, or a queue without a limit.
//   - A Send that dials while another goroutine of the process is always busy or in a system call.
//   - Mistakes that need a bad network, such as a peer that vanishes and leaves its connections open.
//   - A peer that can claim another node's id.
//   - Data races, unless the test runs with -race.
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

// test is one test of the suite. It gets the nodes a, b and c.
type test struct {
	name string
	body func(t *testing.T, c *Cluster)
}

var tests = []test{
	{"Delivers", testDelivers},
	{"ToItself", testToItself},
	{"SendDoesNotDial", testSendDoesNotDial},
	{"SendToStalledPeer", testSendToStalledPeer},
	{"ReceiveWaitsForHandler", testReceiveWaitsForHandler},
	{"CloseWaitsForHandler", testCloseWaitsForHandler},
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
}

// Run runs every test on clusters of its own. It looks at all goroutines of the process, and sets GOMAXPROCS to 1 during
// one short test. Do not run it in parallel with other tests.
func Run(t *testing.T, factory Factory) {
	t.Helper()
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) { test.run(t, factory) })
	}
}

func (test test) run(t *testing.T, factory Factory) {
	before := runtime.NumGoroutine()
	c := factory(t, "a", "b", "c")
	require.Len(t, c.Nodes, 3, "the factory made another number of nodes than it was asked for")
	func() {
		defer c.closeAll(t)
		test.body(t, c)
	}()
	requireNoMoreGoroutines(t, before)
}

func (c *Cluster) closeAll(t *testing.T) {
	t.Helper()
	for i, node := range c.Nodes {
		var err error
		within(t, "Close", func() { err = node.Close() }) // a hang here would hide the test's own failure
		require.NoError(t, err, "close node %d", i)
	}
	if c.Close != nil {
		c.Close()
	}
}

// requireNoMoreGoroutines waits for goroutines that are about to end, and fails if there are more than before.
func requireNoMoreGoroutines(t *testing.T, before int) {
	t.Helper()
	eventually(t, func() bool { return runtime.NumGoroutine() <= before }, func() string {
		return fmt.Sprintf("goroutines are left after Close: %d, and %d before:\n%s", runtime.NumGoroutine(), before, stacks())
	})
}

// stacks returns the stacks of all goroutines at one moment.
func stacks() []byte {
	for size := 64 << 10; ; size *= 4 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return buf[:n]
		}
	}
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
		t.Fatalf("%s did not return:\n%s", what, stacks())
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
		require.True(t, time.Now().Before(end), "a payload of %d bytes from %s to %s does not arrive", len(payload), from.LocalID(), to)
	}
}

// note makes a channel receivable, once.
func note(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
