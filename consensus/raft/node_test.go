package raft_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
)

// counter adds up what it is told.
type counter = swarmtest.Sum

// nodes is a cluster on loopback TCP and real disks.
type nodes struct {
	*replicatest.Loopback // nil if the test makes each Config itself

	t       *testing.T
	running map[coterie.NodeID]*raft.Node
	change  func(*raft.Config)
}

func newNodes(t *testing.T, ids ...coterie.NodeID) *nodes {
	t.Helper()
	c := &nodes{Loopback: replicatest.NewLoopback(t, ids...), t: t, running: map[coterie.NodeID]*raft.Node{}}
	t.Cleanup(func() {
		for _, n := range c.running {
			_ = n.Close()
		}
	})
	return c
}

func (c *nodes) config(id coterie.NodeID, voters ...coterie.NodeID) raft.Config {
	cfg := raft.Config{
		ID: id, Voters: c.Voters(voters...), Dir: c.Dir(id), TLS: c.TLS(id),
		StateMachine: &counter{}, Listen: c.Address[id],
		ElectionTimeout: 400 * time.Millisecond, HeartbeatInterval: 40 * time.Millisecond,
	}
	if c.change != nil {
		c.change(&cfg)
	}
	return cfg
}

func (c *nodes) start(cfg raft.Config) *raft.Node {
	c.t.Helper()
	n, err := raft.Start(cfg)
	require.NoError(c.t, err)
	c.running[cfg.ID] = n
	return n
}

func (c *nodes) stop(id coterie.NodeID) {
	c.t.Helper()
	require.NoError(c.t, c.running[id].Close())
	delete(c.running, id)
}

// add adds to the counter through whichever node leads. It uses a session, because a busy machine can depose the leader.
func (c *nodes) add(ctx context.Context, n int) string {
	c.t.Helper()
	tag := consensus.Tag{Seq: 1, Low: 1}
	c.admin(ctx, func(l *raft.Node) (err error) {
		tag.Session, err = l.OpenSession(ctx)
		return err
	})
	var result []byte
	c.admin(ctx, func(l *raft.Node) (err error) {
		result, err = l.ProposeAs(ctx, tag, []byte(strconv.Itoa(n)))
		return err
	})
	return string(result)
}

func (c *nodes) onLeader(ctx context.Context, f func(*raft.Node) ([]byte, error)) ([]byte, error) {
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	for {
		for _, n := range c.running {
			if s := n.Status(); s.Leader == s.ID {
				result, err := f(n)
				if !errors.Is(err, coterie.ErrNotLeader) && !errors.Is(err, raft.ErrBusy) && !errors.Is(err, raft.ErrNotCaughtUp) {
					return result, err
				}
			}
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-ticker.C:
		}
	}
}

func (c *nodes) admin(ctx context.Context, f func(*raft.Node) error) {
	c.t.Helper()
	err := coterie.ErrUnknownOutcome // a busy machine can depose the leader during the call
	for repeated := false; errors.Is(err, coterie.ErrUnknownOutcome) && ctx.Err() == nil; repeated = true {
		_, err = c.onLeader(ctx, func(n *raft.Node) ([]byte, error) { return nil, f(n) })
		if repeated && errors.Is(err, raft.ErrInvalidChange) { // the earlier attempt has made the change
			return
		}
	}
	require.NoError(c.t, err)
}

// awaitCounted waits until the disk of every member counts. In the first moments of a cluster, the last initial member does not count
// yet, so that the loss of the leader would stop the others.
func (c *nodes) awaitCounted(ctx context.Context) {
	c.t.Helper()
	for counted := false; !counted; {
		_, err := c.onLeader(ctx, func(n *raft.Node) ([]byte, error) {
			return nil, n.Do(ctx, func(_ time.Time, core *raft.Core) { counted = core.AllCount() })
		})
		require.NoError(c.t, err)
	}
}

// TestNodeLosesNothingWhenTheLeaderGoes stops the leader of three real nodes, goes on, and starts it again.
func TestNodeLosesNothingWhenTheLeaderGoes(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a", "b", "c")
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		c.start(c.config(id, "a", "b", "c"))
	}
	sum := 0
	for i := 1; i <= 20; i++ {
		sum += i
		require.Equal(t, strconv.Itoa(sum), c.add(ctx, i))
	}
	var leader coterie.NodeID
	_, err := c.onLeader(ctx, func(n *raft.Node) ([]byte, error) { leader = n.Status().ID; return nil, nil })
	require.NoError(t, err)
	c.awaitCounted(ctx)
	c.stop(leader)
	for i := 1; i <= 20; i++ {
		sum += i
		require.Equal(t, strconv.Itoa(sum), c.add(ctx, i))
	}
	c.admin(ctx, func(n *raft.Node) error { return n.Snapshot(ctx) })
	n := c.start(c.config(leader, "a", "b", "c"))
	got, err := replicatest.Read(ctx, n)
	require.NoError(t, err)
	require.Equal(t, strconv.Itoa(sum), got, "a read on a follower sees all that was acknowledged")
}

