package host_test

import (
	"io"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/host"
)

func TestMemorySnapshotsAreThereWhenTheyAreClosed(t *testing.T) {
	var directory host.MemorySnapshots
	names := func() []string {
		names, err := directory.Names()
		require.NoError(t, err)
		return names
	}
	write := func(name, content string) io.WriteCloser {
		w, err := directory.Create(name)
		require.NoError(t, err)
		_, err = io.WriteString(w, content)
		require.NoError(t, err)
		return w
	}
	read := func(name string) string {
		r, err := directory.Open(name)
		require.NoError(t, err)
		b, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		return string(b)
	}
	b := write("b", "first")
	_, err := directory.Open("b")
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.Empty(t, names())
	require.NoError(t, b.Close())
	require.Error(t, b.Close())
	old, err := directory.Open("b")
	require.NoError(t, err)
	require.NoError(t, write("b", "second").Close())
	require.NoError(t, write("a", "").Close())
	require.Equal(t, "second", read("b"))
	require.Equal(t, []string{"a", "b"}, names())

	given := write("b", "third")
	given.(interface{ Abort() }).Abort()
	require.Error(t, given.Close())
	require.Equal(t, "second", read("b"))
	require.NoError(t, directory.Remove("b"))
	require.NoError(t, directory.Remove("b"))
	require.Equal(t, []string{"a"}, names())
	content, err := io.ReadAll(old)
	require.NoError(t, err)
	require.Equal(t, "first", string(content), "who reads it has it all")
}
