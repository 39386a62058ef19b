package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

func TestRejectionNamesTheEarliestGapOfABatch(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	for _, index := range []uint64{7, 5, 9} {
		m := message{kind: kindAppend, term: 1, prevIndex: index, prevTerm: 1, configIndex: 1}
		require.NoError(t, b.Step(g.now, "a", m.encode(nil)))
	}
	b.tick(b.cfg.HeartbeatInterval) // the late appends were held, because the link reorders
	require.EqualValues(t, 5, g.take(kindAppendReply, "a")[0].rejectedIndex)
}

func TestPendingBytesFollowARestartAndATruncation(t *testing.T) {
	_, _, b := settled(t, 3, nil)
	b.snapshot()
	b.hear("a", carrying(message{term: 1, prevIndex: 1, prevTerm: 1, configIndex: 1}, consensus.Entry{Term: 1, Command: []byte("long")}))
	b.crash()
	require.Equal(t, 4, b.Metrics().PendingBytes)
	b.hear("c", carrying(message{term: 2, prevIndex: 1, prevTerm: 1, configIndex: 1}, consensus.Entry{Term: 2, Command: []byte("x")}))
	require.Equal(t, 1, b.Metrics().PendingBytes)
}

func TestAppliedIgnoresAnOldIndexAndAnIndexNotEmitted(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	a.write("x")
	for _, index := range []uint64{1, 3} {
		a.Applied(g.now, index)
		require.EqualValues(t, 2, a.Metrics().AppliedIndex)
	}
}

func TestSlowFollowerStillReplacesAConflict(t *testing.T) {
	_, _, b := settled(t, 3, func(c *Config) { c.MaxUnapplied, c.MaxPendingBytes = 1, 1 })
	b.lazy = true
	old := consensus.Entry{Term: 1, Command: []byte("old")}
	b.hear("a", carrying(message{term: 1, prevIndex: 1, prevTerm: 1, commit: 3, configIndex: 1}, old, old, old))
	b.hear("c", carrying(message{term: 2, prevIndex: 3, prevTerm: 1, commit: 3, configIndex: 1}, consensus.Entry{Term: 2, Command: []byte("new")}))
	require.Equal(t, []uint64{1, 1, 1, 2}, logTerms(b.Core))
}

func TestFollowerIsRemovedOnlyWhileItsLeaderSaysSo(t *testing.T) {
	_, _, b := settled(t, 3, nil)
	rejection := func() error {
		b.propose(1, "x")
		rejected := find[consensus.Rejected](b)
		return rejected[len(rejected)-1].Err
	}
	others := cluster(b.admission.ident.group(), "a", "c")
	b.hear("c", message{kind: kindAppend, term: 2, configIndex: 1})
	b.hear("a", message{kind: kindIntroduce, term: 1, members: others})
	require.ErrorIs(t, rejection(), coterie.ErrNotLeader, "a is deposed")
	b.hear("c", message{kind: kindIntroduce, term: 2, members: others})
	require.ErrorIs(t, rejection(), ErrRemoved)
	b.hear("c", message{kind: kindAppend, term: 2, configIndex: 1})
	require.ErrorIs(t, rejection(), coterie.ErrNotLeader)
}

func TestFollowerAsksOnlyItsLeaderAndOnlyForWaitingReads(t *testing.T) {
	for _, lost := range []func(mail) bool{ofKind(kindRead), func(mail) bool { return true }} {
		g, _, b := settled(t, 3, nil)
		caught := g.intercept(lost)
		b.Read(g.now, 1)
		g.advance(3 * testTimeout)
		require.Len(t, find[consensus.Rejected](b), 1)
		for _, x := range *caught {
			if x.kind() == kindRead {
				require.EqualValues(t, "a", x.to)
				require.NotZero(t, x.decode().question)
			}
		}
	}
}

