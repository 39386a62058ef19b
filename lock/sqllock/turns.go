package sqllock

import (
	"context"
	"sync"
)

// turns lets one caller at a time poll for a name. Otherwise the waiters for one name would delay the polls for all other
// names. The zero value is ready to use.
type turns struct {
	mu     sync.Mutex
	queues map[string]*queue
}

type queue struct {
	polling slots
	callers int
}

// enter waits for the caller's turn, which lasts until it calls leave.
func (t *turns) enter(ctx context.Context, name string) (leave func(), err error) {
	q := t.add(name, 1)
	if err := q.polling.enter(ctx); err != nil {
		t.add(name, -1)
		return nil, err
	}
	return func() {
		q.polling.leave()
		t.add(name, -1)
	}, nil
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
		q = &queue{polling: make(slots, 1)}
		t.queues[name] = q
	}
	q.callers += callers
	if q.callers == 0 {
		delete(t.queues, name)
	}
	return q
}
