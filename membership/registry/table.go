package registry

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
)

var errClosed = fmt.Errorf("registry: %w", coterie.ErrClosed)

// maxLost bounds the lost instances whose goodbye one watch waits for.
const maxLost = 1024

// Table holds the instances of one service, and answers Find and Watch from memory. It is for implementations of
// Registry. The zero value is ready to use: its readers wait for the first Apply or Fail. It is safe for concurrent use.
type Table struct {
	mu        sync.Mutex           // guards the fields below, and the watchers' maps
	instances map[string]*Instance // by id; nil before the first Apply
	index     *index               // nil after a change, until a reader needs it
	err       error                // since the last Apply
	closed    bool
	watchers  map[*watcher]struct{}
}

// Update is a change of a Table. Readers see all of it or nothing.
type Update struct {
	Reset bool       // the instances that are not in Put are lost
	Lost  []string   // ids that went without a goodbye
	Left  []string   // ids that said goodbye or were removed
	Put   []Instance // new and changed instances; the Table keeps their Attributes
}

type watcher struct {
	wake chan struct{}   // has capacity 1
	left map[string]bool // for each id of its last list, and with lateGoodbyes each lost id: whether the instance has said goodbye since
}

// Apply changes the table, ends the error of Fail, and wakes the watches.
func (t *Table) Apply(u Update) {
	t.change(func() {
		if t.instances == nil || u.Reset {
			t.instances, t.index = make(map[string]*Instance), nil
		}
		for _, id := range slices.Concat(u.Lost, u.Left) {
			delete(t.instances, id)
			t.index = nil
		}
		for _, in := range u.Put {
			t.instances[in.ID], t.index = &in, nil
		}
		for _, id := range u.Left {
			for w := range t.watchers {
				if _, shown := w.left[id]; shown {
					w.left[id] = true
				}
			}
		}
		t.err = nil
	})
}

// Fail reports that the table is out of date. Readers get the error until the next Apply.
func (t *Table) Fail(err error) { t.change(func() { t.err = err }) }

// Close ends all watches. Readers get coterie.ErrClosed from now on.
func (t *Table) Close() { t.change(func() { t.err, t.closed = errClosed, true }) }

func (t *Table) change(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	f()
	for w := range t.watchers {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}

// current returns the index, or nil if the table has no valid state. The caller holds mu.
func (t *Table) current() *index {
	if t.instances == nil || t.err != nil {
		return nil
	}
	if t.index == nil {
		t.index = newIndex(t.instances)
	}
	return t.index
}

// Find implements [Registry]. It does not compare the names of services.
func (t *Table) Find(ctx context.Context, q Query) ([]Instance, error) {
	if err := q.Validate(); err != nil {
		return nil, err
	}
	t.mu.Lock()
	x := t.current()
	t.mu.Unlock()
	if x != nil {
		return x.find(q), nil
	}
	w := t.subscribe()
	defer t.unsubscribe(w)
	list, _, err := t.next(ctx, w, q)
	return list.Instances, err
}

// FindStale answers from the instances of the last Apply, also after Fail or Close. It does not wait. The query must be valid.
func (t *Table) FindStale(q Query) []Instance {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.index == nil {
		t.index = newIndex(t.instances)
	}
	return t.index.find(q)
}

// Watch implements [Registry]. It does not compare the names of services.
func (t *Table) Watch(ctx context.Context, q Query) iter.Seq2[List, error] {
	return func(yield func(List, error) bool) {
		if err := q.Validate(); err != nil {
			yield(List{}, err)
			return
		}
		w := t.subscribe()
		defer t.unsubscribe(w)
		for {
			if list, last, err := t.next(ctx, w, q); !yield(list, err) || last {
				return
			}
		}
	}
}

func (t *Table) subscribe() *watcher {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := &watcher{wake: make(chan struct{}, 1)}
	if t.instances != nil || t.err != nil {
		w.wake <- struct{}{}
	}
	if t.watchers == nil {
		t.watchers = make(map[*watcher]struct{})
	}
	t.watchers[w] = struct{}{}
	return w
}

func (t *Table) unsubscribe(w *watcher) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.watchers, w)
}

// next waits for a change, and returns the next response of a watch.
func (t *Table) next(ctx context.Context, w *watcher, q Query) (list List, last bool, err error) {
	select {
	case <-w.wake:
	case <-ctx.Done():
		return List{}, true, ctx.Err()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	x := t.current()
	if x == nil {
		return List{}, t.closed, t.err
	}
	list.Instances = x.find(q)
	shown := make(map[string]bool, len(list.Instances))
	for _, in := range list.Instances {
		shown[in.ID] = false
		delete(w.left, in.ID)
	}
	for id, goodbye := range w.left {
		if goodbye || t.instances[id] != nil {
			list.Left = append(list.Left, id)
		} else if q.lateGoodbyes && len(shown) < len(list.Instances)+maxLost {
			shown[id] = false
		}
	}
	slices.Sort(list.Left)
	w.left = shown
	return list, false, nil
}

// tableOf returns a table with the given instances.
func tableOf(instances ...Instance) *Table {
	t := new(Table)
	t.Apply(Update{Put: instances})
	return t
}
