package released

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/wal"
)

func startAlone(dir string) (*raft.Node, error) {
	return raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir, StateMachine: new(journal)})
}

// appendAlone runs a single node for one command, and returns its state.
func appendAlone(t *testing.T, dir, command string) string {
	node, err := startAlone(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, node.Close()) }()
	_, err = node.WaitLeader(t.Context())
	require.NoError(t, err)
	_, err = node.Propose(t.Context(), []byte(command))
	require.NoError(t, err)
	state, err := node.Read(t.Context(), nil)
	require.NoError(t, err)
	return string(state)
}

func writeAlone(t *testing.T, dir string) { appendAlone(t, dir, "old") }

// checkAlone also damages copies, because only a loss shows that the file "used" and the ends of the log are understood.
func checkAlone(t *testing.T, dir string) {
	startWithout := func(name string) error {
		damaged := t.TempDir()
		require.NoError(t, os.CopyFS(damaged, os.DirFS(dir)))
		require.NoError(t, os.RemoveAll(filepath.Join(damaged, name)))
		_, err := startAlone(damaged)
		return err
	}
	require.ErrorIs(t, startWithout("log"), consensus.ErrLogMissing)
	require.ErrorAs(t, startWithout("log/0000000000000001.wal"), new(*wal.CorruptionError))
	require.Equal(t, "old, new", appendAlone(t, dir, ", new"))
}
