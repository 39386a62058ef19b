package crdt_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
)

// What a merge brings or takes counts for the next Delete, though nobody has read the list between.
func TestListDeletesRightAfterAMerge(t *testing.T) {
	var a, b crdt.List[string]
	for i, v := range []string{"x", "y", "z"} {
		a.Insert("a", i, v)
	}
	b.Merge(a)
	d := b.Delete(1)
	require.Equal(t, []string{"x", "z"}, b.Values())
	a.Merge(d)
	require.Equal(t, []string{"x", "z"}, a.Values())
	b.Delete(0)
	b.Delete(0)
	a.Merge(b)
	require.Zero(t, a.Delete(1))
	require.Zero(t, a.Len())
}
