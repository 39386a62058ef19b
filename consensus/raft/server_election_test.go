package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// preCandidate returns a node that has asked in vain for the pre-votes of term 2.
func preCandidate(t *testing.T, n int) (*group, *member) {
	t.Helper()
	g, _, b := settled(t, n, nil)
	b.tick(2 * testTimeout)
	require.Equal(t, PreCandidate, b.Metrics().Role)
	g.mail = nil
	return g, b
}

// candidate returns a node that has only its own vote in term 2.
func candidate(t *testing.T, n int) (*group, *member) {
	t.Helper()
	g, _, b := settled(t, n, nil)
	b.hear("a", message{kind: kindTimeoutNow, term: 1})
	g.lose = ofKind(kindVote)
	g.deliver()
	require.Equal(t, Candidate, b.Metrics().Role)
	return g, b
}

func TestResponseToAnotherElectionDoesNotCount(t *testing.T) {
	for name, tc := range map[string]struct {
		begin    func(*testing.T, int) (*group, *member)
		response message
	}{
		"pre-vote of an earlier term":     {preCandidate, message{term: 1, pre: true}},
		"vote to a pre-candidate":         {preCandidate, message{term: 1}},
		"abstention from a vote":          {preCandidate, message{term: 1, rejected: true, lost: 7}},
		"pre-vote to a candidate":         {candidate, message{term: 3, pre: true}},
		"abstention from a past pre-vote": {candidate, message{term: 2, pre: true, rejected: true, lost: 7}},
	} {
		t.Run(name, func(t *testing.T) {
			g, b := tc.begin(t, 2)
			before := b.Metrics()
			tc.response.kind = kindVoteReply
			b.hear("a", tc.response)
			require.Equal(t, before, b.Metrics())
			require.Empty(t, g.mail)
		})
	}
}

func TestRejectedCandidateFollows(t *testing.T) {
	_, b := candidate(t, 3)
	b.hear("a", message{kind: kindVoteReply, term: 2, rejected: true})
	require.Equal(t, Candidate, b.Metrics().Role)
	b.hear("c", message{kind: kindVoteReply, term: 2, rejected: true})
	require.Equal(t, Follower, b.Metrics().Role)
}

func TestLostDiskIsAskedAgainOnlyIfItsVoteIsSafeAndNeeded(t *testing.T) {
	abstention := message{kind: kindVoteReply, term: 2, rejected: true, lost: 7}
	for name, tc := range map[string]struct {
		voters   int
		rejected bool
		asked    int
	}{"half have voted": {4, false, 1}, "the other has rejected": {4, true, 0}, "the election is won": {3, false, 0}} {
		t.Run(name, func(t *testing.T) {
			g, b := candidate(t, tc.voters)
			b.hear("a", abstention)
			b.hear("c", message{kind: kindVoteReply, term: 2, rejected: tc.rejected})
			require.Len(t, g.take(kindVote, "a"), tc.asked)
			if tc.voters == 4 {
				b.hear("d", abstention)
				require.Empty(t, g.take(kindVote, "a"), "once is enough")
			}
		})
	}
}

func TestVoteWithoutAMajorityDoesNotDelayTheNextCampaign(t *testing.T) {
	g, b := candidate(t, 4)
	due := b.Ready().Wake
	g.now = g.now.Add(testTimeout / 2)
	b.hear("c", message{kind: kindVoteReply, term: 2})
	require.Equal(t, due, b.Ready().Wake)
}

func TestRemovedVoterCampaignsUntilItsRemovalIsCommitted(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	b.hear("a", carrying(message{term: 1, prevIndex: 1, prevTerm: 1, commit: 1, configIndex: 2}, entryOf(cluster(b.admission.ident.group(), "a", "c"))))
	b.tick(2 * testTimeout)
	require.Len(t, g.take(kindVote, "c"), 1, "a voter of both configurations is asked once")

	b.hear("a", message{kind: kindAppend, term: 1, prevIndex: 2, prevTerm: 1, commit: 2, configIndex: 2})
	b.tick(2 * testTimeout)
	require.Empty(t, g.take(kindVote, "c"))
	require.Zero(t, b.Ready().Wake, "it has nothing to wait for")
}

func TestOnlyTheLeaderMakesAVoterCampaign(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	a.change(Change{Set: []Member{{ID: "c", Role: Learner}}})
	g.heartbeat("a")
	c := g.nodes["c"]
	b.hear("c", message{kind: kindTimeoutNow, term: 1})
	b.hear("a", message{kind: kindTimeoutNow})
	c.hear("a", message{kind: kindTimeoutNow, term: 1})
	require.Zero(t, b.Metrics().Campaigns+c.Metrics().Campaigns)
}

