package consensus

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/transport/host"
)

func TestFailedReceiptOfASnapshotIsLoggedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r := newRig(t, Config{Log: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
		r.store.mu.Lock()
		r.store.fail = errors.New("no space left on device")
		r.store.mu.Unlock()
		for i := range int64(100) {
			r.emit(t, WriteChunk{Snapshot: Snapshot{Name: "s", Size: 7}, Offset: i % 7, Data: []byte("x")})
			time.Sleep(time.Second)
		}
		r.stop(t)
		require.Equal(t, 1, strings.Count(log.String(), "level=WARN"))
		require.Equal(t, 1, strings.Count(log.String(), "no space left"))
	})
}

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

func TestSpoolOfThePreviousIncarnationIsRemoved(t *testing.T) {
	var store host.MemorySnapshots
	write := func(files *SnapshotFiles, name string) {
		_, err := files.Handle(WriteChunk{Snapshot: Snapshot{Name: name, Size: 1, Checksum: xxhash.Sum64String("x")}, Data: []byte("x")})
		require.NoError(t, err)
	}
	for _, names := range [][]string{{"snapshot", replica.SpoolPrefix + "old"}, {replica.SpoolPrefix + "1", replica.SpoolPrefix + "2"}} {
		files := NewSnapshotFiles("a", &store)
		for _, name := range names {
			write(files, name)
		}
		files.Close()
	}
	left, err := store.Names()
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"snapshot", replica.SpoolPrefix + "1", replica.SpoolPrefix + "2"}, left)
}
