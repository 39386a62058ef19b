package inlet

import (
	"reflect"
	"sync/atomic"

	"github.com/coterie-go/coterie"
)

// Watchers holds the handlers for the events of one transport: the user's handler, and the handler of this library.
// Neither replaces the other. The zero value has no handlers. Every method is safe for concurrent use.
//
// Both handlers arrive through WatchPeers, and [Watch] marks the library's. A second method would not do: a user's wrapper
// would either hide that method, or inherit it and have its own WatchPeers skipped.
type Watchers[T any] struct{ user, library Of[T] }

// Watch passes a handler of this library to the method WatchPeers of a transport, and returns that method's result.
// The function stop removes the handler.
func Watch[T any](watchPeers func(func(coterie.NodeID, T)) bool, handle func(coterie.NodeID, T)) (reports bool, stop func()) {
	var recognized atomic.Bool
	reports = watchPeers(mark(handle, &recognized))
	return reports, func() {
		if !recognized.Load() {
			watchPeers(nil)
			return
		}
		watchPeers(mark(func(coterie.NodeID, T) {}, &recognized)) // nil would remove the user's handler
	}
}

// receipt is the peer of the call by which Watchers confirms a marked handler. No node has this ID.
const receipt coterie.NodeID = ""

// mark returns a handler that Watchers recognizes by the address of its code. Inlining would copy that code.
//
//go:noinline
func mark[T any](handle func(coterie.NodeID, T), recognized *atomic.Bool) func(coterie.NodeID, T) {
	return func(peer coterie.NodeID, event T) {
		if peer == receipt {
			recognized.Store(true)
			return
		}
		handle(peer, event)
	}
}

// Set replaces the library's handler if handle comes from [Watch], and otherwise the user's handler. It waits as [Of.Set] does.
func (w *Watchers[T]) Set(handle func(coterie.NodeID, T)) {
	if reflect.ValueOf(handle).Pointer() != reflect.ValueOf(mark[T](nil, nil)).Pointer() {
		w.user.Set(handle)
		return
	}
	var none T
	handle(receipt, none)
	w.library.Set(handle)
}

// Clear removes both handlers.
func (w *Watchers[T]) Clear() {
	w.user.Set(nil)
	w.library.Set(nil)
}

// Deliver calls both handlers.
func (w *Watchers[T]) Deliver(peer coterie.NodeID, event T) {
	w.user.Deliver(peer, event)
	w.library.Deliver(peer, event)
}
