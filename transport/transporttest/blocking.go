package transporttest

import (
	"regexp"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/stretchr/testify/require"
)

// holdHandler gives node b a handler that does not return before release is called. It returns when a call of the handler
// is in progress. After the release, that call sends a payload, as any handler may.
func holdHandler(t *testing.T, c *Cluster) (release func()) {
	t.Helper()
	a, b := c.Nodes[0], c.Nodes[1]
	entered, released := make(chan struct{}), make(chan struct{})
	var first sync.Once
	b.Receive(func(coterie.NodeID, []byte) {
		first.Do(func() {
			close(entered)
			<-released
			_ = b.Send("c", []byte("x")) // b may be closed by now
		})
	})
	release = sync.OnceFunc(func() { close(released) })
	go func() { // not on the test's goroutine, because a synchronous Send is held with the handler
		for {
			_ = a.Send("b", []byte("x")) // testDelivers judges the error
			select {
			case <-entered:
				return
			case <-released:
				return
			case <-time.After(2 * time.Millisecond):
			}
		}
	}()
	select {
	case <-entered:
	case <-time.After(deadline):
		release()
		t.Fatal("a payload from a to b does not arrive")
	}
	return release
}

func testReceiveWaitsForHandler(t *testing.T, c *Cluster) {
	requireWaitsForHandler(t, c, "Receive(nil)", func() { c.Nodes[1].Receive(nil) })
}

func testCloseWaitsForHandler(t *testing.T, c *Cluster) {
	var err error
	requireWaitsForHandler(t, c, "Close", func() { err = c.Nodes[1].Close() })
	require.NoError(t, err)
}

// holdFor is the time that a call gets to return too early. A slow machine can only hide that mistake.
const holdFor = 100 * time.Millisecond

// requireWaitsForHandler calls stop while a call of node b's handler is in progress.
func requireWaitsForHandler(t *testing.T, c *Cluster, name string, stop func()) {
	t.Helper()
	release := holdHandler(t, c)
	defer release()
	started, returned := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(returned)
		close(started)
		stop()
	}()
	<-started
	select {
	case <-returned:
		t.Fatalf("%s returned while the handler was running; it must wait for the handler", name)
	case <-time.After(holdFor):
	}
	release()
	within(t, name+" during a handler that sends", func() { <-returned })
}

// bulk returns a large payload that the cluster accepts.
func bulk(c *Cluster) []byte {
	const size = 32 << 10
	if c.MaxPayload > 0 {
		return random(min(size, c.MaxPayload))
	}
	return random(size)
}

// Send to a closed node returns, however many payloads are sent.
func testSendDoesNotBlock(t *testing.T, c *Cluster) {
	a, b := c.Nodes[0], c.Nodes[1]
	require.NoError(t, b.Close())
	payload := bulk(c)
	within(t, "Send to a closed node", func() {
		for range testsize.N(2000, 20_000) {
			_ = a.Send("b", payload) // it may say that the node is gone, if it knows
		}
	})
	arrived := make(chan struct{}, 1)
	c.Nodes[2].Receive(func(coterie.NodeID, []byte) { note(arrived) })
	sendUntil(t, a, "c", []byte("others are not disturbed"), arrived)
}

// Send to a node that is up but takes nothing returns, also when all queues and socket buffers are full.
func testSendToStalledPeer(t *testing.T, c *Cluster) {
	if c.Synchronous {
		t.Skip("the cluster calls handlers in Send")
	}
	const floodPayloads, floodBytes = 20_000, 16 << 20
	release := holdHandler(t, c)
	defer release()
	payload := bulk(c)
	var err error
	within(t, "Send to a peer that takes nothing", func() {
		for i := 0; i < floodPayloads && err == nil; i++ {
			if i*len(payload) > floodBytes {
				payload = []byte("x")
			}
			err = c.Nodes[0].Send("b", payload)
		}
	})
	require.NoError(t, err, "Send must drop a payload for a full queue, and return nil")
}

// Send does not wait for a connection. A dial on one machine is too fast for any time limit, so the test looks at the
// states of the goroutines.
func testSendDoesNotDial(t *testing.T, c *Cluster) {
	// With one processor, the test's goroutine runs as soon as Send waits, before the runtime polls the network.
	if before := runtime.GOMAXPROCS(1); before > 1 {
		defer runtime.GOMAXPROCS(before)
	}
	for _, from := range c.Nodes {
		for _, to := range c.Nodes {
			if from.LocalID() != to.LocalID() {
				requireSendDoesNotWait(t, from, to.LocalID())
			}
		}
	}
	within(t, "Close", func() { _ = c.Nodes[1].Close() }) // other tests judge the error
	for range 20 {                                        // a sender needs a few writes to notice the broken connection
		requireSendDoesNotWait(t, c.Nodes[0], "b")
	}
}

// requireSendDoesNotWait fails if all goroutines wait during a Send. Only a timer or the network can end such a Send. A right
// Send may wait for a lock or hand its payload over, but then another goroutine can run, however slow the machine is.
func requireSendDoesNotWait(t *testing.T, from coterie.Transport, to coterie.NodeID) {
	t.Helper()
	returned := make(chan struct{}, 1)
	go func() {
		defer note(returned)
		_ = from.Send(to, []byte("x")) // other tests judge the error
	}()
	for end := time.Now().Add(deadline); ; {
		runtime.Gosched()
		if len(returned) > 0 {
			return
		}
		all := stacks()
		if len(returned) == 0 && (othersWait(all) || time.Now().After(end)) {
			t.Fatalf("Send from %s to %s waits for the network or a timer; it must only queue, and another goroutine must dial:\n%s",
				from.LocalID(), to, all)
		}
	}
}

// These match the first line of a goroutine's stack. An unknown state is not taken for waiting, so it fails no transport.
var (
	anyGoroutine     = regexp.MustCompile(`(?m)^goroutine \d+ `)
	waitingGoroutine = regexp.MustCompile(`(?m)^goroutine \d+ [^[\n]*\[(IO wait|sleep|select|chan |sync\.)`)
)

// othersWait reports whether the result of stacks has only one goroutine that does not wait: the caller of stacks.
func othersWait(all []byte) bool {
	return len(anyGoroutine.FindAll(all, -1)) == len(waitingGoroutine.FindAll(all, -1))+1
}
