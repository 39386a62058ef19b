package protocols

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/sim/live"
	"github.com/coterie-go/coterie/transport/tcp"
)

// listeningCore reports the closed connections that its driver tells it of.
type listeningCore struct {
	*paxos.Core
	closed chan id
}

func (c listeningCore) Disconnected(_ time.Time, peer id) { c.closed <- peer }

// countingWrapper overrides WatchPeers, as a wrapper that adds its own reports does.
type countingWrapper struct {
	*tcp.Transport
	calls int
}

func (w *countingWrapper) WatchPeers(handle func(id, transport.PeerEvent)) (stop func()) {
	w.calls++
	return w.Transport.WatchPeers(func(peer id, event transport.PeerEvent) { handle(peer, event) })
}

func next[T any](t *testing.T, from <-chan T, event string) (value T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	select {
	case value = <-from:
	case <-ctx.Done():
		t.Fatalf("waited in vain for %s", event)
	}
	return value
}

// visit connects a new peer to a transport. It closes the connection when a payload has arrived.
func visit(t *testing.T, peer id, to *tcp.Transport, arrived <-chan id) {
	link, err := tcp.Start(tcp.Config{ID: peer, Listen: "127.0.0.1:0", Peers: map[id]string{to.LocalID(): to.Addr().String()}})
	require.NoError(t, err)
	defer link.Close()
	require.NoError(t, link.Send(to.LocalID(), []byte{1}))
	require.Equal(t, peer, next(t, arrived, "the payload"))
}

func TestDriverLeavesTheWatcherOfTCPInPlace(t *testing.T) {
	ids := []id{"a", "b", "c"}
	for name, wrap := range map[string]func(*testing.T, coterie.Transport) coterie.Transport{
		"bare": func(_ *testing.T, below coterie.Transport) coterie.Transport { return below },
		"a wrapper of the user": func(t *testing.T, below coterie.Transport) coterie.Transport {
			wrapper := &countingWrapper{Transport: below.(*tcp.Transport)}
			t.Cleanup(func() { require.Equal(t, 2, wrapper.calls, "by the user and by Start") })
			return wrapper
		},
		"faults": func(t *testing.T, below coterie.Transport) coterie.Transport {
			faults, err := live.NewFaults(live.Config{Nodes: ids, Targets: ids})
			require.NoError(t, err)
			return faults.Transport(below)
		},
	} {
		t.Run(name, func(t *testing.T) {
			below, err := tcp.Start(tcp.Config{ID: "a", Listen: "127.0.0.1:0", AcceptUnknown: true})
			require.NoError(t, err)
			link := wrap(t, below)
			defer link.Close()
			arrived, ofUser, ofCore := make(chan id, 2), make(chan id, 2), make(chan id, 2)
			watcher, _ := coterie.As[transport.PeerWatcher](link)
			watcher.WatchPeers(func(peer id, _ transport.PeerEvent) { ofUser <- peer })

			core, err := paxos.NewCore(paxos.Config{ID: "a", Voters: map[id]string{"a": "", "b": "", "c": ""}, Seed: 1})
			require.NoError(t, err)
			driver, err := consensus.Start(listeningCore{core, ofCore}, consensus.Config{
				Transport: link, StateMachine: &counter{c: new(cluster), disk: new(disk)},
				Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
				Check: func(from id, _ []byte) error { arrived <- from; return nil },
			})
			require.NoError(t, err)
			defer driver.Close()
			visit(t, "b", below, arrived)
			require.Equal(t, id("b"), next(t, ofCore, "the core's report"))
			require.Equal(t, id("b"), next(t, ofUser, "the user's report"))

			require.NoError(t, driver.Close())
			link.Receive(func(from id, _ []byte) { arrived <- from })
			visit(t, "c", below, arrived)
			require.Equal(t, id("c"), next(t, ofUser, "the user's report after Close"))
		})
	}
}
