package inlet

import (
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
)

// Watchers holds any number of handlers, and implements the method WatchPeers of a transport.
// The zero value has no handlers. Every method is safe for concurrent use.
type Watchers[T any] struct {
	// Source is optional, and is set before the first call. Watchers watches it only while it has a handler.
	// So a long-lived source does not keep an abandoned Watchers in memory.
	Source func(handle func(coterie.NodeID, T)) (stop func())

	changing   sync.Mutex // guards the next two fields; Deliver must not take it, because stopSource waits for Deliver
	closed     bool
	stopSource func()

	mu  sync.Mutex    // a change of all needs both locks
	all []*watcher[T] // oldest first
}

type watcher[T any] struct {
	handler Of[T]
	stop    func()
}

// Add adds a handler, and returns the function that removes it. That function waits as [Of.Set] does, and may be called twice.
// After Close, Add does nothing.
func (w *Watchers[T]) Add(handle func(coterie.NodeID, T)) (stop func()) {
	if handle == nil { // the caller expects that its handler ends
		panic("transport: WatchPeers got nil; to end a watch, call the function that WatchPeers has returned")
	}
	added := new(watcher[T])
	added.handler.Set(handle)
	added.stop = sync.OnceFunc(func() {
		added.handler.Set(nil)
		w.remove(added)
	})

	w.changing.Lock()
	defer w.changing.Unlock()
	if w.closed {
		return func() {}
	}
	w.mu.Lock()
	w.all = append(w.all, added)
	w.mu.Unlock()
	if len(w.all) == 1 && w.Source != nil {
		w.stopSource = w.Source(w.Deliver)
	}
	return added.stop
}

func (w *Watchers[T]) remove(stopped *watcher[T]) {
	w.changing.Lock()
	defer w.changing.Unlock()
	w.mu.Lock()
	i := slices.Index(w.all, stopped)
	w.all = slices.Delete(w.all, i, i+1)
	w.mu.Unlock()
	if len(w.all) == 0 && w.stopSource != nil {
		w.stopSource()
	}
}

// Close removes all handlers, and waits until none of them is running.
func (w *Watchers[T]) Close() {
	w.changing.Lock()
	w.closed = true
	w.changing.Unlock()
	for _, each := range w.current() {
		each.stop()
	}
}

// Deliver calls the handlers in the order in which they were added.
func (w *Watchers[T]) Deliver(peer coterie.NodeID, event T) {
	for _, each := range w.current() {
		each.handler.Deliver(peer, event)
	}
}

func (w *Watchers[T]) current() []*watcher[T] {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.all)
}
