package tcp

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/diagnose"
	"github.com/coterie-go/coterie/transport/internal/frame"
	"github.com/stretchr/testify/require"
)

// lifetime is how long the certificates of a ThrowawayCA are good.
const lifetime = 90 * 24 * time.Hour

// A peer whose certificate expires is disconnected, with what it sent afterwards. Its log has warned before. Once the
// Identity is renewed, the peer is heard again.
func TestExpiredPeerIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		var log journal
		ca := mustCA(t)
		old, other := mustIdentity(t, ca, "a"), mustIdentity(t, ca, "b")
		time.Sleep(lifetime - time.Hour)
		a := p.start(t, Config{ID: "a", Peers: peers("b"), TLS: old, Log: log.logger()})
		defer a.Close()
		b := p.start(t, Config{ID: "b", Peers: peers("a"), TLS: other})
		defer b.Close()
		var got atomic.Int64
		b.Receive(func(coterie.NodeID, []byte) { got.Add(1) })
		require.NoError(t, a.Send("b", nil))
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, got.Load())
		require.Equal(t, 1, strings.Count(log.String(), "certificate ends soon"))

		time.Sleep(time.Hour - time.Minute - 1)
		require.Equal(t, 1, b.Metrics().Connected)
		time.Sleep(2 * time.Nanosecond)
		require.NoError(t, a.Send("b", nil))
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, got.Load(), "a message of a node whose certificate has expired")
		require.Zero(t, b.Metrics().Connected)

		ca = mustCA(t)
		require.NoError(t, old.Renew(mustIdentity(t, ca, "a")))
		require.NoError(t, other.Renew(mustIdentity(t, ca, "b")))
		time.Sleep(time.Minute)
		require.NoError(t, a.Send("b", nil))
		time.Sleep(time.Minute)
		require.Greater(t, got.Load(), int64(1))
	})
}

func TestExpiredCertificateIsRejectedAtTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		identity := mustIdentity(t, mustCA(t), "a")
		time.Sleep(lifetime + 1)
		_, err := Start(Config{ID: "a", Listener: new(pipes).listen("a:1"), TLS: identity})
		require.ErrorContains(t, err, "Config.TLS: transport: Identity.Certificate expired at 2000-03-31T00:00:00Z")
	})
}

// TestRenewCertificates runs the procedure "Renew certificates" of docs/operations.md: first a new certificate of the same
// authority, then a new authority. The nodes go on talking.
func TestRenewCertificates(t *testing.T) {
	dir := t.TempDir()
	file := func(name string, data ...[]byte) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, []byte(strings.Join(toStrings(data), "")), 0o600))
		return path
	}
	issue := func(ca *transport.ThrowawayCA, id coterie.NodeID, roots ...[]byte) *transport.Identity {
		cert, key, _, err := ca.PEM(id)
		require.NoError(t, err)
		identity, err := transport.LoadIdentity(file("cert.pem", cert), file("key.pem", key), file("roots.pem", roots...))
		require.NoError(t, err)
		return identity
	}
	rootOf := func(ca *transport.ThrowawayCA) []byte {
		_, _, root, err := ca.PEM("any")
		require.NoError(t, err)
		return root
	}
	ca, next := mustCA(t), mustCA(t)
	ids := []coterie.NodeID{"a", "b"}
	nodes, identities := make(map[coterie.NodeID]*Transport), make(map[coterie.NodeID]*transport.Identity)
	got := make(chan string, 1000)
	for _, id := range ids {
		identities[id] = issue(ca, id, rootOf(ca))
		nodes[id] = mustStart(t, Config{ID: id, AcceptUnknown: true, TLS: identities[id]})
		nodes[id].Receive(func(from coterie.NodeID, p []byte) { got <- string(from) + string(p) })
	}
	talk := func(step string) {
		for i, id := range ids {
			to := ids[1-i]
			require.NoError(t, nodes[id].SetPeer(to, "")) // the next message needs a handshake
			require.NoError(t, nodes[id].SetPeer(to, nodes[to].Addr().String()))
			require.NoError(t, nodes[id].Send(to, []byte(step)))
			select {
			case message := <-got:
				require.Equal(t, string(id)+step, message)
			case <-time.After(20 * time.Second):
				t.Fatalf("%s: no message from %s", step, id)
			}
		}
	}
	talk("before")
	for _, step := range []struct {
		name   string
		issuer *transport.ThrowawayCA
		roots  [][]byte
	}{
		{"a new certificate", ca, [][]byte{rootOf(ca)}},
		{"trust both authorities", ca, [][]byte{rootOf(ca), rootOf(next)}},
		{"a certificate of the new authority", next, [][]byte{rootOf(ca), rootOf(next)}},
		{"trust the new authority only", next, [][]byte{rootOf(next)}},
	} {
		for _, id := range ids { // one node after the other
			newer := issue(step.issuer, id, step.roots...)
			require.NoError(t, identities[id].Renew(newer))
			talk(step.name)
			conn, err := tls.Dial("tcp", nodes[id].Addr().String(), newer.ClientTLS(id))
			if step.issuer == ca {
				require.NoError(t, err)
				require.Equal(t, newer.Certificate.Certificate, rawCertificates(conn), "the certificate that the node shows")
				require.NoError(t, conn.Close())
			}
		}
	}
	require.ErrorIs(t, identities["a"].Renew(issue(next, "b", rootOf(next))), transport.ErrIdentity)
	talk("after a rejected renewal")
}

