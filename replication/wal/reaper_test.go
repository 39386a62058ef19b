package wal

import (
	"errors"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// slowFree is a file system whose blocks stay in use until the test closes gate.
type slowFree struct {
	*vfs.Mem
	gate                 chan struct{}
	held, freed, dropped atomic.Int64
}

func newSlowFree() *slowFree { return &slowFree{Mem: vfs.NewMem(), gate: make(chan struct{})} }

func (s *slowFree) Hold(string) vfs.Blocks {
	s.held.Add(1)
	return s
}

func (s *slowFree) Free() {
	<-s.gate
	s.freed.Add(1)
}

func (s *slowFree) Drop() { s.dropped.Add(1) }

// fill opens a log that has so many segments.
func (s *slowFree) fill(t *testing.T, segments int) *Log {
	t.Helper()
	l := mustOpen(t, Config{Dir: "log", Owner: "a", SegmentSize: minSegmentSize, fs: s})
	for l.Metrics().Segments < segments {
		require.NoError(t, l.Append(make([]byte, minSegmentSize/2)))
	}
	return l
}

func failKind(kind string, err error) func(vfs.Op) *vfs.Fault {
	return func(op vfs.Op) *vfs.Fault {
		if op.Kind == kind {
			return &vfs.Fault{Err: err}
		}
		return nil
	}
}

func TestOnlyCloseWaitsForTheSpaceOfSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newSlowFree()
		l := disk.fill(t, 2*maxHeld)
		require.NoError(t, l.Keep(1))
		require.NoError(t, l.Append([]byte("next")))
		require.Equal(t, 1, l.Metrics().Segments)
		require.EqualValues(t, maxHeld, disk.held.Load())

		closed := make(chan error, 1)
		go func() { closed <- l.Close() }()
		synctest.Wait()
		require.Empty(t, closed)
		close(disk.gate)
		require.NoError(t, <-closed)
		require.EqualValues(t, maxHeld, disk.freed.Load())
	})
}

func TestAFullDiskWaitsForTheSpaceOfRemovedSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newSlowFree()
		l := disk.fill(t, 3)
		require.NoError(t, l.Keep(1))
		disk.Hook = func(op vfs.Op) *vfs.Fault {
			if op.Kind == "create" && disk.freed.Load() == 0 {
				return &vfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		}
		appended := make(chan error, 1)
		go func() { appended <- l.Append(make([]byte, minSegmentSize)) }()
		synctest.Wait()
		close(disk.gate)
		require.NoError(t, <-appended)
	})
}

// After a crash the name could return, and a shortened file would stop the node as corrupt.
func TestNoFileIsShortenedBeforeItsRemovalIsDurable(t *testing.T) {
	disk := newSlowFree()
	close(disk.gate)
	l := disk.fill(t, 2)
	snapshots, err := openSnapshots(disk, "snapshots")
	require.NoError(t, err)
	require.NoError(t, writeSnapshot(snapshots, "old", "state"))

	disk.Hook = failKind("syncdir", syscall.EIO)
	require.ErrorIs(t, l.Keep(1), syscall.EIO)
	require.ErrorIs(t, snapshots.Remove("old"), syscall.EIO)
	require.NoError(t, l.Close())
	require.EqualValues(t, 2, disk.dropped.Load())
	require.Zero(t, disk.freed.Load())
}

func TestASnapshotGoesToTheDiskInSteps(t *testing.T) {
	mem := vfs.NewMem()
	snapshots, err := openSnapshots(mem, "snapshots")
	require.NoError(t, err)
	passed := 0
	mem.Hook = func(op vfs.Op) *vfs.Fault {
		if op.Kind == "writeback" {
			passed += op.Size
		}
		return nil
	}
	state := strings.Repeat("x", 3*writeBackStep+1)
	require.NoError(t, writeSnapshot(snapshots, "whole", state))
	require.Equal(t, 3*writeBackStep, passed)

	// The system reports the failure once, and the later sync succeeds.
	mem.Hook = failKind("writeback", syscall.EIO)
	w, err := snapshots.Create("damaged")
	require.NoError(t, err)
	_, err = w.Write([]byte(state))
	require.ErrorIs(t, errors.Join(err, w.Close()), syscall.EIO)
	_, err = snapshots.Open("damaged")
	require.ErrorIs(t, err, fs.ErrNotExist)
}
