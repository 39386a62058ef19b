// Package tunneltest has the tests that httptunnel and grpctunnel both pass, on real servers and sockets.
//
// The package must keep its path. The tests of the module grpctunnel import it, so a user's "go mod tidy" fails without it.
package tunneltest

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/tcp"
)

// Dial is the type of tcp.Config.Dial.
type Dial = func(ctx context.Context, address string) (net.Conn, error)

// Kind is a tunnel with a server of its kind.
type Kind struct {
	// Serve runs a server on a socket until the test ends, and returns the tunnel's listener. The peers dial the address.
	// The function drain begins a graceful stop, and its result waits for the end of the server.
	Serve func(tb testing.TB, socket net.Listener, address string, authorize func(token string) error) (peers net.Listener, drain func() (wait func()))
	// Dialer returns a Dial that presents a token.
	Dialer func(tb testing.TB, token string) Dial
}

// Secret is the token that a [Member] admits and presents.
const Secret = "the secret of the cluster"

// timeout bounds steps that should take milliseconds, on a busy machine.
const timeout = 30 * time.Second

// Run runs the tests, apart from those with nginx.
func Run(t *testing.T, kind Kind) {
	for _, test := range []struct {
		name string
		body func(Kind, *testing.T)
	}{
		{"Conforms", Kind.testConforms},
		{"BytesArriveInOrder", Kind.testBytesArriveInOrder},
		{"RejectedCallerLeavesNothing", Kind.testRejectedCallerLeavesNothing},
		{"AdmittedCallerPosesAsAnyNode", Kind.testAdmittedCallerPosesAsAnyNode},
		{"InnerTLSProvesIDs", Kind.testInnerTLSProvesIDs},
		{"WithdrawnTokenLeavesTunnelOpen", Kind.testWithdrawnTokenLeavesTunnelOpen},
		{"NodeBeyondTheLoopbackNeedsNoSetting", Kind.testNodeBeyondTheLoopbackNeedsNoSetting},
		{"CallerWaitsForAccept", Kind.testCallerWaitsForAccept},
		{"DialEndsWithItsContext", Kind.testDialEndsWithItsContext},
		{"CloseEndsBothReads", Kind.testCloseEndsBothReads},
		{"DeadlinesEndBlockedCalls", Kind.testDeadlinesEndBlockedCalls},
		{"AddressOfAnotherNodeIsNamed", Kind.testAddressOfAnotherNodeIsNamed},
		{"ClosedPeerIsReported", Kind.testClosedPeerIsReported},
		{"GracefulStopFailsNoWrite", Kind.testGracefulStopFailsNoWrite},
		{"SwimRunsOnAMux", Kind.testSwimRunsOnAMux},
	} {
		t.Run(test.name, func(t *testing.T) { test.body(kind, t) })
	}
}

// Socket listens on a free port of the loopback until the test ends.
func Socket(tb testing.TB) net.Listener {
	tb.Helper()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = socket.Close() })
	return socket
}

// serve starts a server at a free port.
func (k Kind) serve(tb testing.TB, authorize func(string) error) net.Listener {
	tb.Helper()
	socket := Socket(tb)
	peers, _ := k.Serve(tb, socket, socket.Addr().String(), authorize)
	tb.Cleanup(func() { _ = peers.Close() })
	return peers
}

func checkSecret(token string) error {
	if token != Secret {
		return errors.New("the token is not " + Secret)
	}
	return nil
}

// Member is a server with a link.
type Member struct {
	*tcp.Transport
	drain func() (wait func())
	log   journal
}

// Start starts a member at a free port, until the test ends. It sets the Listener, Dial, Log and AcceptUnknown of the Config.
func (k Kind) Start(tb testing.TB, cfg tcp.Config) *Member {
	tb.Helper()
	socket := Socket(tb)
	return k.startAt(tb, cfg, socket, socket.Addr().String())
}

func (k Kind) startAt(tb testing.TB, cfg tcp.Config, socket net.Listener, address string) *Member {
	tb.Helper()
	m := new(Member)
	cfg.Listener, m.drain = k.Serve(tb, socket, address, checkSecret)
	cfg.Dial = k.Dialer(tb, Secret)
	cfg.Log = slog.New(slog.NewTextHandler(&m.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	cfg.AcceptUnknown = true
	var err error
	m.Transport, err = tcp.Start(cfg)
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = m.Close() })
	return m
}

// Pair starts the members a and b, of which a knows b.
func (k Kind) Pair(tb testing.TB) (a, b *Member) {
	tb.Helper()
	b = k.Start(tb, tcp.Config{ID: "b"})
	return k.Start(tb, tcp.Config{ID: "a", Peers: b.asPeers()}), b
}

func (m *Member) asPeers() map[coterie.NodeID]string {
	return map[coterie.NodeID]string{m.LocalID(): m.Addr().String()}
}

// Deliver sends a payload, waits until it has arrived, and returns the sender that the receiver has seen.
func (m *Member) Deliver(tb testing.TB, to *Member, payload []byte) coterie.NodeID {
	tb.Helper()
	senders := make(chan coterie.NodeID, 1)
	to.Receive(func(from coterie.NodeID, got []byte) {
		if bytes.Equal(got, payload) {
			senders <- from
		}
	})
	require.NoError(tb, m.Send(to.LocalID(), payload))
	return await(tb, senders)
}

// AwaitLog waits until the log of the link has a text.
func (m *Member) AwaitLog(tb testing.TB, text string) {
	tb.Helper()
	require.Eventually(tb, func() bool { return strings.Contains(m.log.String(), text) }, timeout, time.Millisecond,
		"the log lacks %q:\n%s", text, &m.log)
}

func await[T any](tb testing.TB, events <-chan T) T {
	tb.Helper()
	select {
	case event := <-events:
		return event
	case <-time.After(timeout):
		require.FailNow(tb, "the event has not happened")
		panic("unreachable")
	}
}

// journal is a log that a test may read at any time.
type journal struct {
	mu   sync.Mutex
	text strings.Builder
}

func (j *journal) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(b)
}

func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.String()
}

// Benchmark measures a round trip of a small payload, and a stream of large payloads.
func Benchmark(b *testing.B, kind Kind) {
	b.Run("size=64/window=1", func(b *testing.B) { kind.benchmark(b, 64, 1) })
	b.Run("size=65536/window=64", func(b *testing.B) { kind.benchmark(b, 64<<10, 64) })
}

// benchmark keeps a window of payloads in flight. One operation is a payload and its acknowledgement.
func (k Kind) benchmark(b *testing.B, size, window int) {
	b.Helper()
	sender, receiver := k.Pair(b)
	require.NoError(b, receiver.SetPeer("a", sender.Addr().String()))
	payload, inFlight := make([]byte, size), make(chan struct{}, window)
	receiver.Receive(func(from coterie.NodeID, _ []byte) { _ = receiver.Send(from, nil) })
	sender.Receive(func(coterie.NodeID, []byte) { <-inFlight })
	b.SetBytes(int64(size))
	for b.Loop() {
		inFlight <- struct{}{}
		require.NoError(b, sender.Send("b", payload))
	}
}
