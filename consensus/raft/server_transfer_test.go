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

func TestRestartedVoterGetsNoHandoverBeforeItHasApplied(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	loading := accepted(1, 0)
	loading.applied = 0
	a.hear("b", loading)
	a.Transfer(g.now, 1, "b")
	a.ready()
	require.Empty(t, g.take(kindTimeoutNow, "b"))
	a.hear("b", accepted(1, 0))
	a.hear("b", accepted(1, 0))
	require.Len(t, g.take(kindTimeoutNow, "b"), 1)
}

func TestTargetThatIsFitLateGetsAWholeTimeoutForTheLog(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	g.cut["b"] = true
	a.Disconnected(g.now, "b")
	a.Transfer(g.now, 1, "b")
	g.advance(3 * testTimeout / 4)
	a.propose(2, "x")
	a.hear("b", accepted(1, 0))
	g.advance(3 * testTimeout / 4)
	require.Empty(t, find[Done](a))
	require.ErrorIs(t, a.await(1), ErrTransferFailed)
}

func TestFailedHandoverToAPreferredVoterIsRepeatedRarely(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	g.lose = ofKind(kindTimeoutNow)
	a.change(Change{Set: []Member{{ID: "b", Priority: 1}}})
	g.advance(10 * testTimeout)
	require.EqualValues(t, 1, a.Metrics().Transfers)
	g.advance(2 * testTimeout)
	require.EqualValues(t, 2, a.Metrics().Transfers)
}

func TestTimeoutNowIsRepeatedAFewTimes(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	sent := 0
	g.lose = func(m mail) bool {
		if m.kind() == kindTimeoutNow {
			sent++
		}
		return m.kind() == kindTimeoutNow
	}
	a.Transfer(g.now, 1, "b")
	for range 300 { // responses cause no repeats
		g.heartbeat("a")
		g.advance(testTimeout / 100)
	}
	require.Contains(t, []int{5, 6}, sent, "late ticks may push the last repeat past the deadline")
	require.ErrorIs(t, a.await(1), ErrTransferFailed)
}

func TestLateTimeoutNowCausesNoSecondElection(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	late := message{kind: kindTimeoutNow, term: a.Metrics().Term}
	a.Transfer(g.now, 1, "b")
	require.NoError(t, a.await(1))
	g.advance(testTimeout / 8)
	b.hear("a", late)
	b.Transfer(g.now, 2, "a")
	require.NoError(t, b.await(2))
	g.deliver()

	b.hear("a", late) // its sender leads again
	g.advance(2 * testTimeout)
	require.Equal(t, Leader, a.Metrics().Role)
	require.Equal(t, late.term+2, a.Metrics().Term)
}

func TestPriorityBeginsNoHandover(t *testing.T) {
	preferred := []Member{{ID: "b", Priority: 1}}
	for name, change := range map[string]Change{
		"to a learner":                    {Set: []Member{{ID: "b", Priority: 1, Role: Learner}}},
		"by a leader that removes itself": {Set: preferred, Remove: []coterie.NodeID{"a"}},
		"in a joint configuration":        {Set: preferred, Remove: []coterie.NodeID{"c", "d"}},
	} {
		g, a, _ := settled(t, 5, nil)
		g.cut["c"], g.cut["d"], g.cut["e"] = true, true, true
		a.Reconfigure(g.now, 1, change)
		g.advance(testTimeout / 2)
		require.EqualValues(t, 2, a.Metrics().LastIndex, name)
		require.Zero(t, a.Metrics().Transfers, name)
	}
}

func TestNewLeaderCommitsBeforeItPrefersAnother(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	a.change(Change{Set: []Member{{ID: "b", Priority: 1}}})
	g.advance(testTimeout)
	g.lose = func(x mail) bool { return x.kind() == kindAppendReply && x.from != "b" }
	a.hear("b", message{kind: kindTimeoutNow, term: b.Metrics().Term})
	g.advance(testTimeout / 2)
	require.Equal(t, Leader, a.Metrics().Role)
	require.EqualValues(t, 1, a.Metrics().Transfers, "only the first handover to b")
}

func TestClosingLeaderHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		voters := map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
		nodes := map[coterie.NodeID]*Node{}
		for id := range voters {
			link := network.Join(id)
			n, err := Start(Config{ID: id, Voters: voters, Dir: t.TempDir(), Transport: link, StateMachine: nothing{}})
			require.NoError(t, err)
			defer func() { require.NoError(t, errors.Join(n.Close(), link.Close())) }()
			nodes[id] = n
		}
		time.Sleep(10 * time.Second)
		old := nodes["a"].Metrics().Leader
		require.NoError(t, nodes[old].Close())
		synctest.Wait()
		delete(nodes, old)
		for _, n := range nodes {
			require.Contains(t, nodes, n.Metrics().Leader)
		}
	})
}

func TestHandoverPassesOverAVoterWhoseApplyHangs(t *testing.T) {
	for hung, ready := range map[coterie.NodeID]coterie.NodeID{"b": "c", "c": "b"} {
		g, a, _ := settled(t, 3, nil)
		g.nodes[hung].lazy = true
		a.write("x")
		g.advance(testTimeout / 2)
		a.Transfer(g.now, 1, "")
		require.NoError(t, a.await(1))
		require.Equal(t, Leader, g.nodes[ready].Metrics().Role)
	}
}
