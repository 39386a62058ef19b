package waiting

import (
	"log/slog"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/notice"
)

// closeTimeout is how long a closing node waits for a callback that must not block.
const closeTimeout = time.Second

// Callbacks runs the callbacks of a user one at a time, in order, so that none of them can hang the Close of a node.
//
// Suppose that a callback needs a mutex that the caller of Close holds, or calls Close itself. If the callback ran on a
// goroutine of the node, both would wait forever. So each callback has its own goroutine, and the node waits for it.
// After BeginClose the node abandons a callback that takes over a second. That callback and all later ones still run.
//
// Any goroutine may call BeginClose. The calls of Run and RunLast must not overlap.
type Callbacks struct {
	log       *slog.Logger
	closing   signal
	abandoned signal        // the node has stopped waiting
	ended     chan struct{} // is closed when the newest callback has ended; nil before the first callback
}

// NewCallbacks takes the log for the panics that no caller gets. nil is the default log.
func NewCallbacks(log *slog.Logger) *Callbacks {
	return &Callbacks{log: notice.Log(log), closing: newSignal(), abandoned: newSignal()}
}

// signal is a channel that may be closed more than once.
type signal struct {
	raised <-chan struct{}
	raise  func()
}

func newSignal() signal {
	raised := make(chan struct{})
	return signal{raised, sync.OnceFunc(func() { close(raised) })}
}

// Panic is the panic of a callback, on its way to the goroutine that has waited for the callback.
type Panic struct {
	Value any // the argument of panic; nil after runtime.Goexit
	Stack string
}

// BeginClose limits the wait for the callback in progress, and for all later callbacks.
func (c *Callbacks) BeginClose() { c.closing.raise() }

// Run runs a callback, and waits for it. If the callback panics meanwhile, Run panics with a [*Panic].
// It also repeats a runtime.Goexit, as by testing.T.FailNow.
func (c *Callbacks) Run(callback func()) {
	failure := c.run(callback)
	switch {
	case failure == nil:
	case failure.Value == nil:
		runtime.Goexit()
	default:
		panic(failure)
	}
}

// RunLast runs a callback after the host has stopped, and waits at most a second for it.
// A panic is only logged, because the same callback may have stopped the host.
func (c *Callbacks) RunLast(callback func()) {
	c.BeginClose()
	c.report(c.run(callback))
}

// LastCallback is [Callbacks.RunLast] for a callback that follows no other.
func LastCallback(log *slog.Logger, callback func()) { NewCallbacks(log).RunLast(callback) }

// run returns nil if the callback has returned, or is abandoned.
func (c *Callbacks) run(callback func()) *Panic {
	outcome := c.start(callback)
	select {
	case failure := <-outcome:
		return failure
	case <-c.closing.raised:
	}
	select {
	case failure := <-outcome:
		return failure
	case <-c.abandoned.raised:
	case <-time.After(closeTimeout):
		c.abandoned.raise()
	}
	return nil
}

// start runs a callback after all earlier callbacks have ended.
func (c *Callbacks) start(callback func()) <-chan *Panic {
	outcome := make(chan *Panic) // unbuffered, so that each panic is either received or logged
	previous := c.ended
	ended := make(chan struct{})
	c.ended = ended
	go func() {
		defer close(ended)
		if previous != nil {
			<-previous
		}
		returned := false
		defer func() {
			var failure *Panic
			if value := recover(); !returned {
				failure = &Panic{Value: value, Stack: string(debug.Stack())}
			}
			select {
			case outcome <- failure:
			case <-c.abandoned.raised:
				c.report(failure)
			}
		}()
		callback()
		returned = true
	}()
	return outcome
}

func (c *Callbacks) report(failure *Panic) {
	if failure != nil && failure.Value != nil {
		c.log.Error("a callback panicked after the node had stopped", "panic", failure.Value, "stack", failure.Stack)
	}
}
