package tunneltest

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
	"github.com/coterie-go/coterie/transport/transporttest"
)

func (k Kind) testConforms(t *testing.T) {
	t.Run("AnyID", func(t *testing.T) { k.conforms(t, func(coterie.NodeID) *transport.Identity { return nil }) })
	t.Run("InnerTLS", func(t *testing.T) { k.conforms(t, newIssuer(t)) })
}

func (k Kind) conforms(t *testing.T, identity func(coterie.NodeID) *transport.Identity) {
	transporttest.Run(t, func(t *testing.T, ids ...coterie.NodeID) *transporttest.Cluster {
		cluster := &transporttest.Cluster{MaxPayload: 1 << 20}
		var started []*Member
		members := make([]*Member, len(ids))
		cluster.Move = func(t *testing.T, index int) coterie.Transport {
			m := k.Start(t, tcp.Config{ID: ids[index], TLS: identity(ids[index]), MaxPayload: cluster.MaxPayload, QueueBytes: 4 << 20})
			members[index] = m
			started = append(started, m)
			for _, other := range members {
				if other != nil {
					require.NoError(t, m.SetPeer(other.LocalID(), other.Addr().String()))
					require.NoError(t, other.SetPeer(m.LocalID(), m.Addr().String()))
				}
			}
			return m.Transport
		}
		cluster.Garbage = func(t *testing.T, index int, data []byte) {
			conn, err := k.Dialer(t, Secret)(t.Context(), members[index].Addr().String())
			require.NoError(t, err)
			_, _ = conn.Write(data) // the node may close the tunnel first
			_ = conn.Close()
		}
		cluster.Close = func() {
			for _, m := range started {
				m.drain()()
			}
		}
		for index := range ids {
			cluster.Nodes = append(cluster.Nodes, cluster.Move(t, index))
		}
		return cluster
	})
}

// A load balancer has this effect.
func (k Kind) testAddressOfAnotherNodeIsNamed(t *testing.T) {
	a, b := k.Pair(t)
	require.NoError(t, a.SetPeer("c", b.Addr().String()))
	require.NoError(t, a.Send("c", nil))
	a.AwaitLog(t, "this is b, not c")
}

// Raft and Paxos start an election at this event, and do not wait for their timeout.
func (k Kind) testClosedPeerIsReported(t *testing.T) {
	a, b := k.Pair(t)
	requireCloseIsReported(t, a, b)
}

func requireCloseIsReported(t *testing.T, a, b *Member) {
	events := make(chan transport.PeerEvent, 1)
	b.WatchPeers(func(_ coterie.NodeID, event transport.PeerEvent) { events <- event })
	a.Deliver(t, b, []byte("hello"))
	require.NoError(t, a.Close())
	require.Equal(t, transport.PeerClosed, await(t, events))
	require.Zero(t, b.Metrics().IdleTimeouts)
}

func (k Kind) testSwimRunsOnAMux(t *testing.T) {
	start := func(id coterie.NodeID) (*swim.Node, string) {
		link := k.Start(t, tcp.Config{ID: id})
		mux := transport.NewMux(link.Transport)
		node, err := swim.Start(swim.Config{ID: id, Group: "test", Transport: mux.Channel(1), Address: link.Addr().String()})
		require.NoError(t, err)
		t.Cleanup(func() { _ = node.Close() })
		return node, link.Addr().String()
	}
	_, address := start("a")
	b, _ := start("b")
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	require.NoError(t, b.Join(ctx, transport.At(address)))
	require.Len(t, b.Members(), 2)
}

func (k Kind) testGracefulStopFailsNoWrite(t *testing.T) {
	k.stopLeaderUnderLoad(t, func(socket net.Listener) string { return socket.Addr().String() })
}

// stopLeaderUnderLoad stops the leader of three Raft nodes in the order of the overviews, while the others write.
// The function expose returns the address at which the peers reach a server.
func (k Kind) stopLeaderUnderLoad(t *testing.T, expose func(net.Listener) string) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	members, nodes := k.startRaft(t, expose)
	leader, err := nodes["a"].WaitLeader(ctx)
	require.NoError(t, err)

	var written atomic.Uint64
	var enough atomic.Bool
	var writers errgroup.Group
	var survivor *consensus.Proposer
	for id, node := range nodes {
		if id == leader {
			continue
		}
		proposer := consensus.NewProposer(node)
		survivor = proposer
		writers.Go(func() error {
			for !enough.Load() {
				if _, err := proposer.Propose(ctx, []byte("+1")); err != nil {
					return err
				}
				written.Add(1)
			}
			return nil
		})
	}
	awaitWrites := func() {
		goal := written.Load() + 20
		require.Eventually(t, func() bool { return written.Load() >= goal }, timeout, time.Millisecond)
	}
	awaitWrites()

	wait := members[leader].drain()
	_, err = consensus.NewProposer(nodes[leader]).Propose(ctx, []byte("+1")) // a request in progress still needs the tunnels
	require.NoError(t, err)
	written.Add(1)
	require.NoError(t, nodes[leader].Close())
	require.NoError(t, members[leader].Close())
	wait()

	awaitWrites()
	enough.Store(true)
	require.NoError(t, writers.Wait())
	count, err := survivor.Read(ctx, nil)
	require.NoError(t, err)
	require.Equal(t, written.Load(), binary.BigEndian.Uint64(count))
}

func (k Kind) startRaft(t *testing.T, expose func(net.Listener) string) (map[coterie.NodeID]*Member, map[coterie.NodeID]*raft.Node) {
	members, voters := map[coterie.NodeID]*Member{}, map[coterie.NodeID]string{}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		socket := Socket(t)
		voters[id] = expose(socket)
		members[id] = k.startAt(t, tcp.Config{ID: id}, socket, voters[id])
	}
	nodes := map[coterie.NodeID]*raft.Node{}
	for id, m := range members {
		node, err := raft.Start(raft.Config{
			ID: id, Voters: voters, Dir: t.TempDir(), StateMachine: new(counter), Transport: m.Transport,
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = node.Close() })
		nodes[id] = node
	}
	return members, nodes
}

// counter counts its commands.
type counter struct{ n uint64 }

func (c *counter) Apply(e coterie.Entry) []byte {
	if len(e.Command) > 0 {
		c.n++
	}
	return nil
}

func (c *counter) Query([]byte) ([]byte, error) { return binary.BigEndian.AppendUint64(nil, c.n), nil }
func (c *counter) Restore(r io.Reader) error    { return binary.Read(r, binary.BigEndian, &c.n) }

func (c *counter) Snapshot() (func(io.Writer) error, error) {
	n := c.n
	return func(w io.Writer) error { return binary.Write(w, binary.BigEndian, n) }, nil
}
