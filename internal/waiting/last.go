package waiting

import (
	"log/slog"
	"time"
)

// lastCallbackTimeout bounds the wait for a callback that must not block.
const lastCallbackTimeout = time.Second

// LastCallback runs a callback of the user after the host has stopped, and waits at most a second for it. log may be nil.
//
// Close waits for LastCallback. Suppose that the callback needs a mutex that the caller of Close holds, or calls Close itself.
// Without the timeout both would wait forever.
//
// A panic is only logged, as on the host's goroutine: the same callback may have stopped the host.
func LastCallback(log *slog.Logger, callback func()) {
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		defer func() {
			if r := recover(); r != nil && log != nil {
				log.Error("a callback panicked after the node had stopped", "panic", r)
			}
		}()
		callback()
	}()
	select {
	case <-returned:
	case <-time.After(lastCallbackTimeout):
	}
}
