package released

import (
	"encoding"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/consensus/election/ring"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/centralized"
	"github.com/coterie-go/coterie/lock/maekawa"
	"github.com/coterie-go/coterie/lock/ricart"
	"github.com/coterie-go/coterie/lock/suzuki"
	"github.com/coterie-go/coterie/lock/tokenring"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/transport"
)

// A listener is a node of a broadcast group and the messages that it delivered.
type listener struct {
	*broadcast.Node
	delivered chan string
}

func startBroadcast(t *testing.T, p place) (listener, error) {
	l := listener{delivered: make(chan string, 100)}
	node, err := broadcast.Start(broadcast.Config{
		ID: p.id, Peers: three, Order: broadcast.Total, Transport: p.transport, Journal: openLog(t, p.dir, p.id),
		Handle: func(event any) {
			if d, ok := event.(broadcast.Delivered); ok {
				l.delivered <- fmt.Sprintf("%s%d %s", d.From, d.Number, d.Payload)
			}
		},
	})
	l.Node = node
	return l, err
}

// writeBroadcast leaves 20 messages that node c has not received.
func writeBroadcast(t *testing.T, dir string) {
	nodes, network := group(t, dir, startBroadcast)
	network.Cut("a", "c")
	network.Cut("b", "c")
	for i := range 20 {
		_, err := nodes["a"].Broadcast(t.Context(), fmt.Appendf(nil, "m%d", i+1))
		require.NoError(t, err)
	}
	for range 20 {
		<-nodes["b"].delivered
	}
}

func checkBroadcast(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startBroadcast)
	for i := range 20 {
		require.Equal(t, fmt.Sprintf("a%d m%d", i+1, i+1), <-nodes["c"].delivered)
	}
	number, err := nodes["a"].Broadcast(t.Context(), []byte("new"))
	require.NoError(t, err)
	require.Equal(t, uint64(21), number)
	require.Equal(t, "a21 new", <-nodes["c"].delivered)
}

func startRegisters(t *testing.T, p place) (*abd.Node, error) {
	system, err := quorum.Symmetric(quorum.Majority(three...))
	require.NoError(t, err)
	return abd.Start(abd.Config{ID: p.id, System: system, Transport: p.transport, Journal: openLog(t, p.dir, p.id)})
}

func writeRegisters(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startRegisters)
	for i := range 20 {
		require.NoError(t, nodes["a"].Write(t.Context(), fmt.Sprintf("k%d", i%10), fmt.Appendf(nil, "v%d", i)))
	}
}

func checkRegisters(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startRegisters)
	for i := range 10 {
		got, err := nodes["c"].Read(t.Context(), fmt.Sprintf("k%d", i))
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf("v%d", i+10), string(got))
	}
	require.NoError(t, nodes["b"].Write(t.Context(), "k0", []byte("new")))
}

// A shelf is a node of a gossip group and its set.
type shelf struct {
	*gossip.Node
	set *crdt.ORSet[string]
}

func startGossip(t *testing.T, p place) (shelf, error) {
	set := new(crdt.ORSet[string])
	var peers []coterie.NodeID
	for _, id := range three {
		if id != p.id {
			peers = append(peers, id)
		}
	}
	node, err := gossip.Start(gossip.Config{
		ID: p.id, Peers: peers, State: gossip.State(set), Transport: p.transport, Journal: openLog(t, p.dir, p.id),
		Resend: 20 * time.Millisecond, AntiEntropy: 50 * time.Millisecond,
	})
	return shelf{node, set}, err
}

// writeGossip leaves changes that node c has not seen.
func writeGossip(t *testing.T, dir string) {
	nodes, network := group(t, dir, startGossip)
	network.Cut("a", "c")
	network.Cut("b", "c")
	for i := range 20 {
		require.NoError(t, nodes["a"].Update(t.Context(), func() (encoding.BinaryMarshaler, error) {
			return nodes["a"].set.Add("a", fmt.Sprintf("x%d", i)), nil
		}))
	}
	require.NoError(t, nodes["a"].Update(t.Context(), func() (encoding.BinaryMarshaler, error) { return nodes["a"].set.Remove("x7"), nil }))
}

func checkGossip(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startGossip)
	require.Eventually(t, func() bool {
		whole := true
		for _, node := range nodes {
			err := node.View(t.Context(), func() {
				whole = whole && node.set.Len() == 19 && node.set.Contains("x6") && !node.set.Contains("x7")
			})
			whole = whole && err == nil
		}
		return whole
	}, 30*time.Second, 10*time.Millisecond)
}

// An elector is a node of either election.
type elector interface {
	centralized.Election
	Leader() (coterie.NodeID, uint64)
	Close() error
}

func startBully(t *testing.T, p place) (elector, error) {
	return bully.Start(bully.Config{ID: p.id, Peers: three, Transport: p.transport, Journal: openLog(t, p.dir, p.id), Timeout: 300 * time.Millisecond})
}

