package raft

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
)

// lagging returns a leader that has compacted entries 2 and 3, and a follower that lacks them. The snapshot has several chunks.
func lagging(t *testing.T) (g *group, a, c *member) {
	t.Helper()
	g, a, _ = settled(t, 3, func(c *Config) { c.SnapshotChunkBytes = 4 })
	g.cut["c"] = true
	a.write("the first command", "the second command")
	a.snapshot()
	g.cut["c"] = false
	return g, a, g.nodes["c"]
}

// stalled returns a leader whose snapshot reaches c only up to an offset.
func stalled(t *testing.T, offset uint64) (g *group, a, c *member) {
	t.Helper()
	g, a, c = lagging(t)
	g.lose = func(x mail) bool { return x.kind() == kindSnapshot && x.decode().offset >= offset }
	g.heartbeat("a")
	require.Equal(t, "snapshot", a.progress("c").Mode)
	require.EqualValues(t, offset, a.progress("c").SnapshotOffset)
	return g, a, c
}

func TestTransferOfASnapshotOutlastsASilence(t *testing.T) {
	for name, offset := range map[string]uint64{"the newest snapshot has not begun": 0, "an older snapshot has begun": 4} {
		t.Run(name, func(t *testing.T) {
			g, a, _ := stalled(t, offset)
			g.cut["c"] = true
			g.advance(3 * testTimeout)
			if offset > 0 {
				a.write("x")
				a.snapshot()
				require.EqualValues(t, 5, a.Metrics().FirstIndex, "a silent peer holds no entry back")
			}
			g.cut["c"] = false
			g.advance(testTimeout)
			require.EqualValues(t, 1, a.Metrics().SnapshotsSent)
		})
	}
}

func TestLateResponsesDoNotDisturbTheTransferOfASnapshot(t *testing.T) {
	_, a, _ := stalled(t, 4)
	before := a.Metrics()
	a.hear("c", message{kind: kindSnapshotReply, term: 1, snapIndex: 2, offset: 8, configIndex: 1})
	a.hear("b", message{kind: kindSnapshotReply, term: 1, snapIndex: 3, offset: 8, configIndex: 1})
	require.Equal(t, before, a.Metrics())
}

func TestNewLeaderIgnoresOldResponsesWhileItSendsASnapshot(t *testing.T) {
	g, a, _ := stalled(t, 0)
	b := g.nodes["b"]
	b.snapshot()
	a.Transfer(g.now, 1, "b")
	require.NoError(t, a.await(1))
	before := b.Metrics()
	b.hear("c", message{kind: kindAppendReply, term: 2, rejected: true, rejectedIndex: 1, configIndex: 3})
	require.Equal(t, before, b.Metrics())
	for _, tc := range []struct{ epoch, offset uint64 }{{2, 0}, {3, 4}} {
		b.hear("c", message{kind: kindSnapshotReply, term: 2, snapIndex: 3, offset: 4, configIndex: tc.epoch})
		require.EqualValues(t, tc.offset, b.progress("c").SnapshotOffset)
	}
}

func TestPeerThatConfirmsChunksIsNotLost(t *testing.T) {
	g, a, _ := stalled(t, 4)
	g.cut["c"] = true
	for range 3 {
		g.advance(testTimeout)
		a.hear("c", message{kind: kindSnapshotReply, term: 1, snapIndex: 3, offset: 4, configIndex: 1})
	}
	require.Empty(t, find[MemberLost](a))
}

func TestPeerThatHasCaughtUpHoldsNoEntryBack(t *testing.T) {
	g, a, c := lagging(t)
	g.advance(testTimeout)
	require.Equal(t, a.applied, c.applied)
	g.cut["c"] = true
	a.write("x")
	a.snapshot()
	require.EqualValues(t, 5, a.Metrics().FirstIndex)
}

func TestUnreadableSnapshotIsNotTriedWithoutEnd(t *testing.T) {
	g, a, _ := lagging(t)
	a.tardy = true
	clear(a.files)
	g.advance(testTimeout / 2)
	require.Less(t, a.Metrics().ChunkErrors, uint64(30), "a few for each of five heartbeats")
	require.Len(t, find[consensus.SnapshotDue](a), 1, "the application gets a timeout to replace it")
}

