package inlet

import (
	"reflect"

	"github.com/coterie-go/coterie"
)

// Watchers holds the handlers for the events of one transport: the user's handler, and the handler of this library.
// Neither replaces the other. The zero value has no handlers. Every method is safe for concurrent use.
//
// Both handlers arrive through WatchPeers, and [Own] marks the library's. A second method would not do: a user's wrapper
// would either hide that method, or inherit it and have its own WatchPeers skipped.
type Watchers[T any] struct{ user, library Of[T] }

// Own returns a handler that [Watchers.Set] takes for the library's. If handle is nil, the result does nothing.
//
// Set recognizes the result by the address of its code. Inlining would copy that code.
//
//go:noinline
func Own[T any](handle func(coterie.NodeID, T)) func(coterie.NodeID, T) {
	return func(peer coterie.NodeID, event T) {
		if handle != nil {
			handle(peer, event)
		}
	}
}

// Set replaces the library's handler if handle comes from [Own], and otherwise the user's handler. It waits as [Of.Set] does.
func (w *Watchers[T]) Set(handle func(coterie.NodeID, T)) {
	if reflect.ValueOf(handle).Pointer() == reflect.ValueOf(Own[T](nil)).Pointer() {
		w.library.Set(handle)
		return
	}
	w.user.Set(handle)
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
