package paxos

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// chunkOf is one of the two bytes of a snapshot through slot 100.
func chunkOf(offset uint64) message {
	return message{
		kind: kindSnapshot, ballot: leaderB, through: 100, confs: []savedConf{{0, []Member{{"a", "a:1"}, {"b", "b:1"}, {"c", "c:1"}}}},
		snap: consensus.Snapshot{Name: "s", Size: 2, Checksum: 1}, offset: offset, body: []byte("x"),
	}
}

// fetching returns a node that is writing the first chunk of a snapshot of b, and the ID of the write.
func fetching(t *testing.T) (*lone, uint64) {
	t.Helper()
	n := newLone(t, "a", "b", "c")
	n.receive("b", chunkOf(0))
	w, ok := n.lastWrite()
	require.True(t, ok)
	return n, w.ID
}

func (n *lone) wrote(id uint64, err error) {
	n.sent = nil
	n.ChunkWritten(n.now, id, err)
	n.ready()
}

// finish gives the node the second chunk, and requires that it installs the snapshot.
func (n *lone) finish(from coterie.NodeID, id uint64) {
	n.t.Helper()
	n.receive(from, chunkOf(1))
	n.wrote(id, nil)
	require.EqualValues(n.t, 100, n.Metrics().Chosen)
}

func TestLostChunkIsAskedForAgain(t *testing.T) {
	n, id := fetching(t)
	n.after(beatTime)
	require.Positive(t, n.sleep(), "the node sleeps during the write")
	n.wrote(id, nil)
	n.after(electionTime / 2)
	require.EqualValues(t, 1, n.sentTo("b", kindLearn)[0].offset)
	n.finish("b", id)
	n.receive("b", heartbeatOf(leaderB, 100))
	n.after(electionTime - 1)
	require.Positive(t, n.sleep())

	n.events = nil
	n.receive("b", chunkOf(0))
	require.Empty(t, n.events, "a late chunk begins no transfer")
}

func TestResultOfAnotherWriteDoesNotEndATransfer(t *testing.T) {
	n, id := fetching(t)
	n.wrote(id+1, errors.New("disk full"))
	n.wrote(id, nil)
	n.wrote(id, errors.New("disk full"))
	n.finish("b", id)
}

func TestFailedWriteDelaysTheNextQuestion(t *testing.T) {
	n, id := fetching(t)
	n.wrote(id, errors.New("disk full"))
	require.Equal(t, electionTime, n.sleep())
}

func TestSlowDiskDoesNotChangeTheSourceOfASnapshot(t *testing.T) {
	n, id := fetching(t)
	n.now = n.now.Add(2 * electionTime)
	n.wrote(id, nil)
	n.receive("c", message{kind: kindRejected, ballot: leaderB, chosen: 100})
	n.finish("b", id)
}

func TestChosenValuesEndNoTransferDuringAWriteOrFromAnotherNode(t *testing.T) {
	n, id := fetching(t)
	n.receive("b", chosenOf(leaderB, 1, "x"))
	n.wrote(id, nil)
	n.receive("c", chosenOf(leaderB, 2, "y"))
	n.finish("c", id)
}

func TestSnapshotDoesNotReplaceTheAddressOfItsSourceWhileSlotsAreMissing(t *testing.T) {
	n, id := fetching(t)
	n.receive("b", heartbeatOf(leaderB, 101))
	n.wrote(id, nil)
	n.finish("b", id)
	require.NotContains(t, n.addresses(), coterie.NodeID("b"))
	n.receive("b", chosenOf(leaderB, 101, "x"))
	require.Equal(t, "b:1", n.addresses()["b"])
}

// compacting returns a node that keeps no slots before its snapshot.
func compacting(t *testing.T) *lone {
	t.Helper()
	n := newLone(t, "a", "b", "c")
	n.cfg.TrailingEntries = -1
	n.boot()
	return n
}

// compactAs teaches the node a value, and takes a snapshot. It leaves the batch open.
func (n *lone) compactAs(name string, e consensus.Entry) {
	n.t.Helper()
	n.teach(e)
	n.Applied(n.now, n.state.chosen)
	n.Compact(n.now, n.state.chosen, consensus.Snapshot{Name: name, Size: 4, Checksum: 1})
}

func TestReplacedSnapshotStaysOnlyWhileANodeFetchesIt(t *testing.T) {
	n := compacting(t)
	n.compactAs("fetched", consensus.Entry{})
	n.receive("c", message{kind: kindLearn, first: 1, through: 7, offset: 2})
	read := emitted[consensus.ReadChunk](n.events)[0]
	require.Zero(t, read.Offset, "c has a part of another snapshot")
	n.ChunkRead(n.now, read.ID, []byte("abcd"), nil)
	n.compactAs("unused", consensus.Entry{})
	n.compactAs("newest", consensus.Entry{})
	n.ready()
	require.Equal(t, []consensus.Superseded{{Name: "unused"}}, emitted[consensus.Superseded](n.events))
	n.after(2 * electionTime)
	require.Contains(t, n.events, consensus.Superseded{Name: "fetched"})
}

func TestRecordsOfASnapshotReplaceTheJournal(t *testing.T) {
	n := compacting(t)
	n.compactAs("s", changeTo("a", "b"))
	r := n.Ready()
	require.Equal(t, len(r.Save), r.Keep)
	n.journal = r.Save
	n.crash()
	require.Equal(t, membersOf("a", "b"), n.Metrics().Members, "the change is chosen, but not in force yet")
}

func TestRecordOfASnapshotHoldsThePromiseOfItsBatch(t *testing.T) {
	n := compacting(t)
	n.teach(consensus.Entry{})
	n.Applied(n.now, 1)
	n.step("b", message{kind: kindPrepare, ballot: leaderB, first: 2})
	n.Compact(n.now, 1, consensus.Snapshot{Name: "s", Size: 4, Checksum: 1})
	n.journal = n.Ready().Save
	require.Len(t, n.journal, 2, "the base and the directory")
	n.crash()
	require.Equal(t, leaderB, n.Metrics().Ballot)
}