// TestSessionsReachTheLeaderFromAnyNode opens a session on every node, at most one of which leads, and stops the leader while
// two go on.
func TestSessionsReachTheLeaderFromAnyNode(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a", "b", "c")
	sessions := map[coterie.NodeID]*consensus.Session{}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		c.start(c.config(id, "a", "b", "c"))
	}
	sum := 0
	add := func() {
		t.Helper()
		for id, n := range c.running {
			if sessions[id] == nil {
				var err error
				sessions[id], err = n.NewSession(ctx)
				require.NoError(t, err)
			}
			for range 10 {
				sum++
				result, err := sessions[id].Propose(ctx, []byte("1"))
				require.NoError(t, err)
				require.Equal(t, strconv.Itoa(sum), string(result))
			}
		}
	}
	add()
	var leader coterie.NodeID
	c.admin(ctx, func(n *raft.Node) error { leader = n.Status().ID; return nil })
	c.awaitCounted(ctx)
	c.stop(leader)
	add()
	for id, n := range c.running {
		require.NoError(t, sessions[id].Close(ctx))
		got, err := replicatest.Read(ctx, n)
		require.NoError(t, err)
		require.Equal(t, strconv.Itoa(sum), got)
	}
}

// TestNodeMembersComeAndGo grows one node to three and replaces the first, over real TCP and disks.
func TestNodeMembersComeAndGo(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a", "b", "c")
	c.change = func(cfg *raft.Config) { cfg.Join = true }
	a := c.start(c.config("a", "a"))
	require.NoError(t, a.Found(ctx))
	c.add(ctx, 1)
	events := a.Events(ctx)
	for _, id := range []coterie.NodeID{"b", "c"} {
		c.start(c.config(id, "a"))
		c.admin(ctx, func(n *raft.Node) error { return n.AddLearner(ctx, id, c.Address[id]) })
		c.admin(ctx, func(n *raft.Node) error { return n.Promote(ctx, id) }) // waits until it has caught up
	}
	require.Equal(t, "3", c.add(ctx, 2))
	_, err := c.onLeader(ctx, func(n *raft.Node) ([]byte, error) { return nil, n.Remove(ctx, "x") })
	require.ErrorIs(t, err, raft.ErrInvalidChange)
	c.admin(ctx, func(n *raft.Node) error { return n.TransferLeadership(ctx, "b") })
	c.admin(ctx, func(n *raft.Node) error { return n.Remove(ctx, "a") })
	c.stop("a")
	require.Equal(t, "6", c.add(ctx, 3))
	c.stop("b")
	c.start(c.config("b", "a")) // its journal knows better who the members are
	require.Equal(t, "10", c.add(ctx, 4))
	require.Equal(t, "b c", c.running["c"].Metrics().Members.String())
	configs := 0
	for e := range events {
		if change, ok := e.(raft.ConfigChanged); ok && change.Committed {
			configs++
		}
	}
	require.GreaterOrEqual(t, configs, 4)
}

// TestNodeSessionAppliesOnce repeats a command after its response was lost, to another leader, when all nodes have been
// restarted from snapshots: the table of sessions is among what they hold (CurvineIO/curvine#676).
func TestNodeSessionAppliesOnce(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a", "b", "c")
	ids := []coterie.NodeID{"a", "b", "c"}
	for _, id := range ids {
		c.start(c.config(id, ids...))
	}
	c.add(ctx, 10)
	tag := consensus.Tag{Seq: 1, Low: 1}
	c.admin(ctx, func(n *raft.Node) (err error) {
		tag.Session, err = n.OpenSession(ctx)
		return err
	})
	var result []byte
	propose := func(n *raft.Node) (err error) {
		result, err = n.ProposeAs(ctx, tag, []byte("1"))
		return err
	}
	c.admin(ctx, propose) // and nobody hears the response
	for _, id := range ids {
		require.NoError(t, c.running[id].Snapshot(ctx))
	}
	for _, id := range ids {
		c.stop(id)
	}
	for _, id := range ids {
		c.start(c.config(id, ids...))
	}
	c.admin(ctx, propose)
	require.Equal(t, "11", string(result))
	require.Equal(t, "12", c.add(ctx, 1))
}

// TestNodeRestartsAtAnotherAddress moves a node to another address: the leader is told, and the node counts again.
func TestNodeRestartsAtAnotherAddress(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a", "b", "c")
	ids := []coterie.NodeID{"a", "b", "c"}
	for _, id := range ids {
		c.start(c.config(id, ids...))
	}
	c.add(ctx, 1)
	c.awaitCounted(ctx)
	c.admin(ctx, func(n *raft.Node) error {
		if n.Status().ID == "a" {
			return nil
		}
		return n.TransferLeadership(ctx, "a")
	})
	c.stop("c")
	c.Address["c"] = testkit.Address(t)
	c.start(c.config("c", ids...))
	c.admin(ctx, func(n *raft.Node) error {
		return n.Reconfigure(ctx, raft.Change{Set: []raft.Member{{ID: "c", Address: c.Address["c"]}}})
	})
	c.stop("b")
	require.Equal(t, "3", c.add(ctx, 2), "with c at its new address")
}

