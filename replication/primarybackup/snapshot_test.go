package primarybackup

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

var firstTerm = Term{1, 1}

// follow gives a backup the first entries of the primary a, committed and applied.
func (l *lab) follow(n int) {
	entries := slices.Repeat([]Entry{{Term: firstTerm, Command: []byte("xx")}}, n)
	l.step("a", message{kind: kindAppend, term: firstTerm, commit: uint64(n), entries: entries})
	l.core.Applied(l.now, uint64(n))
}

// compact offers a snapshot of the first term, and returns the snapshots that are superseded.
func (l *lab) compact(name string, index uint64) []Superseded {
	l.core.Compact(l.now, Meta{Name: name, Index: index, Term: firstTerm, Size: 1})
	return events[Superseded](l.ready())
}

// offerChunk gives a backup one byte of a snapshot of the primary a, and returns the writes that begin.
func (l *lab) offerChunk(index uint64, size int64, offset uint64) []WriteChunk {
	s := Meta{Name: "s", Index: index, Term: firstTerm, Size: size}
	return events[WriteChunk](l.step("a", message{kind: kindInstall, term: firstTerm, meta: s, offset: offset, data: []byte("s")}))
}

// newSemiSyncPrimary returns a primary that has committed and applied 8 entries with the backup b.
func newSemiSyncPrimary(t *testing.T) *lab {
	t.Helper()
	v := trio
	v.Mode, v.Acks = SemiSync, 1
	l := newLab(t, "a", Config{Initial: v, Manual: true, RetainBytes: 1})
	l.acks(1, "a", "b")
	l.propose(7)
	l.acks(8, "a", "b")
	l.core.Applied(l.now, 8)
	return l
}

func TestSnapshotThatIsNotNewerIsSuperseded(t *testing.T) {
	l := newLab(t, "b", Config{Initial: trio, Manual: true})
	l.follow(9)
	require.Empty(t, l.compact("first", 9))
	require.Equal(t, []Superseded{{"older"}}, l.compact("older", 5))
	require.Equal(t, []Superseded{{"equal"}}, l.compact("equal", 9))
}

func TestSnapshotOfLostWritesIsSuperseded(t *testing.T) {
	l := newLab(t, "b", Config{Initial: trio, Manual: true})
	l.follow(8)
	next := Term{2, 1}
	replacement := message{
		kind: kindAppend, term: next, view: View{Epoch: 2, Primary: "c", Backups: []coterie.NodeID{"a", "b"}},
		index: 7, at: firstTerm, commit: 8, entries: []Entry{{Term: next, Internal: true}},
	}
	require.Equal(t, diverged, sent(t, l.step("c", replacement), "c")[0].status)
	r := l.step("c", message{kind: kindInstall, term: next, meta: Meta{Name: "s", Index: 3, Term: firstTerm, Size: 1}, data: []byte("s")})
	l.core.ChunkWritten(l.now, events[WriteChunk](r)[0].ID, nil)
	require.Len(t, events[Installed](l.ready()), 1)
	require.Equal(t, []Superseded{{"lost"}}, l.compact("lost", 8), "the log still has the lost entry")

	require.Equal(t, taken, sent(t, l.step("c", replacement), "c")[0].status)
	l.core.Applied(l.now, 8)
	require.Equal(t, []Superseded{{"lost"}}, l.compact("lost", 8), "the log has the entry of the next primary")
}

func TestDamagedSnapshotIsReplacedAtTheSameIndex(t *testing.T) {
	l := newSemiSyncPrimary(t)
	require.Empty(t, l.compact("damaged", 8))
	l.step("c", message{kind: kindAck, term: firstTerm, status: gapped})
	l.core.ChunkRead(l.now, events[ReadChunk](l.tick())[0].ID, nil, errors.New("input/output error"))
	require.Equal(t, []Superseded{{"damaged"}}, l.compact("intact", 8))
}

func TestDivergedPeerGetsNoSnapshotThatDropsCountedEntries(t *testing.T) {
	l := newSemiSyncPrimary(t)
	l.acks(7, "c")
	require.Empty(t, l.compact("old", 3))
	r := l.step("c", message{kind: kindAck, term: firstTerm, status: diverged, index: 6, round: 1})
	require.Empty(t, events[ReadChunk](r))
	require.Len(t, events[SnapshotDue](r), 1)
}

func TestLateSnapshotDropsNoCommittedEntries(t *testing.T) {
	l := newLab(t, "b", Config{Initial: trio, Manual: true, RetainBytes: 1})
	write := l.offerChunk(5, 1, 0)[0]
	l.follow(9)
	require.Empty(t, l.compact("own", 9))
	l.core.ChunkWritten(l.now, write.ID, nil)
	last, _ := l.core.Last()
	require.EqualValues(t, 9, last)
	require.Equal(t, []Superseded{{write.Snapshot.Name}}, events[Superseded](l.ready()))
	require.Empty(t, l.offerChunk(5, 1, 0), "the node does not receive it again")
}

func TestChunksOfTwoSnapshotsShareNoFile(t *testing.T) {
	l := newLab(t, "b", Config{Initial: trio, Manual: true})
	l.core.ChunkWritten(l.now, l.offerChunk(5, 2, 0)[0].ID, nil)
	require.Empty(t, l.offerChunk(9, 2, 1), "the newer snapshot lacks its first chunk")
}

func TestAbandonedTransferSharesNothingWithTheNext(t *testing.T) {
	l := newLab(t, "b", Config{Initial: trio, Manual: true})
	abandoned := l.offerChunk(5, 1, 0)[0]
	require.Len(t, l.offerChunk(9, 1, 0), 1)
	again := l.offerChunk(5, 1, 0)[0]
	require.NotEqual(t, abandoned.Snapshot.Name, again.Snapshot.Name)
	l.core.ChunkWritten(l.now, abandoned.ID, nil)
	require.Empty(t, events[Installed](l.ready()))
	l.core.ChunkWritten(l.now, again.ID, nil)
	require.Equal(t, []Installed{{again.Snapshot}}, events[Installed](l.ready()))
}

// The node can no longer compare entry 7: it has compacted that entry, and a restart has erased the earlier comparison.
func TestDivergedBackupTakesASnapshotWithAllCountedEntries(t *testing.T) {
	l := newLab(t, "b", Config{Initial: trio, Manual: true, RetainBytes: 1})
	l.follow(8)
	next, view := Term{2, 1}, View{Epoch: 2, Primary: "c", Backups: []coterie.NodeID{"a", "b"}}
	compare := func(index uint64, at Term) status {
		return sent(t, l.step("c", message{kind: kindAppend, term: next, view: view, index: index, at: at}), "c")[0].status
	}
	offer := func(index uint64) []WriteChunk {
		s := Meta{Name: "s", Index: index, Term: firstTerm, Size: 1}
		return events[WriteChunk](l.step("c", message{kind: kindInstall, term: next, index: 7, meta: s, data: []byte("s")}))
	}
	require.Equal(t, taken, compare(7, firstTerm))
	require.Empty(t, l.compact("own", 8))
	l.start()
	require.Equal(t, diverged, compare(8, next))
	require.Equal(t, compacted, compare(7, firstTerm))

	require.Empty(t, offer(6), "this snapshot would drop entry 7")
	writes := offer(7)
	require.Len(t, writes, 1)
	l.core.ChunkWritten(l.now, writes[0].ID, nil)
	require.Len(t, events[Installed](l.ready()), 1)
	require.Equal(t, taken, compare(7, firstTerm))
}
