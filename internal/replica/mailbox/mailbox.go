// Package mailbox is the queue of a goroutine that serves many others.
package mailbox

import (
	"slices"
	"sync"
)

// Mailbox is an unbounded queue for one goroutine. The callers of Put must limit the number of
// items.
type Mailbox struct {
	signal chan struct{} // one token: there is something

	mu    sync.Mutex // guards items
	items []any
}

// New returns an empty Mailbox.
func New() *Mailbox { return &Mailbox{signal: make(chan struct{}, 1)} }

// Put never blocks. It may be called by any goroutine.
func (m *Mailbox) Put(item any) {
	m.mu.Lock()
	m.items = append(m.items, item)
	first := len(m.items) == 1
	m.mu.Unlock()
	if first {
		select {
		case m.signal <- struct{}{}:
		default:
		}
	}
}

// Take waits until there are items and returns them. The Mailbox clears the slice done and reuses
// it.
func (m *Mailbox) Take(done []any) []any {
	clear(done)
	if cap(done) > 4096 {
		done = nil // do not keep a slice that one burst made large
	}
	for {
		m.mu.Lock()
		if taken := m.items; len(taken) > 0 {
			m.items = done[:0]
			m.mu.Unlock()
			return taken
		}
		m.mu.Unlock()
		<-m.signal
	}
}

// TakeFirst removes and returns the first item of type T. Use it only before the goroutine runs.
func TakeFirst[T any](m *Mailbox) (item T, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.items {
		if item, ok = m.items[i].(T); ok {
			m.items = slices.Delete(m.items, i, i+1)
			return item, true
		}
	}
	return item, false
}
