package raft

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// TestWipedMajorityFoundsNoSecondCluster: b and c lose their disks. They wait for the cluster of a, also while a is silent, until a
// is wiped too.
func TestWipedMajorityFoundsNoSecondCluster(t *testing.T) {
	g := newGroup(t, 3, nil)
	a, b, c := g.elect("a"), g.nodes["b"], g.nodes["c"]
	g.commit("x")
	b.wipe()
	c.wipe()
	for _, m := range []*member{a, b, c} {
		m.crash()
	}
	g.advance(3 * testTimeout)
	g.cut["a"] = true
	g.advance(30 * testTimeout)
	require.Zero(t, b.state.metrics.Campaigns+c.state.metrics.Campaigns)
	require.Equal(t, []ClusterExists{{ID: "a"}}, find[ClusterExists](b))
	g.cut["a"] = false
	a.wipe()
	a.crash()
	g.commit("y")
}

// TestFoundersWaitForAForeignVoter: the cluster of a does not list b and c. It holds them back only while a answers, and leaves
// nothing behind.
func TestFoundersWaitForAForeignVoter(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.commit("trial")
	for _, id := range []coterie.NodeID{"b", "c"} {
		cfg := g.nodes["a"].cfg
		cfg.ID, cfg.Voters = id, map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
		g.add(cfg)
	}
	b, c := g.nodes["b"], g.nodes["c"]
	g.advance(30 * testTimeout)
	for _, m := range []*member{b, c} {
		require.Zero(t, m.state.term)
		require.False(t, m.server.follow.removed())
	}
	g.cut["a"] = true
	g.advance(6 * testTimeout)
	g.commit("x")
	require.Equal(t, []string{"x"}, b.applied)
}

func TestSilentVoterDelaysNoFounder(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.cut["a"] = true
	g.advance(2 * testTimeout)
	require.NotEmpty(t, g.nodes["b"].state.leader)
}

func joining(cfg *Config) { cfg.Join = true }

func (m *member) found() {
	require.NoError(m.g.t, m.Found(m.g.now))
	m.ready()
}

// requireNoCluster lets much time pass, and demands that no node has an entry.
func (g *group) requireNoCluster() {
	g.t.Helper()
	g.advance(30 * testTimeout)
	for id, m := range g.nodes {
		require.Zero(g.t, m.state.log.last(), id)
		require.Empty(g.t, m.state.leader, id)
	}
}

func TestJoiningNodesWaitForFound(t *testing.T) {
	for _, size := range []int{1, 2, 3, 5} {
		g := newGroup(t, size, joining)
		g.requireNoCluster()
		a := g.nodes["a"]
		a.found()
		g.advance(testTimeout / 10)
		require.Equal(t, Leader, a.state.role, "it campaigns at once")
		g.commit("x")
		g.advance(testTimeout)
		for id, m := range g.nodes {
			require.Equal(t, []string{"x"}, m.applied, id)
			require.Equal(t, a.admission.ident.group(), m.admission.ident.group(), id)
			require.Equal(t, g.ids, m.state.conf.Voters(), id)
			require.Zero(t, m.state.metrics.DiskLosses+m.state.metrics.LostDisks, id)
		}
	}
}

func TestPermissionToFoundLapses(t *testing.T) {
	for name, end := range map[string]func(g *group){
		"time":    func(g *group) { g.advance(testTimeout) },
		"restart": func(g *group) { g.nodes["a"].crash() },
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 3, joining)
			g.cut["a"] = true
			g.nodes["a"].found()
			g.advance(testTimeout / 10)
			end(g)
			g.cut["a"] = false
			g.requireNoCluster()
			g.nodes["a"].found()
			g.commit("x")
		})
	}
}

// The founder crashes before the sync of its first entry, and reaches only b. Node b has not voted, so it could not campaign with
// that entry. The entry would also forbid another call of Found.
func TestFounderLosesItsFirstEntry(t *testing.T) {
	g := newGroup(t, 3, joining)
	a, b := g.nodes["a"], g.nodes["b"]
	g.lose = func(m mail) bool {
		a.hung = a.hung || m.kind() == kindVoteReply && !m.decode().pre && m.from == "c"
		return m.to == "b" && m.kind() == kindVote || m.to == "c" && m.kind() == kindAppend
	}
	a.found()
	g.advance(testTimeout / 10)
	require.Equal(t, Leader, a.state.role)
	a.crash()
	g.lose = nil
	require.Zero(t, a.state.log.last())
	require.Zero(t, b.state.log.last())
	g.advance(testTimeout)
	a.found()
	g.commit("x")
}

func TestFoundIsIgnored(t *testing.T) {
	t.Run("by a node with a log", func(t *testing.T) {
		g := newGroup(t, 3, joining)
		g.nodes["a"].found()
		g.commit("x")
		b := g.nodes["b"]
		b.cfg.Voters = map[coterie.NodeID]string{"b": ""}
		b.crash()
		before, records := b.Metrics(), len(b.journal)
		b.found()
		b.Tick(g.now)
		require.Equal(t, before, b.Metrics())
		require.Len(t, b.journal, records)
	})
	t.Run("by a node that is no voter", func(t *testing.T) {
		g := newGroup(t, 3, func(cfg *Config) { cfg.Join, cfg.Voters = true, map[coterie.NodeID]string{"b": "", "c": ""} })
		g.nodes["a"].found()
		g.requireNoCluster()
	})
}

// A caller may hold outdated answers. The wiped majority still founds no second cluster beside a voter that has data.
func TestFoundYieldsToAnExistingCluster(t *testing.T) {
	g := newGroup(t, 3, joining)
	a, b, c := g.nodes["a"], g.nodes["b"], g.nodes["c"]
	a.found()
	g.commit("x")
	b.wipe()
	c.wipe()
	for _, m := range []*member{a, b, c} {
		m.crash()
	}
	for range 30 {
		g.advance(testTimeout / 2)
		b.found()
	}
	require.Zero(t, b.state.metrics.Campaigns)
}

// The cluster has grown since the Voters of the wiped node were written.
func TestFoundYieldsToACandidateOutsideVoters(t *testing.T) {
	g := newGroup(t, 3, joining)
	a := g.nodes["a"]
	a.found()
	g.commit("x")
	g.advance(testTimeout)
	g.cut["b"] = true
	a.cfg.Voters = map[coterie.NodeID]string{"a": ""}
	a.wipe()
	a.crash()
	g.advance(30 * testTimeout)
	require.ErrorContains(t, a.Found(g.now), "node c has a cluster")
	g.cut["c"] = true
	g.advance(bootstrapWait * testTimeout)
	require.NoError(t, a.Found(g.now))
}

func TestNodeFounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		voters := map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
		nodes := map[coterie.NodeID]*Node{}
		for id := range voters {
			link := network.Join(id)
			n, err := Start(Config{ID: id, Voters: voters, Join: true, Dir: t.TempDir(), Transport: link, StateMachine: nothing{}})
			require.NoError(t, err)
			defer func() { require.NoError(t, errors.Join(n.Close(), link.Close())) }()
			nodes[id] = n
		}
		time.Sleep(time.Minute)
		for _, n := range nodes {
			require.Zero(t, n.Metrics().Term)
		}
		require.NoError(t, nodes["b"].Found(t.Context()))
		time.Sleep(time.Second)
		_, err := nodes["b"].Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
		require.NoError(t, nodes["c"].Close())
		require.ErrorIs(t, nodes["c"].Found(t.Context()), coterie.ErrClosed)
	})
}
