// Package catch turns the panic of a user's function into an error that keeps the stack, or finishes a loop before the panic goes on.
//
// It is for a function whose failure must not end the process: a cache's loader, or a step that would run again after each restart.
// It is also for a function that runs in the middle of a change, which must end before the panic goes on.
// Elsewhere let the panic pass, and release locks in deferred calls.
package catch

import (
	"errors"
	"fmt"
	"runtime/debug"
)

// ErrGoexit is the error of a function that has ended its goroutine, as testing.T.FailNow does.
var ErrGoexit = errors.New("the function called runtime.Goexit")

// PanicError is the error of a function that has panicked.
type PanicError struct {
	Value any // the argument of panic
	Stack string
}

// Error returns the value and the stack.
func (e *PanicError) Error() string { return fmt.Sprintf("panic: %v\n%s", e.Value, e.Stack) }

// Resume panics again, and recover then returns the original value. If the process ends, it also prints the
// original stack.
func (e *PanicError) Resume() {
	defer func() { panic(e.Value) }()
	panic(e)
}

// Panicked returns the panic of the function whose [Call] has returned err. It does not unwrap err, because a wrapped
// panic belongs to another callback, and the function has returned it as an ordinary error.
func Panicked(err error) (panicked *PanicError, ok bool) {
	panicked, ok = err.(*PanicError) //nolint:errorlint // see above
	return panicked, ok
}

// Call returns the error of f, or a [*PanicError].
func Call(f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &PanicError{Value: value, Stack: string(debug.Stack())}
		}
	}()
	return f()
}

// Run passes the result of [Call] to done. It also calls done if f ends its goroutine.
func Run(f func() error, done func(error)) {
	err := ErrGoexit
	defer func() { done(err) }()
	err = Call(f)
}

// Apart is [Call] on another goroutine. So it also returns if f ends its goroutine, with [ErrGoexit].
func Apart(f func() error) error {
	result := make(chan error, 1)
	go Run(f, func(err error) { result <- err })
	return <-result
}

// Each calls f for each item, in order, also after a panic. That panic then goes on with its stack, unless a later call panics.
// It is for the watchers of a change, which no later call repeats.
func Each[T any](items []T, f func(T)) {
	defer func() {
		if len(items) > 0 {
			Each(items[1:], f)
		}
	}()
	for ; len(items) > 0; items = items[1:] {
		f(items[0])
	}
}
