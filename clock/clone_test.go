package clock_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// checkClone changes a value and its clone in turn. Each call of change gets a new n, and must alter the value's text.
func checkClone[T interface{ Clone() T }](t *testing.T, change func(value *T, by coterie.NodeID, n int)) {
	t.Helper()
	var original T
	change(&original, "a", 1)
	change(&original, "b", 2)
	clone, before := original.Clone(), fmt.Sprint(original)

	change(&original, "a", 3)
	after := fmt.Sprint(original)
	require.NotEqual(t, before, after, "%T", original)
	require.Equal(t, before, fmt.Sprint(clone), "%T", original)

	change(&clone, "b", 4)
	require.Equal(t, after, fmt.Sprint(original), "%T", original)
}

func TestCloneIsIndependent(t *testing.T) {
	checkClone(t, func(v *clock.Vector, by coterie.NodeID, _ int) { v.Tick(by) })
	checkClone(t, func(s *clock.DotSet, by coterie.NodeID, _ int) { s.Next(by) })
	checkClone(t, func(s *clock.DVVSet[int], by coterie.NodeID, n int) { s.Write(by, s.Context(), n) })
}
