package tcp

import (
	"encoding/binary"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// ending is a sender a and a receiver b on a slow link. The certificate of one of them ends in two minutes.
type ending struct {
	a, b     *Transport
	ca       *transport.ThrowawayCA // a newer authority, which both nodes trust
	identity *transport.Identity    // the identity that ends
	log      journal
	sent     uint64
	received atomic.Uint64 // the payloads that have arrived in order, without a gap
	closed   atomic.Int64  // the events PeerClosed at b
}

func newEnding(t *testing.T, ends coterie.NodeID) *ending {
	t.Cleanup(func() { time.Sleep(time.Hour) }) // until the link has seen that both ends are closed
	e := &ending{}
	old := mustCA(t)
	cert, key, _, err := old.PEM(ends)
	require.NoError(t, err)
	time.Sleep(lifetime - 2*time.Minute)
	e.ca = mustCA(t)
	roots := append(old.RootsPEM(), e.ca.RootsPEM()...)
	identity := func(id coterie.NodeID) *transport.Identity {
		cert, key := cert, key
		if id != ends {
			cert, key, _, err = e.ca.PEM(id)
			require.NoError(t, err)
		}
		identity, err := transport.ParseIdentity(cert, key, roots)
		require.NoError(t, err)
		if id == ends {
			e.identity = identity
		}
		return identity
	}
	p := new(pipes)
	e.a = mustStart(t, Config{ID: "a", Peers: peers("b"), TLS: identity("a"), Log: e.log.logger(), Listener: p.listen("a:1"), Dial: p.slowly(20_000)})
	e.b = mustStart(t, Config{ID: "b", Peers: peers("a"), TLS: identity("b"), Log: e.log.logger(), Listener: p.listen("b:1")})
	e.b.Receive(func(_ coterie.NodeID, payload []byte) {
		number := binary.BigEndian.Uint64(payload)
		e.received.CompareAndSwap(number, number+1)
	})
	e.b.WatchPeers(func(coterie.NodeID, transport.PeerEvent) { e.closed.Add(1) })
	return e
}

// send offers a little more than the link carries, so that seconds of data are in flight.
func (e *ending) send(t *testing.T, seconds int) {
	for range seconds {
		require.NoError(t, e.a.Send("b", binary.BigEndian.AppendUint64(nil, e.sent)))
		require.NoError(t, e.a.Send("b", append(binary.BigEndian.AppendUint64(nil, e.sent+1), make([]byte, 21_000)...)))
		e.sent += 2
		time.Sleep(time.Second)
	}
}

func TestRenewalLosesNothing(t *testing.T) {
	for _, renewed := range []coterie.NodeID{"a", "b"} {
		t.Run(string(renewed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newEnding(t, renewed)
				e.send(t, 60)
				require.NoError(t, e.identity.Renew(mustIdentity(t, e.ca, renewed)))
				e.send(t, 90)
				time.Sleep(time.Minute)
				require.Equal(t, e.sent, e.received.Load())
				require.EqualValues(t, 2, e.a.Metrics().Dials)
				require.Zero(t, e.a.Metrics().Broken)
				require.Zero(t, e.closed.Load(), "Raft would take it for a crash")
				require.NotContains(t, e.log.String(), "WARN msg=\"tcp:")
			})
		})
	}
}

// Payloads wait while their connection is replaced. A leader must not fall silent for all its followers at once.
func TestConnectionsAreReplacedOneByOneBeforeTheEnd(t *testing.T) {
	for _, left := range []time.Duration{time.Hour, 4 * time.Minute} {
		testReplacements(t, left)
	}
}

// testReplacements renews a certificate that has some time left.
func testReplacements(t *testing.T, left time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		const followers = 20
		var p pipes
		ca := mustCA(t)
		cert, key, roots, err := ca.PEM("leader")
		require.NoError(t, err)
		time.Sleep(lifetime - left)
		newer := mustCA(t)
		start := func(id coterie.NodeID, cert, key []byte) (*Transport, *transport.Identity) {
			identity, err := transport.ParseIdentity(cert, key, append(newer.RootsPEM(), roots...))
			require.NoError(t, err)
			return mustStart(t, Config{ID: id, TLS: identity, AcceptUnknown: true, Listener: p.listen(string(id) + ":1"), Dial: p.dial}), identity
		}
		leader, identity := start("leader", cert, key)
		for i := range followers {
			id := coterie.NodeID(fmt.Sprint("n", i))
			cert, key, _, err := newer.PEM(id)
			require.NoError(t, err)
			start(id, cert, key)
			require.NoError(t, leader.SetPeer(id, string(id)+":1"))
			require.NoError(t, leader.Send(id, nil))
		}
		synctest.Wait()
		end := identity.Expires()
		require.NoError(t, identity.Renew(mustIdentity(t, newer, "leader")))
		time.Sleep(time.Until(end) - 15*time.Minute)
		require.EqualValues(t, followers, leader.Metrics().Dials)
		for time.Until(end) > time.Minute {
			before := leader.Metrics().Dials
			time.Sleep(5 * time.Second)
			require.Less(t, leader.Metrics().Dials-before, uint64(followers*2/3))
		}
		require.EqualValues(t, 2*followers, leader.Metrics().Dials)
		require.Zero(t, leader.Metrics().Broken)
	})
}

func TestPayloadsWaitForALateRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEnding(t, "a")
		e.send(t, 1)
		time.Sleep(time.Until(e.identity.Expires()) + 1)
		require.EqualValues(t, 1, e.a.Metrics().Dials)
		e.send(t, 70)
		require.Less(t, e.a.Metrics().Dials, uint64(150), "the dials have pauses")
		require.Contains(t, e.log.String(), "renew the certificate")
		require.NoError(t, e.identity.Renew(mustIdentity(t, e.ca, "a")))
		time.Sleep(2 * time.Minute)
		require.Equal(t, e.sent, e.received.Load())
	})
}

func TestRejectedRenewalKeepsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEnding(t, "a")
		e.send(t, 1)
		require.NoError(t, e.identity.Renew(mustIdentity(t, mustCA(t), "a")))
		e.send(t, 80)
		time.Sleep(30 * time.Second)
		require.Equal(t, e.sent, e.received.Load())
		require.LessOrEqual(t, e.a.Metrics().Dials, uint64(3))
		require.Equal(t, 1, strings.Count(e.log.String(), "cannot connect with the renewed certificate"))
	})
}
