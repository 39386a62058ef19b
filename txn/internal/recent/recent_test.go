package recent

import (
	"maps"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/txn"
)

func TestMapDropsTheOldestID(t *testing.T) {
	m := Map[int]{Limit: 2}
	for i, id := range []txn.ID{"a", "b", "a"} {
		dropped, _ := m.Put(id, i)
		require.Empty(t, dropped)
	}
	dropped, was := m.Put("c", 3)
	require.Equal(t, []any{txn.ID("a"), 2}, []any{dropped, was})
	require.Equal(t, map[txn.ID]int{"b": 1, "c": 3}, maps.Collect(m.All()))
}

func TestAbortedSavesEachIDOnceBetweenCheckpoints(t *testing.T) {
	var a Aborted
	a.Add("replayed", true)
	a.Add("replayed", false)
	a.Add("", false)
	a.Add("new", false)
	require.Equal(t, []txn.ID{"new"}, a.Save(false))
	require.Empty(t, a.Save(false))
	require.Equal(t, []txn.ID{"replayed", "new"}, a.Save(true))
}

func TestAbortedIsBounded(t *testing.T) {
	var a Aborted
	for i := range MaxAborted + 1 {
		a.Add(txn.ID(strconv.Itoa(i)), false)
	}
	require.True(t, !a.Has("0") && a.Has("1"))
}
