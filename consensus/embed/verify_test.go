package embed

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/transport/host"
)

func TestNodeWarnsOfDamageWithinADay(t *testing.T) {
	keys := must(sealed.NewKeys(map[uint32][]byte{1: []byte("0123456789abcdefghijklmnopqrstuv")}))
	for _, keys := range []*sealed.Keys{nil, keys} {
		for _, pattern := range []string{"log/*.wal", "snapshots/0*"} {
			synctest.Test(t, func(t *testing.T) {
				ctx, dir := t.Context(), t.TempDir()
				n := must(Start(Config{Dir: dir, ElectionTimeout: time.Hour, Keys: keys}))
				defer n.Shutdown(context.Background())
				must(n.KV().Put(ctx, "key", make([]byte, 2000)))
				require.NoError(t, n.shortenLog(ctx))
				time.Sleep(25 * time.Hour)
				before := n.Metrics().Warnings

				path := must(filepath.Glob(filepath.Join(dir, pattern)))[0]
				flip := func() {
					f := must(os.OpenFile(path, os.O_RDWR, 0))
					defer f.Close()
					b := must(io.ReadAll(io.NewSectionReader(f, 1000, 1)))
					must(f.WriteAt([]byte{b[0] ^ 1}, 1000))
				}
				flip()
				time.Sleep(24 * time.Hour)
				require.Equal(t, before+1, n.Metrics().Warnings)
				require.True(t, n.Metrics().FilesDamaged)
				warning := n.Overview(ctx).Warnings[0]
				require.Contains(t, warning, filepath.Base(path))
				require.Contains(t, warning, "make a backup now")
				require.Len(t, must(n.KV().Get(ctx, "key")).Value, 2000, "the state in memory is whole")

				flip()
				time.Sleep(verifyAgain + time.Minute)
				require.Equal(t, before, n.Metrics().Warnings)
				require.False(t, n.Metrics().FilesDamaged)
			})
		}
	}
}

func TestJournalThatCannotBeCheckedCausesNoWarning(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := must(Start(Config{ElectionTimeout: time.Hour, Raft: func(c *raft.Config) {
			c.Journal, c.Snapshots = new(host.MemoryJournal), new(host.MemorySnapshots)
		}}))
		defer n.Shutdown(context.Background())
		time.Sleep(25 * time.Hour)
		require.Empty(t, n.Overview(t.Context()).Warnings)
	})
}

// loseLog removes the log of a node that was killed before its first snapshot. Shutdown has taken a snapshot, which goes too.
func loseLog(t *testing.T, dir string) {
	t.Helper()
	for _, path := range append(must(filepath.Glob(filepath.Join(dir, "snapshots", "0*"))), filepath.Join(dir, "log")) {
		require.NoError(t, os.RemoveAll(path))
	}
}

func TestSingleNodeDoesNotStartWithoutItsLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir()}
		n := must(Start(cfg))
		must(n.KV().Put(soon(t), "key", nil))
		require.NoError(t, n.Shutdown(t.Context()))
		loseLog(t, cfg.Dir)
		for range 2 {
			_, err := Start(cfg)
			require.ErrorIs(t, err, consensus.ErrLogMissing)
			require.ErrorContains(t, err, cfg.Dir)
		}
	})
}

func TestNodesWithoutTheirLogsRejoinButDoNotBootstrap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		must(c.nodes["a"].KV().Put(soon(t), "key", nil))
		restartWithoutLogs := func(letters string) {
			c.stop(names(letters)...)
			for _, name := range names(letters) {
				loseLog(t, c.dirs[name])
			}
			c.start(letters, "abc")
		}
		restartWithoutLogs("a")
		must(c.ready("abc").nodes["a"].KV().Get(soon(t), "key"))

		restartWithoutLogs("abc")
		time.Sleep(time.Minute)
		for _, n := range c.nodes {
			require.ErrorIs(t, n.Ready(t.Context()), consensus.ErrLogMissing)
		}
	})
}

// The test follows the row for a missing oldest segment of "Symptoms and remedies" in docs/operations.md.
func TestInspectTellsWhetherASingleNodeNeedsItsMissingSegment(t *testing.T) {
	for _, covered := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			dir, stopped := t.TempDir(), t.TempDir()
			n := must(Start(Config{Dir: dir}))
			defer n.Shutdown(context.Background())
			const keys = 8
			for i := range keys {
				must(n.KV().Put(soon(t), fmt.Sprint(i), make([]byte, 300_000)))
				if covered && i == keys-2 {
					require.NoError(t, n.shortenLog(soon(t)))
				}
			}
			synctest.Wait()
			require.NoError(t, os.CopyFS(stopped, os.DirFS(dir))) // as after a kill, because Shutdown takes a snapshot
			require.NoError(t, os.Remove(filepath.Join(stopped, "log", "0000000000000001.wal")))
			_, err := Start(Config{Dir: stopped})
			require.ErrorContains(t, err, "the oldest segment is missing")

			require.NoError(t, os.Remove(filepath.Join(stopped, "log", "0000000000000000.wal.tmp")))
			require.Equal(t, covered, len(must(raft.Inspect(stopped)).Damage) == 0)
			restarted, err := Start(Config{Dir: stopped})
			if !covered {
				require.ErrorContains(t, err, "restore a backup")
				return
			}
			require.NoError(t, err)
			defer restarted.Shutdown(context.Background())
			require.Equal(t, keys, must(restarted.KV().Status(soon(t))).Keys)
		})
	}
}
