// Package waiting connects the blocking calls of a Node with the events of its Core that answer them.
// It also bounds the time that Close waits for the callbacks of a user.
package waiting

import (
	"context"
	"sync"

	"github.com/coterie-go/coterie"
)

// Calls is a table of the calls that have no response yet. The zero value is ready to use. Every method is safe for
// concurrent use, and none blocks.
type Calls[K comparable, V any] struct {
	mu   sync.Mutex
	open map[K]chan V
}

// Add registers a call, and returns the channel for Await. Call it before the Core can answer. The entry stays until
// Answer or Forget.
func (c *Calls[K, V]) Add(id K) <-chan V {
	response := make(chan V, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open == nil {
		c.open = map[K]chan V{}
	}
	c.open[id] = response
	return response
}

// Answer ends a call. It ignores a call that is unknown, answered or forgotten.
func (c *Calls[K, V]) Answer(id K, value V) {
	c.mu.Lock()
	response := c.open[id]
	delete(c.open, id)
	c.mu.Unlock()
	if response != nil {
		response <- value
	}
}

// Forget removes a call that no longer waits.
func (c *Calls[K, V]) Forget(id K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.open, id)
}

// Len returns the number of calls that wait.
func (c *Calls[K, V]) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.open)
}

// Await returns the response, the error of ctx, or coterie.ErrClosed when stopped is closed. A response that has arrived
// wins over both errors, so a known outcome is never reported as unknown.
func Await[V any](ctx context.Context, stopped <-chan struct{}, response <-chan V) (value V, err error) {
	select {
	case value = <-response:
		return value, nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-stopped:
		err = coterie.ErrClosed
	}
	select {
	case value = <-response:
		return value, nil
	default:
		return value, err
	}
}
