package raft_test

import (
	"context"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// addOnce adds to the counter by a session, so that another leader on a busy machine changes no result.
func (c *nodes) addOnce(ctx context.Context, n int) string {
	c.t.Helper()
	for _, node := range c.running {
		session, err := node.NewSession(ctx)
		require.NoError(c.t, err)
		result, err := session.Propose(ctx, []byte(strconv.Itoa(n)))
		require.NoError(c.t, err)
		return string(result)
	}
	c.t.Fatal("no node runs")
	return ""
}

// TestNodeWithAnOldConfigFile: b has moved, which the cluster has committed. The config file of a names the old address of b, and
// c is down, so that a needs b.
func TestNodeWithAnOldConfigFile(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a", "b", "c")
	ids := []coterie.NodeID{"a", "b", "c"}
	for _, id := range ids {
		c.start(c.config(id, ids...))
	}
	c.addOnce(ctx, 1)
	c.awaitCounted(ctx)
	file := maps.Clone(c.Address)
	c.stop("b")
	c.Address["b"] = testkit.Address(t)
	c.start(c.config("b", ids...))
	c.admin(ctx, func(n *raft.Node) error {
		return n.Reconfigure(ctx, raft.Change{Set: []raft.Member{{ID: "b", Address: c.Address["b"]}}})
	})
	require.Equal(t, "2", c.addOnce(ctx, 1))
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		c.stop(id)
	}
	old := c.config("a", ids...)
	old.Voters = file
	c.start(old)
	onlyItself := c.config("b", ids...) // b cannot call a, so that a must find b
	onlyItself.Voters = map[coterie.NodeID]string{"a": testkit.Address(t), "b": c.Address["b"], "c": file["c"]}
	c.start(onlyItself)
	require.Equal(t, "3", c.addOnce(ctx, 1))
}

// TestClusterThatHasMovedWhole: every address that the cluster has committed is wrong, and those in the config files are right.
func TestClusterThatHasMovedWhole(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a", "b", "c")
	ids := []coterie.NodeID{"a", "b", "c"}
	for _, id := range ids {
		c.start(c.config(id, ids...))
	}
	c.addOnce(ctx, 1)
	for _, id := range ids {
		c.stop(id)
		c.Address[id] = testkit.Address(t)
	}
	for _, id := range ids {
		c.start(c.config(id, ids...))
	}
	require.Equal(t, "2", c.addOnce(ctx, 1))
}

// TestNodeMeetsAnotherCluster: behind the address of b is a node of another cluster, with the same name. The two clusters do not
// mix, and the log says why.
func TestNodeMeetsAnotherCluster(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	one, two := newNodes(t, "a", "b"), newNodes(t, "a", "b")
	two.CA = one.CA
	books := map[*nodes]*testkit.Log{}
	for _, c := range []*nodes{one, two} {
		books[c] = &testkit.Log{}
		c.change = func(cfg *raft.Config) { cfg.Log = books[c].Logger() }
		for _, id := range []coterie.NodeID{"a", "b"} {
			c.start(c.config(id, "a", "b"))
		}
		c.addOnce(ctx, 1)
	}
	two.addOnce(ctx, 100)
	one.stop("b")
	one.stop("a")
	astray := one.config("a", "a", "b")
	astray.Voters["b"] = two.Address["b"]
	a := one.start(astray)
	for !strings.Contains(books[two].String(), "two groups that do not mix") {
		select {
		case <-ctx.Done():
			t.Fatal(books[two])
		case <-time.After(time.Millisecond):
		}
	}
	require.Equal(t, "102", two.addOnce(ctx, 1))
	require.Nil(t, a.Err())
	one.start(one.config("b", "a", "b")) // b finds a, but a cannot find b, as its config file and the cluster disagree with the truth
	require.Equal(t, "2", one.addOnce(ctx, 1))
}

// TestNodeLogsWhatOperatorsNeed: the start, the members, the leader, and that there is none.
func TestNodeLogsWhatOperatorsNeed(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	book := &testkit.Log{}
	c := newNodes(t, "a", "b")
	c.change = func(cfg *raft.Config) {
		cfg.Log = book.Logger()
		cfg.ElectionTimeout, cfg.HeartbeatInterval = 50*time.Millisecond, 10*time.Millisecond
	}
	c.start(c.config("a", "a", "b"))
	wait := func(line string) {
		t.Helper()
		for !strings.Contains(book.String(), line) {
			select {
			case <-ctx.Done():
				t.Fatalf("no %q in\n%s", line, book)
			case <-time.After(time.Millisecond):
			}
		}
	}
	wait(`msg="raft: started" node=a`)
	wait(`level=INFO msg="raft: no leader; the cluster cannot commit" node=a problem="this node is new, and waits for [b]`)
	c.start(c.config("b", "a", "b"))
	c.add(ctx, 1)
	wait(`msg="raft: leader"`)
	wait(`msg="raft: members"`)
	wait(`msg="peer found"`)
	var leader coterie.NodeID
	c.admin(ctx, func(n *raft.Node) error { leader = n.Status().ID; return nil })
	for _, id := range []coterie.NodeID{"a", "b"} {
		if id != leader {
			c.stop(id)
		}
	}
	wait(`msg="raft: no leader known"`)
}

