package paxos

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// reads asks for a read, and reports whether the response comes at once.
func (n *lone) reads() bool {
	n.sent, n.events = nil, nil
	n.Read(n.now, 1)
	n.ready()
	return n.hasRead()
}

func (n *lone) hasRead() bool { return len(emitted[consensus.ReadAt](n.events)) > 0 }

func TestReadCountsTheNewestPossibleRoundOfEachMember(t *testing.T) {
	n := newLone(t, "a", "b", "c", "d", "e")
	b := n.wins("b", "c")
	n.receive("d", message{kind: kindAccepted, ballot: b, round: 100})
	require.False(t, n.reads())
	n.echo("b")
	require.False(t, n.hasRead(), "d has answered a round that had not begun")
	n.receive("b", message{kind: kindAccepted, ballot: b, round: 1})
	n.echo("c")
	require.True(t, n.hasRead(), "the late response of b takes nothing back")
}

func TestVotesRenewTheLease(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.cfg.LeaseReads = true
	n.boot()
	b := n.wins("b")
	n.now = n.now.Add(electionTime / 2)
	n.submit("x")
	n.receive("b", message{kind: kindAccepted, ballot: b, round: n.sentTo("b", kindAccept)[0].round, spans: []span{{1, 1}}})
	n.now = n.now.Add(electionTime * 3 / 4)
	require.True(t, n.reads())
}

func TestLeaseServesNoReadBeforeTheInheritedSlotsAreChosen(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.cfg.LeaseReads = true
	n.boot()
	n.receive("b", acceptOf(leaderB, 1, "x"))
	n.wins("c")
	n.echo("c")
	require.False(t, n.reads())
	n.echo("c", span{1, 1})
	require.Equal(t, []consensus.ReadAt{{ID: 1, Index: 1}}, emitted[consensus.ReadAt](n.events))
}

func TestResponseToAFormerIncarnationServesNoRead(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	ask := func() message {
		n.receive("b", heartbeatOf(leaderB, 0))
		n.reads()
		question := n.sentTo("b", kindRead)[0]
		return message{kind: kindReadReply, ballot: leaderB, leading: true, epoch: question.epoch, question: question.question}
	}
	previous := ask()
	n.crash()
	current := ask()
	n.receive("b", previous)
	require.False(t, n.hasRead())
	n.receive("b", current)
	require.True(t, n.hasRead())
}

func TestFollowerAsksOnlyWhileAReadWaitsAndALeaderIsKnown(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", heartbeatOf(leaderB, 0))
	n.reads()
	n.now = n.now.Add(2 * electionTime)
	n.receive("b", heartbeatOf(leaderB, 0))
	n.after(0)
	require.Len(t, emitted[consensus.Rejected](n.events), 1)
	require.Empty(t, n.sent)

	n.reads()
	n.receive("b", message{kind: kindPrepare, ballot: Ballot{4, "b"}, first: 1})
	n.after(beatTime)
	require.Empty(t, n.sent)
}

func TestFrequentReadsDelayNoResend(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.leads("b")
	n.submit("x")
	for id := range uint64(10) {
		n.Read(n.now, id+2)
		n.after(beatTime / 2)
		n.echo("b")
	}
	require.NotZero(t, n.Metrics().Resent)
}

// A lease that former members have granted says nothing of who leads the new ones: these have promised the leader a
// ballot, but no silence, and may elect another at once.
func TestLeaseIsNotInherited(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.cfg.Alpha, n.cfg.LeaseReads = 8, true
	n.boot()
	b := n.leads("b")
	answered := func(id uint64) bool {
		n.Read(n.now, id)
		n.ready()
		for _, e := range n.events {
			if r, ok := e.(consensus.ReadAt); ok && r.ID == id {
				return true
			}
		}
		return false
	}
	accepted := func(from coterie.NodeID, first, last, knows uint64) {
		n.receive(from, message{
			kind: kindAccepted, ballot: b, chosen: knows, round: n.state.lead.round, spans: []span{{first, last}},
		})
	}
	n.receive("b", message{kind: kindAccepted, ballot: b, round: n.state.lead.round})
	require.True(t, answered(6), "by the lease of a and b")
	n.reconfigure(5, "a", "d", "e")
	accepted("b", 1, 1, 0)
	accepted("b", 2, 8, 8)
	n.receive("d", message{kind: kindPromise, willing: true, ballot: b, first: n.state.candidacy.promiseOf("d").next})
	require.EqualValues(t, 8, n.state.chosen)
	require.True(t, n.state.lead.current(), "the leader knows all there is")

	// What d has promised does not keep it from electing another.
	d := newLone(t, "d", "a", "e")
	d.receive("a", message{kind: kindPrepare, ballot: b, first: 1})
	other := d.receive("e", message{kind: kindPrepare, ballot: Ballot{b.Round + 1, "e"}, first: 1})
	require.Equal(t, kindPromise, other[0].kind)

	require.False(t, answered(7), "neither d nor e has granted one")
	n.after(n.state.cfg.HeartbeatInterval)
	accepted("d", 9, 9, 8)
	require.True(t, answered(8))
	n.after(500 * time.Millisecond)
	require.True(t, answered(9), "by the lease of a and d")
}

// The leader b has handed the cluster over to this node, and may not know yet that it is done.
func TestSoleMemberKeepsTheLeaseOfItsPredecessor(t *testing.T) {
	n := newLone(t, "a", "b")
	n.receive("b", heartbeatOf(leaderB, 100))
	n.install(membersOf("a")...)
	n.crash()
	require.Zero(t, n.Metrics().Polls)
	n.pass(2 * electionTime)
	require.True(t, n.Metrics().Leads)
}
