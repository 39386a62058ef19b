// Package groupcommit writes a journal for a store that runs outside a host. The changes that arrive during one sync
// share the next sync.
//
// The [Writer] has a goroutine only while there is work. A caller never writes the batches after its own, because it would
// then return only when the load pauses.
package groupcommit

import (
	"context"
	"errors"
	"sync"

	"github.com/coterie-go/coterie"
)

// MaxAppendBytes is the size at which a long run of records is divided. A journal may copy a whole Append into one buffer.
const MaxAppendBytes = 2 << 20

var errInterrupted = errors.New("a write has panicked or ended its goroutine")

// Config connects a Writer to its store. The Writer calls one function at a time, and holds Mutex meanwhile.
type Config[T any] struct {
	Journal coterie.Journal
	// Mutex guards the store and the Writer, so that the journal has the order of the store's changes.
	Mutex *sync.Mutex
	// Write makes the items of a batch durable by [Writer.Append], and then shows them to the store's readers. At its
	// start no further item waits, so the store's state can follow the batch as one record.
	Write func(items []T) error
	// Checkpoint is optional, and suits a state that is too large for one record. It precedes each batch of the
	// Writer's goroutine, and returns nil unless a checkpoint is due.
	Checkpoint func() State
	// Fail is optional. It gets the first error, which is final, and returns the error for the callers.
	Fail func(error) error
}

// State produces the records that replace a journal. It runs without Config.Mutex, and yields chunks until yield returns
// false. The waiting items are written within the first yield, and later items within later yields. State must therefore make
// each chunk after the previous yield. The records that State returns come last.
type State func(yield func(chunk [][]byte) bool) (last [][]byte)

// Writer gathers items into batches, and writes one batch at a time. The caller of each method holds Config.Mutex.
type Writer[T any] struct {
	cfg     Config[T]
	waiting []T
	last    *Batch // the batch of the newest item
	running bool   // a goroutine has the journal
	idle    sync.Cond
	err     error

	// That goroutine alone uses these counts. Each checkpoint resets them.
	records, bytes int
}

// New returns a Writer for a journal that has been replayed, or will be before the first item.
func New[T any](cfg Config[T]) *Writer[T] {
	return &Writer[T]{cfg: cfg, idle: sync.Cond{L: cfg.Mutex}}
}

// Batch is the items of one sync. A nil Batch has none.
type Batch struct {
	done chan struct{}
	err  error // set before done is closed
}

// Wait returns nil when the batch and all earlier batches are durable. The caller must not hold Config.Mutex. The error
// is the failure of the Writer, or ctx.Err(). After either, the batch may or may not become durable.
func (b *Batch) Wait(ctx context.Context) error {
	if b == nil {
		return nil
	}
	select {
	case <-b.done:
		return b.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Add queues an item for the Writer's goroutine, and returns its batch.
func (w *Writer[T]) Add(item T) *Batch {
	w.Queue(item)
	if !w.running {
		w.handOver()
	}
	return w.last
}

// Queue only queues an item. The caller must call Sync before it releases Config.Mutex.
func (w *Writer[T]) Queue(item T) {
	if len(w.waiting) == 0 {
		w.last = &Batch{done: make(chan struct{})}
	}
	w.waiting = append(w.waiting, item)
}

// Sync releases Config.Mutex until all items so far are durable. If the journal is idle, the caller writes their batch
// itself. That saves a lone caller two switches of goroutines, but no context can end its wait.
func (w *Writer[T]) Sync() error {
	batch := w.last
	if !w.running {
		w.running = true
		defer w.handOver()
		w.flush()
		return w.err
	}
	w.cfg.Mutex.Unlock()
	defer w.cfg.Mutex.Lock()
	return batch.Wait(context.Background())
}

// handOver gives the journal to a new goroutine if items wait, and else marks it as idle.
func (w *Writer[T]) handOver() {
	w.running = len(w.waiting) > 0
	if w.running {
		go w.run()
	} else {
		w.idle.Broadcast()
	}
}

// Last returns the batch of the newest item, for a caller that depends on the items of others.
func (w *Writer[T]) Last() *Batch { return w.last }

// Err returns the failure of the Writer, or nil.
func (w *Writer[T]) Err() error { return w.err }

// Drain releases Config.Mutex until all items and a running checkpoint are written, and returns Err. The goroutine has
// then ended. The store must have stopped adding items.
func (w *Writer[T]) Drain() error {
	for w.running {
		w.idle.Wait()
	}
	return w.err
}

// Append releases Config.Mutex while it appends records. If keep is positive, it then releases all but that many of the
// journal's newest records. Only Config.Write may call it.
func (w *Writer[T]) Append(records [][]byte, keep int) error {
	w.cfg.Mutex.Unlock()
	defer w.cfg.Mutex.Lock()
	if len(records) > 0 {
		if err := w.cfg.Journal.Append(records...); err != nil {
			return err
		}
	}
	w.records += len(records)
	w.bytes += Size(records)
	if keep == 0 {
		return nil
	}
	return w.cfg.Journal.Keep(keep)
}

func (w *Writer[T]) run() {
	w.cfg.Mutex.Lock()
	defer w.cfg.Mutex.Unlock()
	for len(w.waiting) > 0 {
		if w.err == nil && w.cfg.Checkpoint != nil {
			if state := w.cfg.Checkpoint(); state != nil {
				w.checkpoint(state)
			}
		}
		w.flush()
	}
	w.handOver()
}

// flush writes the waiting items, and wakes their callers.
func (w *Writer[T]) flush() {
	if len(w.waiting) == 0 {
		return
	}
	items, batch := w.waiting, w.last
	w.waiting = nil
	err := errInterrupted
	defer func() { // the caller of Sync may recover from a panic of the journal
		if w.err == nil {
			w.fail(err)
		}
		batch.err = w.err
		close(batch.done)
	}()
	if w.err == nil {
		err = w.cfg.Write(items)
	}
}

// checkpoint writes a state, with batches between its chunks, and releases the older records.
func (w *Writer[T]) checkpoint(state State) {
	w.records, w.bytes = 0, 0
	var gathered [][]byte // chunks share a sync while no batch comes between them
	stateBytes := 0
	w.cfg.Mutex.Unlock()
	last := state(func(chunk [][]byte) bool {
		gathered = append(gathered, chunk...)
		stateBytes += Size(chunk)
		// The chunks get half of the bytes. Large batches between small chunks would grow the journal to many times the state.
		behind := 2*stateBytes < w.bytes+Size(gathered)
		if behind && Size(gathered) < MaxAppendBytes {
			return true
		}
		w.cfg.Mutex.Lock()
		defer w.cfg.Mutex.Unlock()
		w.fail(w.Append(gathered, 0))
		gathered = nil
		if !behind {
			w.flush()
		}
		return w.err == nil
	})
	w.cfg.Mutex.Lock()
	if w.err == nil {
		gathered = append(gathered, last...)
		w.fail(w.Append(gathered, w.records+len(gathered)))
	}
}

func (w *Writer[T]) fail(err error) {
	if err != nil && w.cfg.Fail != nil {
		err = w.cfg.Fail(err)
	}
	w.err = err
}

// Size returns the bytes of some records.
func Size(records [][]byte) (n int) {
	for _, record := range records {
		n += len(record)
	}
	return n
}