func startRing(t *testing.T, p place) (elector, error) {
	return ring.Start(ring.Config{ID: p.id, Peers: three, Transport: p.transport, Journal: openLog(t, p.dir, p.id), Timeout: 300 * time.Millisecond})
}

// elected waits until every node knows a leader of an epoch after the given one, and returns the highest epoch.
func elected(nodes map[coterie.NodeID]elector, after uint64) (highest uint64) {
	for _, node := range nodes {
		news := make(chan election.Elected, 100)
		cancel := node.Watch(func(e election.Elected) { news <- e })
		for e := range news {
			if e.Leader != "" && e.Epoch > after {
				highest = max(highest, e.Epoch)
				break
			}
		}
		cancel()
	}
	return highest
}

func writeElection(start func(*testing.T, place) (elector, error)) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		nodes, _ := group(t, dir, start)
		writeFile(t, dir, "epoch", fmt.Append(nil, elected(nodes, 0)))
	}
}

func checkElection(start func(*testing.T, place) (elector, error)) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		epoch, err := strconv.ParseUint(string(readFile(t, dir, "epoch")), 10, 64)
		require.NoError(t, err)
		nodes, _ := group(t, dir, start)
		elected(nodes, epoch)
	}
}

// A locker is a node of any lock among peers.
type locker interface {
	lock.Locker
	Close() error
}

func startRicart(t *testing.T, p place) (locker, error) {
	return ricart.Start(ricart.Config{ID: p.id, Peers: three, Transport: p.transport, Journal: openLog(t, p.dir, p.id)})
}

func startRicartKeep(t *testing.T, p place) (locker, error) {
	return ricart.Start(ricart.Config{ID: p.id, Peers: three, Transport: p.transport, Journal: openLog(t, p.dir, p.id), Keep: true})
}

func startMaekawa(t *testing.T, p place) (locker, error) {
	return maekawa.Start(maekawa.Config{ID: p.id, Peers: three, Transport: p.transport, Journal: openLog(t, p.dir, p.id)})
}

func startTokenring(t *testing.T, p place) (locker, error) {
	return tokenring.Start(tokenring.Config{ID: p.id, Peers: three, Transport: p.transport, Journal: openLog(t, p.dir, p.id)})
}

func startSuzuki(t *testing.T, p place) (locker, error) {
	return suzuki.Start(suzuki.Config{ID: p.id, Peers: three, Transport: p.transport, Journal: openLog(t, p.dir, p.id)})
}

func startCentralized(t *testing.T, p place) (locker, error) {
	log, mux := openLog(t, p.dir, p.id), transport.NewMux(p.transport)
	t.Cleanup(func() { _ = mux.Close() })
	elector, err := bully.Start(bully.Config{
		ID: p.id, Peers: three, Transport: mux.Channel(1), Journal: log.Stream("election"), Timeout: 300 * time.Millisecond,
	})
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = elector.Close() })
	return centralized.Start(centralized.Config{ID: p.id, Peers: three, Transport: mux.Channel(2), Journal: log.Stream("lock"), Election: elector})
}

// enter takes a lock at each node by turns and returns the last token; every token is greater than the one before.
func enter(t *testing.T, nodes map[coterie.NodeID]locker, token uint64) uint64 {
	for range 3 {
		for _, id := range three {
			lease, err := nodes[id].Acquire(t.Context(), "disk", lock.Options{})
			require.NoError(t, err)
			require.Greater(t, lease.Token(), token)
			token = lease.Token()
			require.NoError(t, lease.Release(t.Context()))
		}
	}
	return token
}

func writeLock(start func(*testing.T, place) (locker, error)) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		nodes, _ := group(t, dir, start)
		writeFile(t, dir, "token", fmt.Append(nil, enter(t, nodes, 0)))
	}
}

func checkLock(start func(*testing.T, place) (locker, error)) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		token, err := strconv.ParseUint(string(readFile(t, dir, "token")), 10, 64)
		require.NoError(t, err)
		nodes, _ := group(t, dir, start)
		enter(t, nodes, token)
	}
}

func writeFence(t *testing.T, dir string) {
	fence, err := lock.NewFence(lock.FenceConfig{Journal: openLog(t, dir, "a")})
	require.NoError(t, err)
	require.NoError(t, errors.Join(fence.Check("disk", 41), fence.Check("disk", 42), fence.Check("tape", 7)))
}

func checkFence(t *testing.T, dir string) {
	fence, err := lock.NewFence(lock.FenceConfig{Journal: openLog(t, dir, "a")})
	require.NoError(t, err)
	require.Error(t, fence.Check("disk", 41), "a stale token")
	require.Error(t, fence.Check("tape", 6), "a stale token")
	require.NoError(t, fence.Check("disk", 42))
}
