package backup_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/download"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/replication/sealed"
)

func plain(files coterie.Snapshots) coterie.Snapshots { return files }

func seal(files coterie.Snapshots) coterie.Snapshots {
	keys := must(sealed.NewKeys(map[uint32][]byte{1: bytes.Repeat([]byte{1}, sealed.KeySize)}))
	return must(sealed.NewSnapshots(files, sealed.Config{Keys: keys, Owner: "backups"}))
}

func TestPruneRemovesNothingAfterABrokenDownload(t *testing.T) {
	for _, wrap := range []func(coterie.Snapshots) coterie.Snapshots{plain, seal} {
		f, store := newDirectory(), newMVCC()
		write(t, store, "key", "value")
		for range 2 {
			must(backup.New(wrap(f.files)).TakeFull(t.Context(), sources{"a": store}))
		}
		names := must(f.files.Names())
		for _, name := range names[1:] { // Prune does not read the data of the older backup
			for after := -1; after < len(f.get(name)); after++ {
				for _, failure := range download.Failures() {
					set := backup.New(wrap(&download.Bucket{Snapshots: f.files, Name: name, After: after, Failure: failure}))
					err := set.PruneOlder(t.Context(), time.Hour, 1)
					require.Equal(t, names, must(f.files.Names()), "%s after %d bytes", name, after)
					require.ErrorContains(t, err, failure.Error())
					require.NotErrorIs(t, err, backup.ErrCorrupt)
				}
			}
		}
	}
}

// Restore reads each file three times: to verify it, to ask the target, and to restore it.
func TestRestoreReportsABrokenDownload(t *testing.T) {
	f, store := newDirectory(), newMVCC()
	write(t, store, "key", "value")
	id := f.take(t, sources{"a": store}, true)
	data := must(f.files.Names())[0]
	for spared := range 3 {
		for _, failure := range download.Failures() {
			set := backup.New(&download.Bucket{Snapshots: f.files, Name: data, Spared: spared, After: 20, Failure: failure})
			err := set.Restore(t.Context(), id, backup.Into{"a": newMVCC()})
			require.ErrorContains(t, err, failure.Error())
			require.NotErrorIs(t, err, backup.ErrCorrupt)
			require.NotErrorIs(t, err, backup.ErrForeign)
		}
	}
}

// careless is a Target that takes each error of its reader for the end.
type careless struct{ readErr error }

func (c *careless) Restore(_ context.Context, r io.Reader, _ uint64) error {
	_, c.readErr = io.Copy(io.Discard, r)
	return nil
}

func TestRestoreReportsABrokenDownloadThatTheTargetIgnores(t *testing.T) {
	f := newDirectory()
	id := f.take(t, sources{"a": newMVCC()}, true)
	data := must(f.files.Names())[0]
	set := backup.New(&download.Bucket{Snapshots: f.files, Name: data, Spared: 1, After: 20, Failure: io.ErrUnexpectedEOF})
	target := new(careless)
	require.ErrorIs(t, set.Restore(t.Context(), id, backup.Into{"a": target}), io.ErrUnexpectedEOF)
	require.Error(t, target.readErr)
	require.NotErrorIs(t, target.readErr, io.ErrUnexpectedEOF, "a loop over io.ReadFull would end without an error")
	require.NoError(t, backup.New(f.files).Restore(t.Context(), id, backup.Into{"a": target}))
}

func TestBrokenDownloadLetsNoPlainBackupIntoASealedSet(t *testing.T) {
	f, from := newDirectory(), sources{"a": newMVCC()}
	for range 2 {
		must(backup.New(seal(f.files)).TakeFull(t.Context(), from))
	}
	set := backup.New(&download.Bucket{Snapshots: f.files, Name: "00000002.manifest", Failure: io.ErrUnexpectedEOF})
	_, err := set.TakeFull(t.Context(), from)
	require.True(t, sealed.Mismatch(err), err)
}