func toStrings(all [][]byte) (out []string) {
	for _, b := range all {
		out = append(out, string(b))
	}
	return out
}

func rawCertificates(conn *tls.Conn) (raw [][]byte) {
	for _, cert := range conn.ConnectionState().PeerCertificates {
		raw = append(raw, cert.Raw)
	}
	return raw
}

// The log of the node that dials names the mistake.
func TestMistakesAreNamed(t *testing.T) {
	ca := mustCA(t)
	secure, plain := mustIdentity(t, ca, "a"), (*transport.Identity)(nil)
	for _, c := range []struct {
		what           string
		here, there    *transport.Identity
		response, want string
	}{
		{what: "no TLS here", there: mustIdentity(t, ca, "b"), here: plain, want: "TLS is on one side only"},
		{what: "no TLS there", there: plain, here: secure, want: "does not use TLS"},
		{what: "HTTP", response: "HTTP/1.1 400 Bad Request\r\n\r\n", want: "port of another service"},
		{what: "HTTP and TLS", here: secure, response: "HTTP/1.1 400 Bad Request\r\n\r\n", want: "port of another service"},
		{what: "no answer", want: "gave no response"},
	} {
		t.Run(c.what, func(t *testing.T) {
			var log journal
			address := ""
			if c.there != nil || c.what == "no TLS there" {
				var atB journal
				b := mustStart(t, Config{ID: "b", AcceptUnknown: true, TLS: c.there, Log: atB.logger()})
				address = b.Addr().String()
				defer eventually(t, "the log of the listener names the mistake too", func() bool {
					return strings.Contains(atB.String(), "enable TLS on both sides or on neither")
				})
			} else {
				address = answering(t, c.response)
			}
			a := mustStart(t, Config{
				ID: "a", Peers: map[coterie.NodeID]string{"b": address}, TLS: c.here, Log: log.logger(), MaxBackoff: 50 * time.Millisecond,
			})
			require.NoError(t, a.Send("b", nil))
			eventually(t, "the log names the mistake", func() bool { return strings.Contains(log.String(), c.want) })
		})
	}
}

// answering listens, and answers whatever comes with a text.
func answering(t *testing.T, text string) (address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Read(make([]byte, 4096))
			_, _ = conn.Write([]byte(text))
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-done
	})
	return l.Addr().String()
}

// A client of package rpc that dials the port of this package is told so, in its own format.
func TestCallerAtThePortOfATransport(t *testing.T) {
	v := newVictim(t, Config{})
	conn := v.attack(t)
	hello := []byte{3, 1, 'c', 5, 1, 'v', 0} // fields 1 and 2, as package rpc encodes them
	_, err := conn.Write(frame.New(kindHello, hello))
	require.NoError(t, err)
	_, response, err := newReader(conn, maxHello).Next()
	require.NoError(t, err)
	require.Equal(t, byte(3), response[0])
	require.Contains(t, string(response), "this is a port of package transport/tcp")
	require.Nil(t, diagnose.RefuseRPC(hello[:3]))
}

// A peer that has as many connections as it takes says so, and Send returns the reason until there is room.
func TestSendTellsThatThePeerIsFull(t *testing.T) {
	var log, atPeer journal
	v := mustStart(t, Config{ID: "victim", AcceptUnknown: true, MaxConns: 1, Log: atPeer.logger()})
	at := map[coterie.NodeID]string{"victim": v.Addr().String()}
	first := mustStart(t, Config{ID: "first", Peers: at})
	require.NoError(t, first.Send("victim", nil))
	eventually(t, "the first is in", func() bool { return v.Metrics().Connected == 1 })
	second := mustStart(t, Config{ID: "second", Peers: at, Log: log.logger()})
	var err error
	eventually(t, "Send returns an error", func() bool {
		err = second.Send("victim", nil)
		return err != nil
	})
	require.ErrorIs(t, err, coterie.ErrOverloaded)
	require.ErrorContains(t, err, "too many connections: 1, the limit of Config.MaxConns at victim")
	for _, l := range []*journal{&log, &atPeer} {
		eventually(t, "the log says so", func() bool { return strings.Contains(l.String(), "too many connections: 1") })
	}
	require.NoError(t, first.Close())
	eventually(t, "there is room", func() bool { return second.Send("victim", nil) == nil })
	eventually(t, "the second is in", func() bool { return second.Metrics().Sent > 0 })
}
