package greeting

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestRecordIsSavedAtTheFirstStartAndNamesItsOwner(t *testing.T) {
	g := NewGate(Config{ID: "a", Peers: []coterie.NodeID{"a", "never started"}})
	record := NewRecord("a")
	record.Start(g, rand.NewPCG(1, 2), func() { g.Say(record.Directory(), false) })
	require.True(t, record.Unsaved())
	saved := record.Take()
	require.False(t, record.Unsaved())

	replayed := NewRecord("a")
	require.NoError(t, replayed.Replay(saved))
	require.NotZero(t, replayed.Directory().Disk)
	other := NewRecord("b")
	require.ErrorContains(t, other.Replay(saved), `belongs to node "a"`)
}
