package paxos_test

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// watched is a Node with its log.
type watched struct {
	*paxos.Node
	cfg  paxos.Config
	port coterie.Transport

	mu  sync.Mutex
	log strings.Builder
}

func (w *watched) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(line)
}

func (w *watched) requireReport(t *testing.T, text string) {
	t.Helper()
	m, err := w.Metrics(t.Context())
	require.NoError(t, err)
	require.Contains(t, m.Problem, text)
	require.Contains(t, w.logged(), text)
}

func (w *watched) logged() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.String()
}

func (w *watched) stop() {
	_ = w.Close()
	_ = w.port.Close()
}

// startWatched starts an empty node. The node a bootstraps a cluster, and any other node joins it.
func startWatched(t *testing.T, network *transport.Network, id coterie.NodeID) *watched {
	snapshots, err := wal.OpenSnapshots(t.TempDir())
	require.NoError(t, err)
	w := &watched{port: network.Join(id)}
	w.cfg = paxos.Config{
		ID: id, Voters: map[coterie.NodeID]string{"a": ""}, Join: id != "a", Alpha: 8, Log: slog.New(slog.NewTextHandler(w, nil)),
		Transport: w.port, Journal: &host.MemoryJournal{}, Snapshots: snapshots, StateMachine: &counter{},
	}
	w.Node, err = paxos.Start(w.cfg)
	require.NoError(t, err)
	t.Cleanup(w.stop)
	return w
}

// startGrowing bootstraps a cluster of node a, and restarts that node with Join.
func startGrowing(t *testing.T, network *transport.Network) *watched {
	w := startWatched(t, network, "a")
	_, err := w.Propose(t.Context(), []byte("1"))
	require.NoError(t, err, "a single node accepts a proposal right after Start")
	require.NoError(t, w.Close())
	w.cfg.Join = true
	w.cfg.StateMachine = &counter{}
	w.Node, err = paxos.Start(w.cfg)
	require.NoError(t, err)
	return w
}

// wipeFirstNode grows a cluster from a, and restarts a on an empty disk, with the Config with which release 7 let it grow.
func wipeFirstNode(t *testing.T, added ...coterie.NodeID) (first *watched, others []*watched) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	first = startGrowing(t, network)
	for _, id := range added {
		others = append(others, startWatched(t, network, id))
		require.NoError(t, first.AddVoter(t.Context(), id, ""))
	}
	synctest.Wait()
	first.stop()
	return startWatched(t, network, "a"), others
}

func TestWipedFirstNodeRejectsRequestsWhileItsClusterCalls(t *testing.T) {
	for _, added := range [][]coterie.NodeID{{"b"}, {"b", "c"}} {
		synctest.Test(t, func(t *testing.T) {
			first, others := wipeFirstNode(t, added...)
			time.Sleep(30 * time.Second)
			_, err := first.Propose(t.Context(), []byte("1"))
			require.ErrorContains(t, err, "Config.Join")
			_, err = first.Read(t.Context(), nil)
			require.ErrorContains(t, err, "Config.Join")
			require.ErrorContains(t, first.AddVoter(t.Context(), "d", ""), "rejects requests")
			first.requireReport(t, "rejects requests")
			caller(others).requireReport(t, "two groups")

			for _, n := range others {
				n.stop() // as if a wrong address were corrected
			}
			time.Sleep(6 * time.Second)
			_, err = first.Propose(t.Context(), []byte("1"))
			require.NoError(t, err)
		})
	}
}

// caller returns the leader, or else the first node.
func caller(nodes []*watched) *watched {
	for _, n := range nodes {
		if s := n.Status(); s.Leader == s.ID {
			return n
		}
	}
	return nodes[0]
}

func TestLoneVoterWithDataOnlyReportsTheConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, others := wipeFirstNode(t, "b", "c")
		for range 2 {
			_, err := first.Propose(t.Context(), []byte("1"))
			require.NoError(t, err)
			time.Sleep(10 * time.Second)
		}
		first.requireReport(t, "lists this node")
		caller(others).requireReport(t, "two groups")
	})
}

func TestJoinLogsNoWarningButRemovalDoes(t *testing.T) {
	for _, delay := range []time.Duration{0, 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			network := transport.NewNetwork(transport.NetworkConfig{})
			leader := startGrowing(t, network)
			nodes := []*watched{leader}
			for _, id := range []coterie.NodeID{"b", "c", "d"} {
				nodes = append(nodes, startWatched(t, network, id))
				time.Sleep(delay)
				require.NoError(t, leader.AddVoter(t.Context(), id, ""))
			}
			time.Sleep(10 * time.Second)
			for _, n := range nodes {
				require.NotContains(t, n.logged(), "level=WARN")
			}

			require.NoError(t, leader.Reconfigure(t.Context(), paxos.Member{ID: "a"}, paxos.Member{ID: "b"}, paxos.Member{ID: "c"}))
			time.Sleep(5 * time.Second)
			require.Contains(t, nodes[3].logged(), `level=WARN msg="paxos: this node was removed`)
		})
	}
}
