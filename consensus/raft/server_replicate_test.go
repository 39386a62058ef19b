package raft

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
)

// accepted returns the response of a follower in term 1 that has and has applied the log through an index.
func accepted(index, round uint64) message {
	return message{kind: kindAppendReply, term: 1, matchIndex: index, hasApplied: true, applied: index, round: round, configIndex: 1}
}

func TestLeaderGoesBackOnlyForARejectionThatIsNews(t *testing.T) {
	for name, tc := range map[string]struct {
		index, round uint64
		rejections   uint64
		claims       int
	}{
		"of an entry in flight":             {index: 3, round: 1000, rejections: 1},
		"of an entry that was not sent":     {index: 5, round: 1000},
		"from before the acknowledgement":   {index: 2, round: 1},
		"contradicting the acknowledgement": {index: 2, round: 1000, claims: 1},
	} {
		t.Run(name, func(t *testing.T) {
			g, a, _ := settled(t, 3, nil)
			a.write("acknowledged")
			a.propose(1, "in")
			a.propose(2, "flight")
			require.Equal(t, PeerMetrics{ID: "b", Mode: "replicate", Match: 2, Next: 5, InflightBytes: 8}, a.progress("b"))
			a.hear("b", message{kind: kindAppendReply, term: 1, rejected: true, rejectedIndex: tc.index, agreeIndex: 1, agreeTerm: 1, round: tc.round, configIndex: 1})
			require.Equal(t, tc.rejections, a.Metrics().Refusals)
			require.Len(t, g.take(kindVerifyMatch, "b"), tc.claims)
		})
	}
}

func TestProbeGoesOnUntilTheLogsMeet(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	g.cut["c"] = true
	a.write("x", "y")
	a.Transfer(g.now, 1, "b")
	require.NoError(t, a.await(1))
	response := accepted(1, 0)
	response.term = 2
	b.hear("c", response)
	require.Equal(t, "probe", b.progress("c").Mode)
	require.Len(t, g.take(kindAppend, "c"), 1)
}

func TestEntriesReplaceTheHeartbeatAndAreEncodedOnce(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	for _, entries := range []int{1, 0} {
		for range entries {
			a.Propose(g.now, 1, []byte("x"))
		}
		a.tick(testTimeout / 10)
		appends := slices.DeleteFunc(g.mail, func(x mail) bool { return x.kind() != kindAppend })
		g.mail = nil
		require.Len(t, appends, 2)
		require.Equal(t, entries, appends[0].decode().count)
		require.Same(t, &appends[0].payload[0], &appends[1].payload[0])
	}
}

func TestOnlyACommitHastensTheHeartbeat(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	g.cut["c"], a.hung = true, true
	a.write("x")
	a.tick(testTimeout / 80)
	require.Empty(t, g.mail)
	a.unhang()
	g.deliver()
	a.tick(testTimeout / 80)
	g.deliver()
	require.Equal(t, []string{"x"}, b.applied)
}

func TestAddressesGoOnlyToAPeerThatMayLackThem(t *testing.T) {
	g, a, _ := settled(t, 3, func(c *Config) { c.Voters[c.ID], c.MaxMessageBytes = "host:1", 1 })
	a.propose(1, "x")
	require.Zero(t, g.count(kindIntroduce, ""), "the peers have the configuration")
	g.deliver()
	g.cut["d"] = true
	g.joiner("d")
	a.change(Change{Set: []Member{{ID: "d", Role: Learner}}})
	a.tick(testTimeout / 10)
	require.Len(t, g.take(kindIntroduce, "d"), 1, "d has never answered")
}

// Old entries may hold addresses that the members have left.
func TestAddressesPrecedeEachFlightOfOldEntries(t *testing.T) {
	g, a, _ := settled(t, 3, func(c *Config) { c.Voters[c.ID], c.MaxMessageBytes = "host:1", 1 })
	g.cut["c"] = true
	a.write(slices.Repeat([]string{"x"}, 20)...)
	a.change(Change{Set: []Member{{ID: "c", Address: "host:2"}}})
	introductions := func(response message) int {
		a.hear("c", response)
		return len(g.take(kindIntroduce, "c"))
	}
	rejection := message{kind: kindAppendReply, term: 1, rejected: true, rejectedIndex: 5, agreeIndex: 1, agreeTerm: 1, configIndex: 1}
	require.Equal(t, 1, introductions(rejection))
	require.Zero(t, introductions(rejection), "the probe is in flight")
	require.Equal(t, 1, introductions(accepted(2, 0)))
	require.Zero(t, introductions(accepted(3, 0)), "entry 4 is in flight")
}

