package primarybackup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// A deposed primary whose state machine is slow may get a snapshot in place of writes that it has acknowledged to nobody
// yet. Who waits for them is told.
func TestSnapshotEndsTheWaitForWhatItSkips(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio, Manual: true, MaxUnapplied: 1})
	l.acks(1, "a", "b", "c")
	l.propose(3)
	l.acks(4, "a", "b", "c")
	require.EqualValues(t, 4, l.core.Committed())
	require.EqualValues(t, 2, l.core.emitted)
	next := View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a", "c"}}
	r := l.step("b", message{kind: kindAppend, term: Term{2, 1}, view: next, index: 50, at: Term{2, 1}})
	require.Empty(t, events[Rejected](r), "they are committed")
	r = l.step("b", message{kind: kindInstall, term: Term{2, 1}, meta: Meta{Name: "s", Index: 50, Term: Term{2, 1}, Size: 1}, data: []byte("s")})
	l.core.ChunkWritten(l.now, events[WriteChunk](r)[0].ID, nil)
	r = l.ready()
	require.Len(t, events[Installed](r), 1)
	rejected := events[Rejected](r)
	require.Len(t, rejected, 2)
	require.ErrorIs(t, rejected[0].Err, coterie.ErrUnknownOutcome)
}

// A snapshot arrives however much is written meanwhile. If a newer one took its place, a large state would be sent again
// forever, as in hashicorp/raft#697.
func TestSnapshotThatTravelsIsNotSuperseded(t *testing.T) {
	v := trio
	v.Mode, v.Acks = SemiSync, 1
	l := newLab(t, "a", Config{Initial: v, Manual: true, RetainBytes: 1})
	l.acks(1, "a", "b")
	compact := func(name string) []Superseded {
		l.propose(10)
		index := l.core.log.last()
		l.acks(index, "a", "b")
		l.core.Applied(l.now, index)
		l.core.Compact(l.now, Meta{Name: name, Index: index, Term: l.core.term, Size: 1})
		return events[Superseded](l.ready())
	}
	require.Empty(t, compact("first"))
	l.step("c", message{kind: kindAck, term: l.core.term, status: gapped}) // it has nothing
	chunks := events[ReadChunk](l.tick())
	require.Len(t, chunks, 1)
	require.Equal(t, "first", chunks[0].Name)
	l.step("c", message{kind: kindAck, term: l.core.term, status: compacted, round: 1}) // it is alive
	require.Equal(t, []Superseded{{"second"}}, compact("second"))
	l.core.ChunkRead(l.now, chunks[0].ID, []byte("s"), nil)
	require.Len(t, sent(t, l.ready(), "c"), 1)
	r := l.step("c", message{kind: kindInstalled, term: l.core.term, index: 11, offset: 1})
	require.Len(t, sent(t, r, "c")[0].entries, 10, "the log goes on from there")
	require.Equal(t, []Superseded{{"first"}}, compact("third"))

	// A node that has died in the middle is not waited for.
	l.start()
	l.acks(l.core.log.last(), "a", "b")
	r = l.step("c", message{kind: kindAck, term: l.core.term, status: gapped, rejected: l.core.lead.find("c").next - 1})
	require.Equal(t, "third", events[ReadChunk](r)[0].Name)
	l.now = l.now.Add(time.Minute)
	require.Equal(t, []Superseded{{"third"}}, compact("fourth"))
}

// The view changes while the last chunk is being written. The file has a name of this node, not the name that its sender uses.
func TestUnfinishedSnapshotOfAFormerPrimaryIsSuperseded(t *testing.T) {
	l := newLab(t, "c", Config{Initial: trio, Manual: true})
	r := l.step("a", message{kind: kindInstall, term: Term{1, 1}, meta: Meta{Name: "s", Index: 50, Term: Term{1, 1}, Size: 1}, data: []byte("s")})
	chunk := events[WriteChunk](r)[0]
	r = l.step("b", message{kind: kindView, view: View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a", "c"}}})
	require.Equal(t, []Superseded{{chunk.Snapshot.Name}}, events[Superseded](r))
	l.core.ChunkWritten(l.now, chunk.ID, nil)
	require.Empty(t, events[Installed](l.ready()))
}
