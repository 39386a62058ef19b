package consensus

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

// listener accepts connections and counts them.
func listener(t *testing.T) (address string, accepted chan net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	accepted = make(chan net.Conn, 100)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			accepted <- conn
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-done
		close(accepted)
		for conn := range accepted {
			_ = conn.Close()
		}
	})
	return l.Addr().String(), accepted
}

func nobody(t *testing.T) string {
	t.Helper()
	return testkit.Address(t)
}

// TestCommittedAddressComesFirst, and the configured one counts when no node answers at the committed one, or the wrong node.
func TestCommittedAddressComesFirst(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	committed, atCommitted := listener(t)
	configured, atConfigured := listener(t)
	a := newAddresses(map[coterie.NodeID]string{"b": configured, "c": configured})
	a.commit("b", committed)
	dial := func(address string) net.Conn {
		conn, err := a.dial(ctx, address)
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	conn := dial(committed)
	<-atCommitted
	a.reject("b") // it was a node of another cluster
	_, err := conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, net.ErrClosed)
	dial(committed)
	<-atConfigured

	a.commit("c", nobody(t))
	dial(a.places["c"].candidates[0])
	<-atConfigured
	a.remove("c")
	require.Nil(t, a.places["c"])
}

// TestStrangerIsDialledRarely: a node that takes connections but never sends a handshake is in another cluster, which each connection
// disturbs. A member that has sent a handshake is dialled as often as necessary.
func TestStrangerIsDialledRarely(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	address, accepted := listener(t)
	a := newAddresses(map[coterie.NodeID]string{"b": address})
	a.handshakes = true
	for range noHandshakeTries {
		conn, err := a.dial(ctx, address)
		require.NoError(t, err)
		_ = conn.Close()
		_, err = (<-accepted).Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
	}
	_, err := a.dial(ctx, address)
	require.ErrorContains(t, err, "never sent a handshake")
	a.meet("b")
	conn, err := a.dial(ctx, address)
	require.NoError(t, err)
	_ = conn.Close()
}

// A proxy accepts and closes connections while its node starts. Only connections with a response lead to a pause.
func TestConnectionWithoutAResponseProvesNothing(t *testing.T) {
	address, accepted := listener(t)
	a := newAddresses(map[coterie.NodeID]string{"b": address})
	a.handshakes = true
	connect := func(response string) {
		conn, err := a.dial(t.Context(), address)
		require.NoError(t, err)
		defer conn.Close()
		far := <-accepted
		_, err = io.WriteString(far, response)
		require.NoError(t, errors.Join(err, far.Close()))
		got, err := io.ReadAll(conn)
		require.NoError(t, err)
		require.Equal(t, response, string(got))
	}
	for range 3 * noHandshakeTries {
		connect("")
	}
	for range noHandshakeTries {
		connect("welcome")
	}
	_, err := a.dial(t.Context(), address)
	require.ErrorContains(t, err, "never sent a handshake")
}

func TestRemovedNodeIsAddedAgain(t *testing.T) {
	for name, c := range map[string]struct{ configured, owners, again, want string }{
		"at the same address":       {configured: "b:1", again: "b:1", want: "b:1"},
		"at another address":        {configured: "b:1", again: "b:2", want: "b:2"},
		"at the configured address": {configured: "b:1", want: "b:1"},
		"at the owner's address":    {owners: "b:3", want: "b:3"},
	} {
		for _, kind := range []string{"own", "given", "channel"} {
			if kind == "own" && c.owners != "" {
				continue
			}
			link, err := tcp.Start(tcp.Config{ID: "a", Listen: "127.0.0.1:0"})
			require.NoError(t, err)
			t.Cleanup(func() { _ = link.Close() })
			require.NoError(t, link.SetPeer("b", c.owners))
			configured := map[coterie.NodeID]string{}
			if c.configured != "" {
				configured["b"] = c.configured
			}
			book := map[string]transport.PeerLocator{
				"own": ownBook{newAddresses(configured), link}, "given": link, "channel": transport.Locator(transport.NewMux(link).Channel(1)),
			}[kind]
			d := newAddressBook("a", book, configured, slog.New(slog.DiscardHandler))
			d.learn(time.Now(), moved{"b": "b:1"}.addresses())
			d.forget("b")
			require.Equal(t, c.owners, link.Peer("b"), "%s, %s", kind, name)
			d.learn(time.Now(), moved{"b": c.again}.addresses())
			require.Equal(t, c.want, link.Peer("b"), "%s, %s", kind, name)
		}
	}
}