func TestResponsesToOldRoundsKeepTheLeaderInPlace(t *testing.T) {
	_, a, _ := settled(t, 3, nil)
	for range 6 {
		a.tick(testTimeout / 2)
		a.hear("b", accepted(1, 1))
	}
	require.Equal(t, Leader, a.Metrics().Role)
}

func TestReadCountsTheNewestRoundThatWasAsked(t *testing.T) {
	g, a, _ := settled(t, 5, nil)
	a.Read(g.now, 1)
	a.ready()
	round := g.take(kindAppend, "b")[0].round
	a.hear("b", accepted(1, round))
	a.hear("b", accepted(1, round-1))
	a.hear("c", accepted(1, round+1))
	require.Empty(t, find[consensus.ReadAt](a))
	a.hear("d", accepted(1, round))
	require.Len(t, find[consensus.ReadAt](a), 1)
}

// By default a clock may be wrong by 5%, so the lease is about a tenth shorter than the timeout.
func TestReadsAfterTheLeaseAreAnsweredInOrder(t *testing.T) {
	g, a, _ := settled(t, 3, func(c *Config) { c.LeaseReads = true })
	a.tick(95 * testTimeout / 100)
	round := g.take(kindAppend, "b")[0].round
	a.Read(g.now, 1)
	a.hear("b", accepted(1, round))
	a.Read(g.now, 2)
	a.ready()
	require.Empty(t, find[consensus.ReadAt](a))
	g.deliver()
	require.Equal(t, []consensus.ReadAt{{ID: 1, Index: 1}, {ID: 2, Index: 1}}, find[consensus.ReadAt](a))
}

func TestBrokenProgressOfAPeerPanics(t *testing.T) {
	for _, tc := range []struct{ match, next uint64 }{{1, 1}, {1, 3}} {
		g, a, _ := settled(t, 3, nil)
		p := a.server.lead.peers.find("b")
		p.match, p.next = tc.match, tc.next
		require.Panics(t, func() { a.Tick(g.now) }, "%+v", tc)
	}
}

// TestRepairTakesOneRoundATerm: "one AppendEntries RPC will be required for each term with conflicting entries, rather than
// one RPC per entry" (§5.3), whichever of the two logs has the newer terms.
func TestRepairTakesOneRoundATerm(t *testing.T) {
	run := func(term uint64, n int) (terms []uint64) {
		for range n {
			terms = append(terms, term)
		}
		return terms
	}
	for name, tc := range map[string]struct {
		leader, follower []uint64 // terms after a common entry
		most             uint64
	}{
		"follower's terms are newer":  {run(1, 500), run(2, 500), 2},
		"follower's terms are older":  {run(3, 500), run(2, 500), 2},
		"terms by turns":              {append(run(1, 200), run(4, 200)...), append(run(2, 200), run(3, 200)...), 3},
		"follower has less":           {run(1, 500), nil, 1},
		"follower has more":           {run(3, 10), run(2, 500), 2},
		"many terms at the follower":  {run(1, 60), append(append(run(2, 20), run(3, 20)...), run(4, 20)...), 2},
		"many terms at the leader":    {append(append(run(2, 20), run(3, 20)...), run(4, 20)...), run(1, 60), 2},
		"one term, follower has less": {run(2, 500), run(2, 100), 1},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 3, nil)
			for _, id := range g.ids {
				terms := tc.leader
				if id == "b" {
					terms = tc.follower
				}
				g.nodes[id].fill(append([]uint64{1}, terms...))
				g.nodes[id].server.becomeFollower(9, "")
			}
			g.cut["b"] = true
			a := g.elect("a")
			g.cut["b"] = false
			g.heartbeat("a")
			g.heartbeat("a")
			require.Equal(t, logTerms(a.Core), logTerms(g.nodes["b"].Core))
			require.LessOrEqual(t, a.state.metrics.Refusals, tc.most)
		})
	}
}

// TestLateRejectionOfAPreVoteIsForgotten: a response to an earlier question does not take the place of the current one.
func TestLateRejectionOfAPreVoteIsForgotten(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	g.cut["b"] = true
	g.now = g.now.Add(5 * testTimeout)
	b.Tick(g.now)
	b.ready()
	require.Equal(t, PreCandidate, b.state.role)
	rejected := message{kind: kindVoteReply, term: b.state.term, pre: true, rejected: true, modern: true}
	granted := message{kind: kindVoteReply, term: b.state.term + 1, pre: true}
	b.hear("c", rejected)
	b.hear("c", granted)
	require.Equal(t, Candidate, b.state.role)
}
