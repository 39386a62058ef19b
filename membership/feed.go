package membership

import (
	"iter"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
)

// Feed delivers events to its subscribers. Membership protocols build their Events and Watch on it. Users of such a
// protocol do not need it.
//
// A slow subscriber blocks nobody and costs at most one pending change per member, because the changes of one member are
// coalesced. So a slow subscriber may miss intermediate changes, but never the last one.
//
// The zero value is ready to use. Its methods are safe for concurrent use.
type Feed[T any] struct {
	deliver  sync.Mutex // held while watchers are called; guards what follows
	watchers []*watcher
	readers  []*reader[T]
	closed   bool
}

type watcher struct {
	f    func(coterie.NodeID, coterie.Liveness)
	last map[coterie.NodeID]coterie.Liveness
}

func (w *watcher) notify(id coterie.NodeID, l coterie.Liveness) {
	if old, ok := w.last[id]; ok && old == l {
		return
	}
	w.last[id] = l
	w.f(id, l)
}

// reader is one iteration over the events.
type reader[T any] struct {
	mu      sync.Mutex // guards the fields below
	known   map[coterie.NodeID]Member[T]
	changed map[coterie.NodeID]Event[T] // the latest event of each member that has changed since it was read
	order   []coterie.NodeID            // the keys of changed, oldest first
	signal  chan struct{}
	closed  bool
}

// Publish delivers events to all subscribers, in order. It waits for Watch callbacks, but not for readers of Events.
// If a callback panics, all subscribers still get all events. Then the panic reaches the caller.
func (f *Feed[T]) Publish(events ...Event[T]) {
	f.deliver.Lock()
	defer f.deliver.Unlock()
	catch.Each(events, f.publish)
}

// publish delivers one event. The caller holds deliver.
func (f *Feed[T]) publish(e Event[T]) {
	defer func() {
		for _, r := range f.readers {
			r.put(&e)
		}
	}()
	catch.Each(f.watchers, func(w *watcher) {
		if e.Kind == EventForget {
			delete(w.last, e.Member.ID)
		} else {
			w.notify(e.Member.ID, e.Member.State.Liveness())
		}
	})
}

// Watch implements the Watch method of [coterie.Detector]. It calls members for the current member list, which may
// already reflect events that are about to be published.
//
// Both functions run under the lock of the Feed, so they must not call the Feed or iterate over Events.
func (f *Feed[T]) Watch(members func() []Member[T], notify func(coterie.NodeID, coterie.Liveness)) (cancel func()) {
	f.deliver.Lock()
	defer f.deliver.Unlock()
	w := &watcher{f: notify, last: make(map[coterie.NodeID]coterie.Liveness)}
	for _, m := range members() {
		w.notify(m.ID, m.State.Liveness())
	}
	if !f.closed {
		f.watchers = append(f.watchers, w)
	}
	return func() {
		f.deliver.Lock()
		defer f.deliver.Unlock()
		f.watchers = slices.DeleteFunc(f.watchers, func(other *watcher) bool { return other == w })
	}
}

// Events returns an iterator that yields the state of each current member, as a join if it is alive or suspect, and
// then all changes. The iterator blocks for the next event until the feed is closed; break ends it at any time. Each
// iteration starts a new subscription.
//
// A member that is Suspect when it joins or returns has two events: [EventJoin], then [EventSuspect].
func (f *Feed[T]) Events(members func() []Member[T]) iter.Seq[Event[T]] {
	return func(yield func(Event[T]) bool) {
		r := f.subscribe(members)
		defer f.unsubscribe(r)
		for {
			for {
				e, ok := r.take()
				if !ok {
					break
				}
				if !yield(e) {
					return
				}
				if e.Kind == EventJoin && e.Member.State == Suspect && !yield(Event[T]{EventSuspect, e.Member}) {
					return
				}
			}
			if r.isClosed() {
				return
			}
			<-r.signal
		}
	}
}

func (f *Feed[T]) subscribe(members func() []Member[T]) *reader[T] {
	r := &reader[T]{
		known:   make(map[coterie.NodeID]Member[T]),
		changed: make(map[coterie.NodeID]Event[T]),
		signal:  make(chan struct{}, 1),
	}
	f.deliver.Lock()
	defer f.deliver.Unlock()
	for _, m := range members() {
		r.put(&Event[T]{Kind: EventJoin, Member: m})
	}
	r.closed = f.closed
	f.readers = append(f.readers, r)
	return r
}

func (f *Feed[T]) unsubscribe(r *reader[T]) {
	f.deliver.Lock()
	defer f.deliver.Unlock()
	f.readers = slices.DeleteFunc(f.readers, func(other *reader[T]) bool { return other == r })
}

// Close ends every iteration after its pending events have been read. Later events are dropped.
func (f *Feed[T]) Close() {
	f.deliver.Lock()
	defer f.deliver.Unlock()
	f.closed = true
	for _, r := range f.readers {
		r.mu.Lock()
		r.closed = true
		r.mu.Unlock()
		r.wake()
	}
	f.watchers, f.readers = nil, nil
}

func (r *reader[T]) wake() {
	select {
	case r.signal <- struct{}{}:
	default:
	}
}

func (r *reader[T]) isClosed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closed && len(r.order) == 0
}

func (r *reader[T]) put(e *Event[T]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := e.Member.ID
	if _, known := r.known[id]; !known && e.Kind == EventForget {
		// The reader never saw this member. Keeping the event would let a stalled reader grow with each past member.
		delete(r.changed, id)
		if i := slices.Index(r.order, id); i >= 0 {
			r.order = slices.Delete(r.order, i, i+1)
		}
		return
	}
	if _, waiting := r.changed[id]; !waiting {
		r.order = append(r.order, id)
	}
	r.changed[id] = *e
	r.wake()
}

// take returns the change of the member that has waited longest, as one event.
func (r *reader[T]) take() (Event[T], bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.order) > 0 {
		id := r.order[0]
		r.order = r.order[1:]
		latest := r.changed[id]
		delete(r.changed, id)
		last, known := r.known[id]
		if latest.Kind == EventForget {
			delete(r.known, id)
			return latest, true
		}
		r.known[id] = latest.Member
		if kind, changed := transition(last, known, latest.Member); changed {
			return Event[T]{kind, latest.Member}, true
		}
	}
	return Event[T]{}, false
}

// transition names the change between two states of a member.
func transition[T any](last Member[T], known bool, next Member[T]) (Kind, bool) {
	wasGone := !known || last.State > Suspect
	same := known && last.State == next.State
	switch {
	case same && last.Incarnation == next.Incarnation && last.Life == next.Life && last.Err == next.Err: //nolint:errorlint // the same value or another
		return 0, false
	case same:
		return EventUpdate, true
	case wasGone && next.State <= Suspect:
		return EventJoin, true
	}
	switch next.State {
	case Alive:
		return EventTrust, true
	case Suspect:
		return EventSuspect, true
	case Unreachable:
		return EventFail, true
	case Dead:
		return EventDead, true
	default:
		return EventLeave, true
	}
}
