package raft_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// maxWait is an election timeout that no test waits for by chance.
const maxWait = 2 * time.Second

// watchedLink is a transport on which the test reports closed connections.
type watchedLink struct {
	coterie.Transport
	report atomic.Pointer[func(coterie.NodeID, transport.PeerEvent)]
}

func (l *watchedLink) WatchPeers(handle func(coterie.NodeID, transport.PeerEvent)) (stop func()) {
	l.report.Store(&handle)
	return func() { l.report.Store(nil) }
}

// failover ends the leader of three nodes. It returns the virtual time until the next write of a follower's client is done.
func failover(t *testing.T, end func(leader *raft.Node, links map[coterie.NodeID]*watchedLink)) (took time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, c := replicatest.Context(t), &nodes{t: t, running: map[coterie.NodeID]*raft.Node{}}
		network, links := transport.NewNetwork(transport.NetworkConfig{}), map[coterie.NodeID]*watchedLink{}
		for i, id := range three {
			links[id] = &watchedLink{Transport: network.Join(id)}
			mux := transport.NewMux(links[id])
			defer mux.Close()
			defer c.start(raft.Config{
				ID: id, Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": ""}, StateMachine: &counter{}, ElectionTimeout: maxWait,
				Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), Seed: uint64(i + 1),
				Transport: mux.Channel(0), Driver: consensus.Config{Forward: mux.Channel(1)},
			}).Close()
		}
		c.add(ctx, 1)
		time.Sleep(maxWait) // the last initial member counts after a heartbeat
		leader, follower := c.running[c.running["a"].Status().Leader], c.running["a"]
		if leader == follower {
			follower = c.running["b"]
		}
		_, err := follower.Propose(ctx, []byte("1"))
		var rejection *coterie.NotLeaderError
		require.ErrorAs(t, err, &rejection, "only a session reaches the leader")
		require.Equal(t, leader.Status().ID, rejection.Leader)
		session, err := follower.NewSession(ctx)
		require.NoError(t, err)
		began := time.Now()
		end(leader, links)
		sum, err := session.Propose(ctx, []byte("2"))
		require.NoError(t, err)
		require.Equal(t, "3", string(sum))
		took = time.Since(began)
	})
	return took
}

func TestCloseOfALeaderHandsOver(t *testing.T) {
	took := failover(t, func(leader *raft.Node, _ map[coterie.NodeID]*watchedLink) { _ = leader.Close() })
	require.Less(t, took, maxWait/2)
}

// The connections of a leader close when its process is killed. The followers then do not wait for an election timeout.
func TestEndOfALeaderIsNoticed(t *testing.T) {
	for _, reported := range []bool{true, false} {
		took := failover(t, func(leader *raft.Node, links map[coterie.NodeID]*watchedLink) {
			dead := leader.Status().ID
			_ = links[dead].Close()
			synctest.Wait()
			for id, link := range links {
				if reported && id != dead {
					(*link.report.Load())(dead, transport.PeerClosed)
				}
			}
		})
		require.Equal(t, reported, took < 3*maxWait/4, "it took %v", took)
	}
}