// An append from before the leader's newest configuration may lack its commands.
func TestLateAppendIsDropped(t *testing.T) {
	const identity = 7
	heartbeat := message{kind: kindAppend, modern: true, group: identity, term: 1, configIndex: 5}
	snapshot := firstChunk(1, cluster(identity, "a", "b", "c"))
	snapshot.modern, snapshot.group, snapshot.configIndex = true, identity, 5
	for name, tc := range map[string]struct {
		commit uint64 // the first entry gives the identity if it is committed
		news   message
		other  message
	}{
		"after a snapshot":                  {0, snapshot, message{kind: kindRead}},
		"after a question of a follower":    {0, heartbeat, message{kind: kindRead, group: identity}},
		"after a pre-vote of an empty node": {0, heartbeat, message{kind: kindVote, pre: true}},
		"after a pre-vote of a member":      {1, heartbeat, message{kind: kindVote, pre: true, group: identity}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 3, nil)
			b := g.nodes["b"]
			first := message{modern: true, group: identity, term: 1, commit: tc.commit, configIndex: 1}
			b.hear("a", carrying(first, entryOf(snapshot.members)))
			b.hear("a", tc.news)
			tc.other.modern = true
			b.hear("c", tc.other)
			first.prevIndex, first.prevTerm = 1, 1
			b.hear("a", carrying(first, consensus.Entry{Term: 1}))
			require.EqualValues(t, 1, b.Metrics().LastIndex)
		})
	}
}

func TestNewNodeAnswersTheLeaderOfAnotherClusterInTheSameTerm(t *testing.T) {
	g := newGroup(t, 3, nil)
	b := g.nodes["b"]
	b.hear("a", message{kind: kindAppend, modern: true, group: 7, term: 1, configIndex: 5})
	b.hear("c", message{kind: kindAppend, modern: true, group: 8, term: 1, configIndex: 1})
	require.Len(t, g.take(kindAppendReply, "c"), 1)
}

// recoveringDisk returns a follower that has the whole log on a new disk, and the lost message that would end its loss.
func recoveringDisk(t *testing.T) (g *group, b *member, whole message) {
	t.Helper()
	g, _, b = settled(t, 3, nil)
	caught := g.intercept(ofKind(kindDiskRestored))
	b.wipe()
	b.crash()
	g.advance(testTimeout)
	require.NotEmpty(t, *caught)
	return g, b, (*caught)[0].decode()
}

func TestLossEndsOnlyByTheLeadersProofOfIt(t *testing.T) {
	g, b, whole := recoveringDisk(t)
	otherLoss, laterEntry := whole, whole
	otherLoss.lost++
	laterEntry.proofIndex++
	b.hear("c", whole)
	b.hear("a", otherLoss)
	b.hear("a", laterEntry)
	require.True(t, b.Metrics().DiskLost)
	b.hear("a", whole)
	require.False(t, b.Metrics().DiskLost)
	b.hear("c", message{kind: kindVote, term: 1, forced: true, lastIndex: 9, lastTerm: 1})
	require.True(t, g.take(kindVoteReply, "c")[0].rejected, "it may have voted in this term")
}

func TestAbstentionTellsALateCandidateTheTerm(t *testing.T) {
	g, b, _ := recoveringDisk(t)
	b.hear("c", message{kind: kindVote, term: 1, pre: true, lastIndex: 9, lastTerm: 1})
	require.EqualValues(t, 1, g.take(kindVoteReply, "c")[0].term)
}

func TestHeartbeatWritesNothingToARecoveringDisk(t *testing.T) {
	g, b, _ := recoveringDisk(t)
	records := len(b.journal)
	g.heartbeat("a")
	require.Len(t, b.journal, records)
}

func TestLeaderSearchesTheLogOfALostDiskAgain(t *testing.T) {
	_, a, _ := settled(t, 3, nil)
	a.hear("b", message{kind: kindAppendReply, term: 1, configIndex: 1, round: 1, lost: 7})
	require.Equal(t, PeerMetrics{ID: "b", Mode: "probe", Next: 2}, a.progress("b"))
}

func TestDiskIsLostOnlyIfItLacksAnEntryThatTheLeaderClaims(t *testing.T) {
	g, a, b := settled(t, 3, nil)
	a.write("x")
	g.heartbeat("a")
	b.snapshot()
	b.hear("a", message{kind: kindVerifyMatch, term: 1, matchIndex: 1, matchTerm: 1})
	b.hear("c", message{kind: kindVerifyMatch, term: 1, matchIndex: 3, matchTerm: 1})
	require.False(t, b.Metrics().DiskLost)
	before, _ := a.admission.peers.Find("b")
	b.hear("a", message{kind: kindVerifyMatch, term: 1, matchIndex: 3, matchTerm: 1})
	require.True(t, b.Metrics().DiskLost)
	g.sendHandshake()
	after, _ := a.admission.peers.Find("b")
	require.NotEqual(t, before.Disk, after.Disk, "it sends a handshake as another disk")
}
