// Package inlet holds the handler of a transport. It implements the guarantee of Receive and Close: when they return,
// no call of the old handler is in progress.
//
// It takes no lock while a handler runs. So a handler may send, also to its own node. A new handler may be set while
// the old one runs in other goroutines.
package inlet

import (
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
)

// Inlet holds the handler for the payloads of one transport.
type Inlet = Of[[]byte]

// Of holds one handler, which takes a node and a T. The zero value has no handler. Every method is safe for concurrent
// use.
type Of[T any] struct {
	current atomic.Pointer[registration[T]]
}

// registration is one handler and the number of its calls in progress.
type registration[T any] struct {
	handle func(coterie.NodeID, T)
	calls  atomic.Int64  // in progress; plus retired once the handler is replaced
	idle   chan struct{} // closed when the handler is retired and no call is in progress
	once   sync.Once     // closes idle: a caller that came too late counts down to retired again
}

const retired = int64(1) << 62

// Set replaces the handler by handle, or removes it if handle is nil. It waits until no call of the old handler is in
// progress. It must not be called from within a handler.
func (in *Of[T]) Set(handle func(from coterie.NodeID, v T)) {
	var next *registration[T]
	if handle != nil {
		next = &registration[T]{handle: handle, idle: make(chan struct{})}
	}
	if old := in.current.Swap(next); old != nil && old.calls.Add(retired) != retired {
		<-old.idle
	}
}

// Deliver calls the handler, and reports false if there is none.
func (in *Of[T]) Deliver(from coterie.NodeID, v T) bool {
	r := in.current.Load()
	return r != nil && r.call(from, v)
}

// call calls the handler, unless the handler was replaced since the lookup. In that case the message is dropped, as if
// it had arrived a little earlier without a handler.
func (r *registration[T]) call(from coterie.NodeID, v T) bool {
	defer r.leave()
	if r.calls.Add(1) > retired {
		return false
	}
	r.handle(from, v)
	return true
}

func (r *registration[T]) leave() {
	if r.calls.Add(-1) == retired {
		r.once.Do(func() { close(r.idle) })
	}
}
