package protocols

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/replication/wal"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func with(key byte) sealed.Config {
	return sealed.Config{Keys: must(sealed.NewKeys(map[uint32][]byte{1: bytes.Repeat([]byte{key}, sealed.KeySize)})), Owner: "a"}
}

// onNode runs Raft with kv in a directory. Without keys the directory is plain.
func onNode(dir string, cfg sealed.Config, use func(*raft.Node, *kv.Client)) error {
	log := must(wal.Open(wal.Config{Dir: filepath.Join(dir, "log"), Owner: "a"}))
	defer log.Close()
	rc := raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: must(kv.New(kv.Config{}))}
	if rc.Journal, rc.Snapshots = log, must(wal.OpenSnapshots(filepath.Join(dir, "snapshots"))); cfg.Keys != nil {
		rc.Journal, rc.Snapshots = must(sealed.NewJournal(log, cfg)), must(sealed.NewSnapshots(rc.Snapshots, cfg))
	}
	node, err := raft.Start(rc)
	if err != nil {
		return err
	}
	use(node, must(kv.NewClient(kv.ClientConfig{Replica: node})))
	return node.Close()
}

func TestNoPayloadIsOnTheDiskInTheClear(t *testing.T) {
	const text = "a confidential text"
	// The plain run shows that the search finds the text, in the journal, the snapshot and the backup.
	for _, c := range []struct {
		cfg, wrong sealed.Config
		files      int
	}{{with(1), sealed.Config{}, 0}, {sealed.Config{}, with(1), 3}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, dir := t.Context(), t.TempDir()
			var directory coterie.Snapshots = must(wal.OpenSnapshots(filepath.Join(dir, "backups")))
			if c.cfg.Keys != nil {
				directory = must(sealed.NewSnapshots(directory, c.cfg))
			}
			set := backup.New(directory)
			require.NoError(t, onNode(dir, c.cfg, func(node *raft.Node, client *kv.Client) {
				must(client.Put(ctx, text, []byte(text)))
				synctest.Wait() // the node may be writing a snapshot by itself
				require.NoError(t, node.Snapshot(ctx))
				must(set.Take(ctx, map[string]backup.Source{"kv": client}))
			}))
			files := must(filepath.Glob(filepath.Join(dir, "*", "*")))
			require.Len(t, slices.DeleteFunc(files, func(name string) bool { return !bytes.Contains(must(os.ReadFile(name)), []byte(text)) }), c.files)

			err := onNode(dir, c.wrong, nil)
			require.ErrorContains(t, err, "sealed", "the directory must not look empty")
			require.NotContains(t, err.Error(), "remove")
			has := func(_ *raft.Node, client *kv.Client) { require.EqualValues(t, text, must(client.Get(ctx, text)).Value) }
			require.NoError(t, onNode(dir, c.cfg, has))
			require.NoError(t, onNode(t.TempDir(), with(2), func(node *raft.Node, client *kv.Client) {
				require.NoError(t, set.Restore(ctx, 1, backup.Into{"kv": client}))
				has(node, client)
			}))
		})
	}
}

func TestBackupsTellDamageFromWrongKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.NoError(t, onNode(t.TempDir(), with(1), func(_ *raft.Node, client *kv.Client) {
			ctx, dir, sources := t.Context(), t.TempDir(), map[string]backup.Source{"kv": client}
			directory := must(wal.OpenSnapshots(dir))
			set := backup.New(must(sealed.NewSnapshots(directory, with(1))))
			must(set.Take(ctx, sources))
			for _, wrong := range []coterie.Snapshots{directory, must(sealed.NewSnapshots(directory, with(2))), must(sealed.NewSnapshots(directory, sealed.Config{Keys: with(1).Keys, Owner: "b"}))} {
				_, err := backup.New(wrong).TakeFull(ctx, sources)
				require.True(t, sealed.Mismatch(err), err)
			}
			require.NoError(t, os.Truncate(must(filepath.Glob(dir + "/*.manifest"))[0], 60))
			must(set.TakeFull(ctx, sources))
			require.NoError(t, set.Prune(ctx, 1))
			require.Equal(t, []backup.ID{2}, must(set.List()))

			must(set.TakeFull(ctx, sources))
			zeroed := must(filepath.Glob(dir + "/*.manifest"))[1]
			require.NoError(t, os.WriteFile(zeroed, make([]byte, 100), 0o600))
			_, err := backup.New(directory).TakeFull(ctx, sources)
			require.True(t, sealed.Mismatch(err), err)
			must(set.TakeFull(ctx, sources))
			require.ErrorContains(t, set.Prune(ctx, 1), "delete this file")
			require.NoError(t, errors.Join(os.Remove(zeroed), set.Prune(ctx, 1)))
		}))
	})
}