// TestStartWithoutTheLog: the disk of the log is not mounted. The snapshots stay.
func TestStartWithoutTheLog(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a")
	c.start(c.config("a", "a"))
	c.addOnce(ctx, 1)
	require.NoError(t, c.running["a"].Snapshot(ctx))
	c.stop("a")
	log, away := filepath.Join(c.Dir("a"), "log"), c.Dir("away")
	require.NoError(t, os.Rename(log, away))
	for range 2 { // the first attempt leaves nothing that the second could take for a log
		_, err := raft.Start(c.config("a", "a"))
		require.ErrorIs(t, err, consensus.ErrLogMissing)
	}
	require.NoError(t, os.RemoveAll(log))
	require.NoError(t, os.Rename(away, log))
	c.start(c.config("a", "a"))
	require.Equal(t, "2", c.addOnce(ctx, 1))
}

// echo returns how long a command was.
type echo struct{ counter }

func (*echo) Apply(e coterie.Entry) []byte { return []byte{byte(len(e.Command) % 251)} }

// TestLongestCommand: Config.MaxCommandBytes counts the command alone, and the highest value works with all defaults.
func TestLongestCommand(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	for _, limit := range []int{1000, 16 << 20} {
		network := transport.NewNetwork(transport.NetworkConfig{})
		c := &nodes{t: t, running: map[coterie.NodeID]*raft.Node{}}
		n := c.start(raft.Config{
			ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: &echo{}, Transport: network.Join("a"),
			Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), ElectionTimeout: 100 * time.Millisecond, MaxCommandBytes: limit,
		})
		propose := func(size int) error {
			_, err := c.onLeader(ctx, func(n *raft.Node) ([]byte, error) { return n.Propose(ctx, make([]byte, size)) })
			return err
		}
		require.NoError(t, propose(limit))
		err := propose(limit + 1)
		require.ErrorIs(t, err, raft.ErrTooLarge)
		require.ErrorIs(t, err, coterie.ErrTooLarge)
		require.ErrorContains(t, err, "MaxCommandBytes")
		require.NoError(t, n.Close())
	}
}

// TestLongestCommandOverTCP sends the longest command that Config allows to another node.
func TestLongestCommandOverTCP(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a", "b")
	c.change = func(cfg *raft.Config) { cfg.MaxCommandBytes, cfg.StateMachine = 16<<20, &echo{} }
	for _, id := range []coterie.NodeID{"a", "b"} {
		c.start(c.config(id, "a", "b"))
	}
	_, err := c.onLeader(ctx, func(n *raft.Node) ([]byte, error) { return n.Propose(ctx, make([]byte, 16<<20)) })
	require.NoError(t, err)
}

// TestWrongConfigIsRejected where it is written, not when it is dialled.
func TestWrongConfigIsRejected(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a", "b")
	cfg := c.config("a", "a")
	cfg.MaxCommandBytes = 16<<20 + 1
	_, err := raft.Start(cfg)
	require.ErrorContains(t, err, "MaxCommandBytes 16777217 is over 16777216")
	cfg = c.config("a", "a")
	cfg.Voters["b"] = "no port"
	_, err = raft.Start(cfg)
	var address *net.AddrError
	require.ErrorAs(t, err, &address)
	c.start(c.config("a", "a"))
	c.addOnce(ctx, 1)
	err = c.running["a"].AddLearner(ctx, "b", "no port")
	require.ErrorIs(t, err, raft.ErrInvalidChange)
	require.ErrorContains(t, err, "address of b")
}

// TestTimeoutWithoutUnit: 500 is 500 ns.
func TestTimeoutWithoutUnit(t *testing.T) {
	_, err := raft.NewCore(raft.Config{ID: "a", Seed: 1, Voters: map[coterie.NodeID]string{"a": ""}, ElectionTimeout: 500})
	require.ErrorContains(t, err, "ElectionTimeout 500ns is below 1ms")
}
