package paxos

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// probing returns a leader with ten chosen slots that is asked to add d.
func probing(t *testing.T) *lone {
	t.Helper()
	n := newLone(t, "a", "b", "c")
	n.wins("b")
	n.submit(make([]string, 10)...)
	n.echo("b", span{1, 10})
	n.Reconfigure(n.now, 1, membersOf("a", "b", "c", "d"))
	n.ready()
	return n
}

// answerProbes answers the questions of the last input with the applied slots of some nodes. Then a heartbeat interval passes.
func (n *lone) answerProbes(applied map[coterie.NodeID]uint64) {
	n.t.Helper()
	sent := n.sent
	for i, m := range n.answers() {
		if through, ok := applied[sent[i].To]; ok && m.poll {
			n.receive(sent[i].To, message{kind: kindPromise, poll: true, ballot: m.ballot, first: m.first, chosen: through})
		}
	}
	n.echo("b")
	n.after(beatTime)
}

// commit gets one more command chosen, and keeps the open questions for answerProbes.
func (n *lone) commit() {
	n.t.Helper()
	sent := n.sent
	n.submit("x")
	n.echo("b", span{n.state.chosen + 1, n.state.chosen + 1})
	n.sent = sent
}

func TestReconfigureWaitsWhileANewMemberMakesProgress(t *testing.T) {
	n := probing(t)
	for beat := range uint64(100) {
		require.Empty(t, emitted[Done](n.events), "after %d heartbeats", beat)
		n.answerProbes(map[coterie.NodeID]uint64{"b": 10, "d": min(beat/10, 6)})
	}
	require.ErrorContains(t, emitted[Done](n.events)[0].Err, `too slow ["d"]`)
}

func TestProgressOfAReadyMemberDoesNotProlongReconfigure(t *testing.T) {
	n := probing(t)
	for range probeTimeouts * electionTime / beatTime {
		n.commit()
		n.answerProbes(map[coterie.NodeID]uint64{"b": n.state.chosen, "c": n.state.chosen})
	}
	require.ErrorContains(t, emitted[Done](n.events)[0].Err, `no response from ["d"]`)
}

func TestNewMemberMustKeepUpWithTheLeader(t *testing.T) {
	n := probing(t)
	n.commit()
	for _, applied := range []uint64{0, 0, 10} {
		n.answerProbes(map[coterie.NodeID]uint64{"b": 11, "d": applied})
	}
	require.EqualValues(t, 11, n.Metrics().LastSlot)
	n.answerProbes(map[coterie.NodeID]uint64{"b": 11, "d": 11})
	require.EqualValues(t, 12, n.Metrics().LastSlot)
}

func TestNewMemberThatFallsSilentIsNotAdded(t *testing.T) {
	n := probing(t)
	n.answerProbes(map[coterie.NodeID]uint64{"d": 10})
	for range 20 {
		n.answerProbes(nil)
	}
	for range 10 {
		n.answerProbes(map[coterie.NodeID]uint64{"b": 10, "c": 10})
	}
	require.EqualValues(t, 10, n.Metrics().LastSlot)
}

func TestOnlyTheAnswerToAnOpenQuestionConfirmsAnAddress(t *testing.T) {
	n, b := addressed(t)
	n.Reconfigure(n.now, 1, []Member{{ID: "a"}, {"b", "b:2"}})
	n.receive("b", message{kind: kindPromise, poll: true, ballot: b, first: 1})
	n.after(beatTime)
	n.receive("b", message{kind: kindPromise, poll: true, ballot: Ballot{b.Round - 1, "a"}, first: 1})
	require.Zero(t, n.Metrics().LastSlot)
	n.receive("b", message{kind: kindPromise, poll: true, ballot: b, first: 1})
	require.EqualValues(t, 1, n.Metrics().LastSlot)
}

func TestLeaderDoesNotBlameItsOwnNewAddress(t *testing.T) {
	n, b := addressed(t)
	n.Reconfigure(n.now, 1, []Member{{"a", "a:2"}, {ID: "b"}, {ID: "d"}})
	n.run(b, 100)
	err := emitted[Done](n.events)[0].Err
	require.ErrorIs(t, err, ErrNotCaughtUp)
	require.NotContains(t, err.Error(), "new addresses")
}

func TestUnsureNodeOfRelease2IsAddedOnceItHasCaughtUp(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.wins("b")
	n.settings = []greeting.Setting{greeting.Least(unsure, 1)} // of d, which has not greeted yet
	n.Reconfigure(n.now, 1, membersOf("a", "b", "c", "d"))
	n.ready()
	n.answerProbes(map[coterie.NodeID]uint64{"b": 0, "c": 0})
	require.Zero(t, n.Metrics().LastSlot)
	for range 5 {
		n.answerProbes(map[coterie.NodeID]uint64{"d": 0})
	}
	require.EqualValues(t, 1, n.Metrics().LastSlot)
}

func TestMemberWithALostDiskDoesNotBlockReconfigure(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	wiped := greeting.NewGate(greeting.Config{ID: "c", Peers: []coterie.NodeID{"a"}})
	wiped.Say(greeting.Folder{Incarnations: []greeting.ID{9}}, false, greeting.Least(unsure, 1))
	n.friends["c"] = wiped.Peers
	n.crash()
	n.wins("b")
	n.reconfigure(1, "a", "b", "c", "d")
	require.EqualValues(t, 1, n.Metrics().LastSlot)
}

func TestClusterWithoutIdentityAddsANodeOfRelease1(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.silent = "c"
	n.legacy()
	n.wins("b")
	n.silent = "d"
	n.reconfigure(1, "a", "b", "c", "d")
	require.EqualValues(t, 2, n.Metrics().LastSlot)
}
