package signed

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
)

func TestFillerFits(t *testing.T) {
	var f Filling
	f.Repair(time.Unix(0, 0), time.Second)
	require.Nil(t, f.Next(500, 1000, 100))
	require.Nil(t, f.Next(0, 1000, 5))
	for _, c := range [][4]int{{0, 1000, 100, 100}, {450, 1000, 100, 50}, {0, 1, 100, len(fillerHead)}} {
		filler := f.Next(c[0], c[1], c[2])
		require.Len(t, filler, c[3])
		require.NoError(t, consensus.CheckCommand(filler))
	}
}

func TestRepairsPauseLongerEachTime(t *testing.T) {
	var f Filling
	var begun []int
	for second := range 60 {
		now := time.Unix(int64(second), 0)
		if f.Repair(now, time.Second); f.Next(0, 100, 100) != nil {
			begun = append(begun, second)
		}
		f.End(now)
	}
	require.Equal(t, []int{0, 8, 24, 56}, begun)
}
