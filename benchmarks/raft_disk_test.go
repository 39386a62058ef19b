package benchmarks

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"golang.org/x/sync/errgroup"
)

// raftDisk measures only the disk's share of a commit. Three files at once take one command of each proposer, in one write
// and one sync. Their space is reserved beforehand. No time passes between two syncs, and no batch is smaller.
func raftDisk(b *testing.B, size, proposers int) {
	batch := bytes.Repeat([]byte("x"), size*proposers)
	rounds := (b.N + proposers - 1) / proposers
	dir := b.TempDir()
	files := make([]*os.File, 3)
	for i := range files {
		f, err := os.Create(filepath.Join(dir, fmt.Sprint(i)))
		require.NoError(b, err)
		b.Cleanup(func() { _ = f.Close() })
		require.NoError(b, fileutil.Preallocate(f, int64(rounds*len(batch)), true))
		require.NoError(b, f.Sync())
		files[i] = f
	}
	b.ResetTimer()
	var writers errgroup.Group
	for _, f := range files {
		writers.Go(func() error { return raftSyncBatches(f, batch, rounds) })
	}
	require.NoError(b, writers.Wait())
	b.StopTimer()
	b.ReportMetric(float64(rounds*proposers)/b.Elapsed().Seconds(), "commits/s")
}

func raftSyncBatches(f *os.File, batch []byte, rounds int) error {
	for round := range rounds {
		if _, err := f.WriteAt(batch, int64(round*len(batch))); err != nil {
			return err
		}
		if err := fileutil.Fdatasync(f); err != nil {
			return err
		}
	}
	return nil
}
