package part

import (
	"context"
	"fmt"
	"iter"
	"net"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// CheckAddress rejects an address that the TCP transport of a Node could not dial. An empty address is valid.
func CheckAddress(id coterie.NodeID, address string) error {
	if _, _, err := net.SplitHostPort(address); err != nil && address != "" {
		return fmt.Errorf("address of %s: %w", id, err)
	}
	return nil
}

// Watchers passes the events of a Node to the readers of its method Events. The zero value has no readers. Unlike the other parts,
// it is safe for concurrent use.
type Watchers[E any] struct {
	mu  sync.Mutex // guards all, and the fields of each watcher
	all map[*watcher[E]]struct{}
}

type watcher[E any] struct {
	events []E // at most maxWatched, and one more
	missed int
	more   chan struct{} // holds one
}

const maxWatched = 256

// Len returns the number of readers.
func (ws *Watchers[E]) Len() int {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.all)
}

// Tell gives an event to all readers. It waits for none of them.
func (ws *Watchers[E]) Tell(event E) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for w := range ws.all {
		w.put(event)
	}
}

// Events yields the future events, until ctx is done or closed is closed. A slow reader misses the oldest events, and gets the
// result of gap in their place.
func (ws *Watchers[E]) Events(ctx context.Context, closed <-chan struct{}, gap func(missed int) E) iter.Seq[E] {
	w := ws.add()
	forget := func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		delete(ws.all, w)
	}
	stop := context.AfterFunc(ctx, forget)
	return func(yield func(E) bool) {
		defer forget()
		defer stop() // ctx may outlive many readers
		for ended := false; ; {
			events, missed := ws.take(w)
			if missed > 0 && !yield(gap(missed)) {
				return
			}
			for _, e := range events {
				if !yield(e) {
					return
				}
			}
			if ended {
				return
			}
			select {
			case <-w.more:
			case <-ctx.Done():
				return
			case <-closed:
				ended = true // one more pass yields the events from before the end
			}
		}
	}
}

func (ws *Watchers[E]) add() *watcher[E] {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.all == nil {
		ws.all = map[*watcher[E]]struct{}{}
	}
	w := &watcher[E]{more: make(chan struct{}, 1)}
	ws.all[w] = struct{}{}
	return w
}

func (ws *Watchers[E]) take(w *watcher[E]) (events []E, missed int) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	events = w.events
	missed = w.missed
	w.events = nil
	w.missed = 0
	return events, missed
}

func (w *watcher[E]) put(e E) {
	limit := maxWatched
	if l, ok := any(e).(consensus.Leader); ok && l.ID == "" {
		limit++ // the last event of a closed leader displaces no other event
	}
	if len(w.events) >= limit {
		w.events = append(w.events[:0], w.events[1:]...)
		w.missed++
	}
	w.events = append(w.events, e)
	select {
	case w.more <- struct{}{}:
	default:
	}
}