func TestLoadingNodeLetsOneTimeoutPass(t *testing.T) {
	g, a, c := lagging(t)
	c.lazy = true
	g.advance(testTimeout)
	require.Equal(t, a.Metrics().LastIndex, c.Metrics().LastIndex)
	c.tick(2 * testTimeout)
	require.Equal(t, Follower, c.Metrics().Role)
	c.tick(2 * testTimeout)
	require.Equal(t, PreCandidate, c.Metrics().Role)
}

func TestLoadingNodeAloneLeadsAtOnce(t *testing.T) {
	g, a, _ := settled(t, 1, nil)
	a.write("x")
	a.snapshot()
	a.lazy = true
	a.crash()
	a.tick(0)
	g.deliver()
	require.Equal(t, Leader, a.Metrics().Role)
}

func TestPromiseOfALongerTimeoutOutlivesARestart(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	g.cut["b"] = true
	b.cfg.ElectionTimeout = 10 * testTimeout
	b.crash()
	b.cfg.ElectionTimeout = testTimeout
	b.crash()
	g.cut["b"] = false
	b.tick(5 * testTimeout)
	b.hear("c", message{kind: kindVote, term: 2, lastIndex: 1, lastTerm: 1})
	require.EqualValues(t, 1, b.Metrics().VotesIgnored)
}

func TestLongerPromiseBindsACandidateAndOutlivesTwoRestarts(t *testing.T) {
	_, _, b := settled(t, 3, func(cfg *Config) { cfg.LeaseReads = true })
	b.cfg.ElectionTimeout = 10 * testTimeout
	b.crash()
	b.cfg.ElectionTimeout = testTimeout
	for range 2 {
		b.crash()
		b.hear("a", message{kind: kindAppend, term: 1})
		b.tick(5 * testTimeout)
		require.Equal(t, Follower, b.state.role)
		require.True(t, b.server.timer.protectsLeader())
	}
	b.tick(5 * testTimeout)
	require.Equal(t, PreCandidate, b.state.role)
	b.crash()
	b.tick(2 * testTimeout)
	require.Equal(t, PreCandidate, b.state.role, "the promise has ended for good")
}

func TestClosedConnectionOfAnotherNodeHastensNoCampaign(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	b.Disconnected(g.now, "c")
	b.tick(testTimeout / 2)
	require.Zero(t, b.Metrics().PreCampaigns)

	g = newGroup(t, 3, nil)
	b = g.nodes["b"]
	b.Disconnected(g.now, "")
	b.tick(testTimeout / 2)
	require.Zero(t, b.Metrics().PreCampaigns, "the node knows no leader")
}

// The previous leader had no lease. A chunk of a snapshot does not say whether the new leader has one.
func TestClosedConnectionWaitsForTheLeaseOfANewLeader(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	b.hear("c", firstChunk(2, b.Metrics().Members))
	b.Disconnected(g.now, "c")
	b.tick(testTimeout / 2)
	require.Zero(t, b.Metrics().PreCampaigns)
}

func TestOrphanGivesWayOnlyOnce(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	b.Disconnected(g.now, "a")
	for range 4 {
		b.hear("c", message{kind: kindVote, term: 2, pre: true, lastIndex: 1, lastTerm: 1})
		b.tick(testTimeout / 2)
	}
	require.NotZero(t, b.Metrics().PreCampaigns)
}

func TestCampaigningOrphanAsksAWeakerRivalAgain(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	weaker := message{kind: kindVote, term: 2, pre: true}
	b.Disconnected(g.now, "a")
	b.hear("c", weaker)
	require.Empty(t, g.take(kindVote, "c"), "it does not campaign yet")
	b.tick(testTimeout / 2)
	require.Len(t, g.take(kindVote, "c"), 1)
	b.hear("c", message{kind: kindVote, term: 1, pre: true, lastIndex: 1, lastTerm: 1})
	require.Empty(t, g.take(kindVote, "c"), "this rival lacks only the term")
	b.hear("c", weaker)
	require.Len(t, g.take(kindVote, "c"), 1)
}

func TestDeposedLeaderNamesItsSuccessor(t *testing.T) {
	for _, k := range []kind{kindAppend, kindSnapshot} {
		g, a, _ := settled(t, 3, nil)
		a.Read(g.now, 1)
		m := firstChunk(2, a.Metrics().Members)
		m.kind, m.chunk = k, nil
		m.prevIndex, m.prevTerm = m.snapIndex, m.snapTerm
		a.hear("b", m)
		require.Equal(t, []consensus.Rejected{{ID: 1, Err: &coterie.NotLeaderError{Leader: "b"}}}, find[consensus.Rejected](a), k)
	}
}
