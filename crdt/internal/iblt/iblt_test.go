package iblt

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPeelFindsAllHashesOrSaysSo(t *testing.T) {
	const cells = 128
	rng := rand.New(rand.NewPCG(1, 2))
	for n := range 2 * cells {
		table := make(Table, cells*CellBytes)
		want := make(map[uint64]bool)
		for range n {
			hash := rng.Uint64()
			want[hash] = true
			table.Toggle(hash)
		}
		if got, complete := table.Peel(); complete {
			require.Equal(t, want, got)
		} else {
			require.Greater(t, n, cells/2)
		}
	}
}

func TestPeelEndsOnADamagedTable(t *testing.T) {
	table := make(Table, parts*CellBytes)
	table.Toggle(7)
	clear(table[CellBytes:])
	_, complete := table.Peel()
	require.False(t, complete)
}
