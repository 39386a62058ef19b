package dgc

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
)

// journaled is a node whose journal drops released records at once.
type journaled struct {
	*Core
	t       *testing.T
	id      coterie.NodeID
	journal fakes.Tape
}

func newJournaled(t *testing.T, id coterie.NodeID) *journaled {
	n := &journaled{t: t, id: id}
	n.restart()
	return n
}

func (n *journaled) restart() {
	core, err := NewCore(Config{ID: n.id, Members: members})
	require.NoError(n.t, err)
	require.NoError(n.t, n.journal.Replay(core.Replay))
	n.Core = core
}

// flush ends a batch, and returns its messages.
func (n *journaled) flush() []coterie.Envelope {
	ready := n.Ready()
	n.journal.Save(ready)
	return slices.Clone(ready.Send)
}

func TestRestartsNeitherCauseNorPreventACompaction(t *testing.T) {
	n := newJournaled(t, "a")
	n.Create()
	n.flush()
	const starts = 50
	for range starts {
		n.restart()
		for range 50 {
			id := n.Create()
			require.NoError(t, n.Link(id, id))
		}
		n.flush()
	}
	require.Greater(t, n.journal.Keeps, 1)
	require.Less(t, n.journal.Keeps, starts/10)
}

// Short acknowledgements remove long notes from the table.
func TestJournalShrinksWhenAnAbsentPeerReturns(t *testing.T) {
	a, b := newJournaled(t, "a"), newJournaled(t, "b")
	id := a.Create()
	for range 20 {
		require.NoError(t, a.Send("b", id, make([]byte, MaxNoteBytes)))
	}
	a.saveTable()
	for _, note := range a.flush() {
		require.NoError(t, b.Step(time.Time{}, "a", note.Payload))
	}
	for _, ack := range b.flush() {
		require.NoError(t, a.Step(time.Time{}, "b", ack.Payload))
	}
	for range 2000 {
		a.Create()
	}
	a.flush()
	require.Less(t, a.journal.Held, 100_000)
}