func TestSnapshotWithoutDataIsRepeatedTwiceATimeout(t *testing.T) {
	g, a, _ := withWitness(t)
	g.cut["c"] = true
	a.write("x", "y")
	a.snapshot()
	g.cut["c"] = false
	caught := g.intercept(ofKind(kindSnapshot))
	g.advance(2 * testTimeout)
	require.Len(t, *caught, 4)
}

func TestStubIsOnlyAnnouncedToASilentPeer(t *testing.T) {
	g, a, _ := settled(t, 3, nil)
	g.cut["c"] = true
	a.write("x", "y")
	a.files["stub-3"] = []byte("x\ny\n")
	a.Compact(g.now, 3, consensus.Snapshot{Name: "stub-3", Size: 4})
	g.cut["c"] = false
	g.lose = ofKind(kindSnapshot)
	g.heartbeat("a")
	require.NotEmpty(t, find[consensus.ReadChunk](a), "c still answers")
	caught := g.intercept(func(x mail) bool { return x.to == "c" })
	g.advance(3 * testTimeout)
	require.True(t, slices.ContainsFunc(*caught, func(x mail) bool { return x.kind() == kindSnapshot && len(x.decode().chunk) == 0 }))
}

func TestWipedWitnessGetsTheLog(t *testing.T) {
	g, a, w := withWitness(t)
	w.wipe()
	w.crash()
	g.advance(testTimeout)
	require.Equal(t, a.Metrics().LastIndex, w.Metrics().LastIndex)
	require.Zero(t, w.Metrics().Installs)
}

func TestChunkOfASnapshotNamesTheLeader(t *testing.T) {
	_, _, b := settled(t, 3, nil)
	b.crash()
	b.hear("a", firstChunk(1, b.Metrics().Members))
	require.EqualValues(t, "a", b.Metrics().Leader)
}

func TestOnlyTheAwaitedWriteCanFail(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	b.hung = true
	b.hear("a", firstChunk(1, b.Metrics().Members))
	b.ChunkWritten(g.now, 99, errAny)
	b.unhang()
	b.ChunkWritten(g.now, find[consensus.WriteChunk](b)[0].ID, errAny)
	require.Zero(t, b.Metrics().ChunkErrors)
}

func TestFollowerReportsTheEndOfItsPauseOnce(t *testing.T) {
	g, _, c := lagging(t)
	c.full = true
	g.heartbeat("a")
	require.EqualValues(t, 1, c.Metrics().ChunkErrors)
	c.tick(testTimeout / 2)
	for range 2 {
		c.hear("a", message{kind: kindAppend, term: 1, configIndex: 1})
	}
	require.Len(t, g.take(kindSnapshotReply, "a"), 1)
}

func TestImpossibleSnapshotIsAnError(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	future := firstChunk(1, b.Metrics().Members)
	future.snapTerm = 2
	require.ErrorContains(t, b.Step(g.now, "a", future.encode(nil)), "snapshot of term 2")
	empty := firstChunk(1, Membership{})
	require.ErrorContains(t, b.Step(g.now, "a", empty.encode(nil)), "with 0 voters")
}

func TestLateCopyOfASnapshotTakesNoEntryBack(t *testing.T) {
	g, a, c := lagging(t)
	var chunks []mail
	g.lose = func(x mail) bool {
		if x.kind() == kindSnapshot {
			chunks = append(chunks, x)
		}
		return false
	}
	g.advance(testTimeout)
	g.lose = nil
	require.NotEmpty(t, chunks)
	a.write("x")
	g.heartbeat("a")
	require.Contains(t, c.applied, "x")

	for _, x := range chunks {
		require.NoError(t, c.Core.Step(g.now, x.from, x.payload))
		c.ready()
	}
	require.Equal(t, a.applied, c.applied)
	require.Equal(t, a.Metrics().LastIndex, c.Metrics().LastIndex)
}
