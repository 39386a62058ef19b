package transporttest_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/transporttest"
	"github.com/stretchr/testify/require"
)

const limit = 1 << 16

type handler = func(from coterie.NodeID, payload []byte)

// node is a right transport whose methods a test may replace.
type node struct {
	t       *testing.T
	below   coterie.Transport
	shared  lock // the same lock in all nodes of a cluster
	send    func(to coterie.NodeID, payload []byte) error
	receive func(handler)
	close   func() error
}

func (n *node) LocalID() coterie.NodeID                      { return n.below.LocalID() }
func (n *node) Send(to coterie.NodeID, payload []byte) error { return n.send(to, payload) }
func (n *node) Receive(handle handler)                       { n.receive(handle) }
func (n *node) Close() error                                 { return n.close() }

// deliverBy puts deliver between the network and the handler.
func (n *node) deliverBy(deliver func(handle handler, from coterie.NodeID, payload []byte)) {
	n.receive = func(handle handler) {
		if handle == nil {
			n.below.Receive(nil)
			return
		}
		n.below.Receive(func(from coterie.NodeID, payload []byte) { deliver(handle, from, payload) })
	}
}

// beforeSend makes each Send call f first.
func (n *node) beforeSend(f func(to coterie.NodeID)) {
	n.send = func(to coterie.NodeID, payload []byte) error {
		f(to)
		return n.below.Send(to, payload)
	}
}

// change alters a node. It is called for each node of a cluster before the test begins.
type change func(n *node)

func (change change) factory(t *testing.T, ids ...coterie.NodeID) *transporttest.Cluster {
	network := transport.NewNetwork(transport.NetworkConfig{MaxPayload: limit})
	c := &transporttest.Cluster{MaxPayload: limit}
	shared := make(lock, 1)
	for _, id := range ids {
		below := network.Join(id)
		n := &node{t: t, below: below, shared: shared, send: below.Send, receive: below.Receive, close: below.Close}
		change(n)
		c.Nodes = append(c.Nodes, n)
	}
	return c
}

// lock is a mutex whose waiters let virtual time pass.
type lock chan struct{}

func (l lock) during(f func()) {
	l <- struct{}{}
	defer func() { <-l }()
	f()
}

func TestRunRejectsBrokenTransports(t *testing.T) {
	for _, c := range []struct {
		name, test, message string
		hangs               bool // the test fails at its deadline, so it runs in virtual time
		change              change
	}{
		{"wrong sender", "Delivers", "said to be from another node", false, wrongSender},
		{"truncates", "Delivers", "a payload of 65535 bytes from a to b does not arrive", true, truncates},
		{"drops empty payloads", "Delivers", "a payload of 0 bytes from a to b does not arrive", true, dropsEmpty},
		{"leaks a goroutine", "Delivers", "goroutines are left after Close", true, leaks},
		{"reuses its buffer", "PayloadsAreKept", "a payload was changed", false, reusesBuffer},
		{"returns no errors", "SendErrors", "Send to an unknown peer", false, returnsNoErrors},
		{"goroutine for each payload", "OneGoroutineForEachPeer", "twice at a time for one peer", false, goroutineForEachPayload},
		{"Send dials", "SendDoesNotDial", "another goroutine must dial", false, dials},
		{"Send waits for a slow dial", "SendDoesNotDial", "another goroutine must dial", false, waitsForDial},
		{"Send blocks on a full queue", "SendToStalledPeer", "Send to a peer that takes nothing did not return", true, blocksWhenFull},
		{"Send fails on a full queue", "SendToStalledPeer", "must drop a payload for a full queue", false, failsWhenFull},
		{"Send takes the handler's lock", "HandlerMaySend", "a handler must be able to call Send", true, sharesLock},
		{"Receive does not wait", "ReceiveWaitsForHandler", "Receive(nil) returned while the handler was running", false, hastyReceive},
		{"Close does not wait", "CloseWaitsForHandler", "Close returned while the handler was running", false, hastyClose},
		{"Close waits with the lock of Send", "CloseWaitsForHandler", "Close during a handler that sends did not return", true, lockedClose},
		{"keeps the old handler", "NoCallAfterReceive", "called after Receive(nil) had returned", false, keepsOldHandler},
		{"calls the handler after Close", "NoCallAfterClose", "called after Close had returned", false, callsAfterClose},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			subtest, suite := c.test, func(t *testing.T) { transporttest.Run(t, c.change.factory) }
			if c.hangs {
				subtest = ""
				suite = func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { transporttest.RunTest(t, c.test, c.change.factory) })
				}
			}
			require.Contains(t, testkit.SuiteFailure(t, subtest, suite), c.message)
		})
	}
}

func wrongSender(n *node) {
	n.deliverBy(func(handle handler, _ coterie.NodeID, payload []byte) { handle("z", payload) })
}

func truncates(n *node) {
	n.deliverBy(func(handle handler, from coterie.NodeID, payload []byte) {
		handle(from, payload[:min(len(payload), 4096)])
	})
}

