package sqllock

import (
	"context"
	"sync"
)

// turns lets one caller at a time poll for a name. Otherwise many waiters would fill the pool, and starve the holder's
// renewal. The zero value is ready to use.
type turns struct {
	mu     sync.Mutex
	queues map[string]*queue
}

type queue struct {
	polling chan struct{} // a semaphore with one slot
	callers int
}

// enter waits for the caller's turn, which lasts until it calls leave.
func (t *turns) enter(ctx context.Context, name string) (leave func(), err error) {
	q := t.add(name, 1)
	select {
	case q.polling <- struct{}{}:
		return func() {
			<-q.polling
			t.add(name, -1)
		}, nil
	case <-ctx.Done():
		t.add(name, -1)
		return nil, ctx.Err()
	}
}

// add changes the number of callers in a queue. A queue exists only while it has callers.
func (t *turns) add(name string, callers int) *queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queues == nil {
		t.queues = map[string]*queue{}
	}
	q := t.queues[name]
	if q == nil {
		q = &queue{polling: make(chan struct{}, 1)}
		t.queues[name] = q
	}
	q.callers += callers
	if q.callers == 0 {
		delete(t.queues, name)
	}
	return q
}
