package crdt

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestRegisterKeepsNoLaneOfAFormerWriter(t *testing.T) {
	var r MVRegister[int]
	for i := range 100 {
		r.Set(coterie.NodeID(fmt.Sprint(i)), i)
	}
	require.Len(t, r.s.live, 1)
	require.Equal(t, []int{99}, r.Values())
}

func TestOutgrownRoomPinsNoPayload(t *testing.T) {
	var mem singleton[string]
	k := kernel[string]{live: mem.spare(mem.entries[:])}
	k.add("a", "first")
	require.Equal(t, "first", mem.entries[0].payload)
	k.add("a", "second")
	require.Zero(t, mem.entries[0])
	require.Equal(t, 2, k.count())
}
