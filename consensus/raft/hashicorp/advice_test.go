package hashicorp_test

import (
	"io"
	"testing"
	"testing/synctest"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/raft/hashicorp"
)

// These tests check statements of docs/migrating.md.

func TestSnapshotEntriesIsNotSnapshotThreshold(t *testing.T) {
	const threshold, commands = 10, 50
	old, _ := startOld(t, t.TempDir())
	settings := old.ReloadableConfig()
	settings.SnapshotThreshold = threshold
	require.NoError(t, old.ReloadConfig(settings))
	for range commands {
		old.write(t, "sky=blue")
	}
	require.Equal(t, "0", old.Stats()["last_snapshot_index"], "SnapshotInterval has not passed")

	snapshots := func(driver consensus.Config) int {
		fsm := &scripted{store: newStore(), persist: hraft.SnapshotSink.Close}
		synctest.Test(t, func(t *testing.T) {
			cfg := aloneIn(t.TempDir())
			cfg.Driver = driver
			n, err := hashicorp.Start(cfg, fsm)
			require.NoError(t, err)
			closeAtEnd(t, n)
			require.NoError(t, errorOf(n.WaitLeader(t.Context())))
			for range commands {
				_, _, err := n.Apply(t.Context(), make([]byte, 1<<10))
				require.NoError(t, err)
				synctest.Wait()
			}
		})
		return int(fsm.persists.Load()) - 1 // without the initial state
	}
	require.Equal(t, commands/threshold, snapshots(consensus.Config{SnapshotEntries: threshold}))
	require.Zero(t, snapshots(consensus.Config{}))
	require.Equal(t, 1, snapshots(consensus.Config{SnapshotBytes: 40 << 10}))
}

func TestRemoveOfANonMemberIsAnError(t *testing.T) {
	old, _ := startOld(t, t.TempDir())
	require.NoError(t, old.RemoveServer("stranger", 0, 0).Error())

	n := startAlone(t, t.TempDir(), newStore())
	require.ErrorIs(t, n.Remove(t.Context(), "stranger"), raft.ErrInvalidChange)
	_, member := n.Metrics().Members.Find("stranger")
	require.False(t, member)

	require.ErrorIs(t, n.Remove(t.Context(), "a"), raft.ErrInvalidChange, "the last voter")
	_, member = n.Metrics().Members.Find("a")
	require.True(t, member)
}

// forgetfulStore loses its data in Restore, and reports no error.
type forgetfulStore struct{ *store }

func (forgetfulStore) Restore(r io.ReadCloser) error { return newStore().Restore(r) }

func TestOnlyTheComparisonFindsAFaultyRestore(t *testing.T) {
	old, _ := startOld(t, t.TempDir())
	old.write(t, "sky=blue")
	source := old.finish(t)
	old.stop()
	fsm := forgetfulStore{newStore()}
	n := startAlone(t, t.TempDir(), fsm)
	require.NoError(t, n.Import(t.Context(), source))
	require.NoError(t, errorOf(n.Read(t.Context(), nil)))
	require.NotEqual(t, old.store.copy(), fsm.copy())
}