func dropsEmpty(n *node) {
	n.deliverBy(func(handle handler, from coterie.NodeID, payload []byte) {
		if len(payload) > 0 {
			handle(from, payload)
		}
	})
}

func leaks(n *node) {
	go func() { <-n.t.Context().Done() }()
}

func reusesBuffer(n *node) {
	buf := make([]byte, limit)
	n.deliverBy(func(handle handler, from coterie.NodeID, payload []byte) { handle(from, buf[:copy(buf, payload)]) })
}

func returnsNoErrors(n *node) {
	n.send = func(to coterie.NodeID, payload []byte) error {
		_ = n.below.Send(to, payload)
		return nil
	}
}

func goroutineForEachPayload(n *node) {
	n.deliverBy(func(handle handler, from coterie.NodeID, payload []byte) { go handle(from, payload) })
}

// dials makes a real connection in the first Send to each peer. No later Send blocks.
func dials(n *node) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(n.t, err)
	n.t.Cleanup(func() { _ = listener.Close() })
	var dialed sync.Map
	n.beforeSend(func(to coterie.NodeID) {
		if _, known := dialed.LoadOrStore(to, true); known {
			return
		}
		if conn, err := net.Dial("tcp", listener.Addr().String()); err == nil {
			_ = conn.Close()
		}
	})
}

func waitsForDial(n *node) {
	var dial sync.Once
	n.beforeSend(func(coterie.NodeID) { dial.Do(func() { <-time.After(time.Second) }) })
}

// limitQueue is for a peer that takes nothing. After 4,096 payloads, Send returns the result of full.
func (n *node) limitQueue(full func() error) {
	var queued atomic.Int64
	n.send = func(to coterie.NodeID, payload []byte) error {
		if queued.Add(1) > 4096 {
			return full()
		}
		return n.below.Send(to, payload)
	}
}

func blocksWhenFull(n *node) {
	n.limitQueue(func() error {
		<-n.t.Context().Done()
		return nil
	})
}

func failsWhenFull(n *node) {
	n.limitQueue(func() error { return errors.New("the queue is full") })
}

func sharesLock(n *node) {
	l := make(lock, 1)
	n.beforeSend(func(coterie.NodeID) { l.during(func() {}) })
	n.deliverBy(func(handle handler, from coterie.NodeID, payload []byte) { l.during(func() { handle(from, payload) }) })
}

func hastyReceive(n *node) {
	var current atomic.Pointer[handler]
	n.receive = func(handle handler) { current.Store(&handle) }
	n.below.Receive(func(from coterie.NodeID, payload []byte) {
		if handle := current.Load(); handle != nil && *handle != nil {
			(*handle)(from, payload)
		}
	})
}

func hastyClose(n *node) {
	n.close = func() error {
		go func() { _ = n.below.Close() }()
		return nil
	}
}

func lockedClose(n *node) {
	l := make(lock, 1)
	n.beforeSend(func(coterie.NodeID) { l.during(func() {}) })
	n.close = func() (err error) {
		l.during(func() { err = n.below.Close() })
		return err
	}
}

func keepsOldHandler(n *node) {
	var old handler
	n.receive = func(handle handler) {
		if handle == nil {
			return
		}
		previous := old
		old = handle
		n.below.Receive(func(from coterie.NodeID, payload []byte) {
			if previous != nil {
				previous(from, payload)
			}
			handle(from, payload)
		})
	}
}

// callsAfterClose passes a waiting payload to a handler that is set after Close.
func callsAfterClose(n *node) {
	var closed atomic.Bool
	n.close = func() error {
		closed.Store(true)
		return n.below.Close()
	}
	n.receive = func(handle handler) {
		n.below.Receive(handle)
		if closed.Load() && handle != nil {
			handle("a", nil)
		}
	}
}

func TestTransportOfTheExampleConforms(t *testing.T) { transporttest.Run(t, newLinks) }

// Transports that are unusual, but keep the contract.
func TestRunAcceptsRightTransports(t *testing.T) {
	for name, change := range map[string]change{"loses and repeats": losesAndRepeats, "one dispatcher": oneDispatcher, "hands over": handsOver} {
		t.Run(name, func(t *testing.T) { transporttest.Run(t, change.factory) })
	}
}

func losesAndRepeats(n *node) {
	n.deliverBy(func(handle handler, from coterie.NodeID, payload []byte) {
		for range []int{0, 1, 1, 1, 1, 1, 1, 1, 1, 2}[rand.IntN(10)] {
			handle(from, bytes.Clone(payload))
		}
	})
}

// oneDispatcher calls one handler at a time in the whole cluster, so a held handler stops all nodes.
func oneDispatcher(n *node) {
	n.deliverBy(func(handle handler, from coterie.NodeID, payload []byte) {
		n.shared.during(func() { handle(from, payload) })
	})
}

// handsOver makes Send wait for a goroutine that never blocks.
func handsOver(n *node) {
	n.send = func(to coterie.NodeID, payload []byte) error {
		result := make(chan error)
		go func() { result <- n.below.Send(to, payload) }()
		return <-result
	}
}
