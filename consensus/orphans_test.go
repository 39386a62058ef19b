package consensus

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/host"
)

func TestRemoveOthersKeepsOnlyTheNamedSnapshot(t *testing.T) {
	var store host.MemorySnapshots
	files := NewSnapshotFiles("a", &store)
	defer files.Close()
	for index := range uint64(3) {
		_, err := files.Save(index, func(io.Writer) error { return nil })
		require.NoError(t, err)
	}
	names := func() []string { all, _ := store.Names(); return all }
	named := names()[1]
	require.NoError(t, files.RemoveOthers(named))
	require.Equal(t, []string{named}, names())
	require.NoError(t, files.RemoveOthers(""))
	require.Empty(t, names())
}
