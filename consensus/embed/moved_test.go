//go:build unix

package embed

import (
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/replication/sealed"
)

func TestNodeLeavesThePathOfItsMovedDirectoryAlone(t *testing.T) {
	t.Parallel()
	keys := must(sealed.NewKeys(map[uint32][]byte{1: []byte("0123456789abcdefghijklmnopqrstuv")}))
	for _, move := range testkit.Moves {
		for _, keys := range []*sealed.Keys{nil, keys} {
			t.Run(fmt.Sprint(move.Name, "/sealed=", keys != nil), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { moveUnderNode(t, move, keys) })
			})
		}
	}
}

func moveUnderNode(t *testing.T, move testkit.Move, keys *sealed.Keys) {
	dir, backup := t.TempDir(), t.TempDir()
	start := func(dir string) *Node {
		n := must(Start(Config{Dir: dir, Keys: keys}))
		t.Cleanup(func() { _ = n.Shutdown(context.Background()) })
		return n
	}
	n := start(dir)
	must(n.KV().Put(soon(t), "key", []byte("old")))
	require.NoError(t, n.shortenLog(soon(t)))
	require.NoError(t, n.Shutdown(t.Context()))
	require.NoError(t, os.CopyFS(backup, os.DirFS(dir)))

	n = start(dir)
	must(n.KV().Put(soon(t), "key", []byte("new")))
	synctest.Wait()
	aside := move.Do(t, dir, backup)
	before := testkit.Checksums(t, dir)
	require.True(t, n.Metrics().FilesDamaged)
	require.Contains(t, n.Overview(soon(t)).Warnings[0], "make a backup now")
	require.ErrorContains(t, n.shortenLog(soon(t)), "renamed, removed or replaced")
	require.NoError(t, n.Shutdown(t.Context()))

	require.Equal(t, before, testkit.Checksums(t, dir))
	if move.Restores {
		require.Equal(t, "old", string(must(start(dir).KV().Get(soon(t), "key")).Value))
	}
	if move.Keeps {
		require.Equal(t, "new", string(must(start(aside).KV().Get(soon(t), "key")).Value))
	}
}