// TestStartNamesTheField checks that a bad Config is rejected and that the error says why.
func TestStartNamesTheField(t *testing.T) {
	good := raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": "127.0.0.1:0"}, Dir: t.TempDir(), StateMachine: &counter{},
	}
	for field, spoil := range map[string]func(*raft.Config){
		"ID":                func(c *raft.Config) { c.ID = "" },
		"Voters":            func(c *raft.Config) { c.Voters = nil },
		"StateMachine":      func(c *raft.Config) { c.StateMachine = nil },
		"Dir":               func(c *raft.Config) { c.Dir = "" },
		"Listen":            func(c *raft.Config) { c.Voters = map[coterie.NodeID]string{"a": "", "b": ""} },
		"Witnesses":         func(c *raft.Config) { c.Witnesses = map[coterie.NodeID]string{"a": ""} },
		"ClockDrift":        func(c *raft.Config) { c.ClockDrift = 0.7 },
		"HeartbeatInterval": func(c *raft.Config) { c.HeartbeatInterval = time.Minute },
		"MaxMessageBytes":   func(c *raft.Config) { c.MaxMessageBytes = -1 },
		"QuiesceAfter":      func(c *raft.Config) { c.QuiesceAfter = -1 },
	} {
		cfg := good
		spoil(&cfg)
		_, err := raft.Start(cfg)
		require.ErrorContains(t, err, field)
	}
}

// TestNodeEventsAreBounded: a reader that does not read misses the oldest events, and is told how many.
func TestNodeEventsAreBounded(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	c := newNodes(t, "a")
	c.change = func(cfg *raft.Config) {
		cfg.ElectionTimeout, cfg.HeartbeatInterval = 100*time.Millisecond, 10*time.Millisecond
	}
	a := c.start(c.config("a", "a"))
	c.add(ctx, 1)
	events := a.Events(ctx)
	const changes = 200 // each is told when it is appended and when it is committed
	for i := range changes {
		require.NoError(t, a.Reconfigure(ctx, raft.Change{Set: []raft.Member{{ID: "a", Priority: i + 1}}}))
	}
	require.NoError(t, a.Close())
	seen, missed := 0, 0
	for e := range events {
		switch e := e.(type) {
		case raft.EventsMissed:
			require.Zero(t, seen, "told first")
			missed += e.Missed
		case raft.ConfigChanged:
			seen++
			if e.Committed {
				require.Equal(t, (seen+missed)/2, e.Members.Members[0].Priority)
			}
		}
	}
	require.Equal(t, 2*changes, seen+missed)
	require.Equal(t, 256, seen)
}

// countingContext counts the functions that wait for its end.
type countingContext struct {
	context.Context
	done    chan struct{}
	waiting int
}

func (c *countingContext) Done() <-chan struct{} { return c.done }

func (c *countingContext) AfterFunc(func()) (stop func() bool) {
	c.waiting++
	return func() bool {
		c.waiting--
		return true
	}
}

// TestNodeEventsLeaveNothingBehind: a reader that stops is forgotten, also by a context that goes on.
func TestNodeEventsLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	c := newNodes(t, "a")
	a := c.start(c.config("a", "a"))
	ctx := &countingContext{Context: t.Context(), done: make(chan struct{})}
	for i := range 3 {
		events := a.Events(ctx)
		c.add(replicatest.Context(t), 1)
		require.NoError(t, a.Reconfigure(replicatest.Context(t), raft.Change{Set: []raft.Member{{ID: "a", Priority: i + 1}}}))
		for range events {
			break
		}
	}
	require.Zero(t, ctx.waiting)
}

// TestClusterOfOneNeedsNoAddress: nobody would connect to it.
func TestClusterOfOneNeedsNoAddress(t *testing.T) {
	t.Parallel()
	ctx := replicatest.Context(t)
	cfg := raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: t.TempDir(),
		ElectionTimeout: time.Hour, // the node must lead without waiting for it
	}
	for _, want := range []string{"1", "2"} {
		cfg.StateMachine = &counter{}
		n, err := raft.Start(cfg)
		require.NoError(t, err)
		session, err := n.NewSession(ctx)
		require.NoError(t, err)
		got, err := session.Propose(ctx, []byte("1"))
		require.NoError(t, err)
		require.Equal(t, want, string(got))
		require.NoError(t, n.Close())
	}

	cfg.Voters["b"] = "127.0.0.1:1"
	_, err := raft.Start(cfg)
	require.ErrorContains(t, err, "Listen")
}
