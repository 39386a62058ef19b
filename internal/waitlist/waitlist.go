// Package waitlist tells metrics how many calls wait, and for how long.
package waitlist

import (
	"container/list"
	"sync"
	"time"
)

// List holds the waiting calls. The zero value is empty and ready for use. It is safe for concurrent use.
type List struct {
	mu    sync.Mutex
	calls list.List // holds time.Time, the oldest first
}

// Enter notes a waiting call. leave ends the wait and returns its duration.
func (l *List) Enter() (leave func() time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	call := l.calls.PushBack(time.Now())
	return func() time.Duration {
		l.mu.Lock()
		defer l.mu.Unlock()
		return time.Since(l.calls.Remove(call).(time.Time))
	}
}

// State returns the number of waiting calls, and the time for which the oldest has waited.
func (l *List) State() (calls int, oldest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if first := l.calls.Front(); first != nil {
		oldest = time.Since(first.Value.(time.Time))
	}
	return l.calls.Len(), oldest
}
