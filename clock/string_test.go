package clock_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
)

func TestClocksPrintTheirTime(t *testing.T) {
	var lamport clock.Lamport
	lamport.Tick()
	require.Equal(t, "1", fmt.Sprint(&lamport))

	var set clock.DVVSet[string]
	set.Write("a", clock.Vector{}, "x")
	require.Equal(t, "[x] at {a:1}", fmt.Sprint(set))

	hybrid, err := clock.NewHLC(clock.HLCConfig{Node: "a"})
	require.NoError(t, err)
	require.Equal(t, hybrid.Now().String(), fmt.Sprint(hybrid))

	wide, err := clock.NewWideHLC(clock.HLCConfig{Node: "a"})
	require.NoError(t, err)
	require.Equal(t, wide.Now().String(), fmt.Sprint(wide))
}
