package wal

import (
	"path/filepath"
	"sync"

	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// reaper removes segments, and frees their blocks in the background. To free a full segment can take as long as a hundred
// syncs. The caller of Keep is usually the goroutine of a protocol, which would commit nothing meanwhile.
//
// The zero value is ready to use. It is safe for concurrent use, but only one remove may run at a time.
type reaper struct {
	mu    sync.Mutex
	queue []vfs.Blocks  // the first is being freed
	done  chan struct{} // closed when the queue has become empty; nil before the first use
}

// maxHeld bounds the queue, because each of its segments is an open file. Further segments are freed by their removal.
const maxHeld = 32

// remove deletes a segment durably.
func (r *reaper) remove(fs vfs.FS, path string) error {
	var blocks vfs.Blocks
	if r.held() < maxHeld {
		blocks = fs.Hold(path)
	}
	if err := removeDurably(fs, path); err != nil {
		if blocks != nil {
			blocks.Drop()
		}
		return err
	}
	if blocks != nil {
		r.add(blocks)
	}
	return nil
}

func removeDurably(fs vfs.FS, path string) error {
	if err := fs.Remove(path); err != nil {
		return err
	}
	return fs.SyncDir(filepath.Dir(path))
}

func (r *reaper) add(blocks vfs.Blocks) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, blocks)
	if len(r.queue) == 1 {
		r.done = make(chan struct{})
		go r.freeAll()
	}
}

func (r *reaper) freeAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.queue) > 0 {
		blocks := r.queue[0]
		r.mu.Unlock()
		blocks.Free()
		r.mu.Lock()
		r.queue = r.queue[1:]
	}
	close(r.done)
}

// held returns the number of removed segments that still take space.
func (r *reaper) held() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.queue)
}

// wait returns when the space of all segments that were removed before is free.
func (r *reaper) wait() {
	r.mu.Lock()
	done := r.done
	r.mu.Unlock()
	if done != nil {
		<-done
	}
}
