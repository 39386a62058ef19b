package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// access is a way to hold one of the two locks of a Set. With two locks, a restore does not wait for a long Take.
type access struct {
	file   string
	shared bool
	rivals string // the calls that it waits for
}

const writeLock, readLock = ".write.lock", ".read.lock"

var (
	writing  = access{writeLock, false, "Take or Prune"}
	reading  = access{readLock, true, "Prune"}
	removing = access{readLock, false, "Restore or Verify"} // only while writing
)

// locks holds back the goroutines of one Set by semaphores, and other Sets and processes by locked files.
type locks struct {
	dir   directory // empty for the storage of New
	local map[string]*semaphore.Weighted
}

const allHolders = math.MaxInt64

func newLocks(dir directory) *locks {
	return &locks{dir, map[string]*semaphore.Weighted{
		writeLock: semaphore.NewWeighted(allHolders), readLock: semaphore.NewWeighted(allHolders),
	}}
}

// take waits for a lock as long as ctx allows.
func (l *locks) take(ctx context.Context, a access) (unlock func(), err error) {
	var weight int64 = allHolders
	if a.shared {
		weight = 1
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := l.local[a.file].Acquire(ctx, weight); err != nil {
		return nil, fmt.Errorf("backup: another %s is running: %w", a.rivals, err)
	}
	file, err := l.lockFile(ctx, a)
	unlock = func() {
		if file != nil {
			_ = file.Close() // the lock ends also after an error
		}
		l.local[a.file].Release(weight)
	}
	if err == nil && a == writing && l.dir != "" {
		// A full disk may reject even an empty file, so this file must exist before Prune needs it to make room.
		if other, err := vfs.LockFile(l.dir.path(readLock), true, 0o600); err == nil {
			_ = other.Close()
		}
		err = l.dir.removeUnfinished()
	}
	if err != nil {
		unlock()
		return nil, fmt.Errorf("backup: %w", err)
	}
	return unlock, nil
}

// lockFile returns nil if there is no file to lock.
func (l *locks) lockFile(ctx context.Context, a access) (io.Closer, error) {
	for try := 0; l.dir != ""; try++ {
		file, err := vfs.LockFile(l.dir.path(a.file), a.shared, 0o600)
		if a.shared && unwritable(err) {
			break // a copy on a read-only or full disk must stay restorable; a file that vanishes gives an error
		}
		if !errors.Is(err, vfs.ErrLocked) {
			return file, err
		}
		if ended := (backoff.Policy{First: time.Millisecond, Longest: 200 * time.Millisecond}).Wait(ctx, try); ended != nil {
			return nil, fmt.Errorf("another %s is running: %w: %w", a.rivals, err, ended)
		}
	}
	return nil, nil
}

func unwritable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
