package replica

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/catch"
)

// A state machine can end the goroutine that calls it, as testing.T.FailNow does. The node must stop then.
// Otherwise it could lead a group, and apply nothing.

// goexit returns the error that stops such a node.
func (a *Applier) goexit() error {
	return fmt.Errorf("%s: state machine: %w", a.cfg.Directory.Package, catch.ErrGoexit)
}

// failByGoexit stops the replica. Any goroutine may call it.
func (a *Applier) failByGoexit() { a.Put(failure{a.goexit()}) }

// onGoexit calls f, and calls exited if f ends the goroutine. A panic goes on without that call.
func onGoexit(f, exited func()) {
	returned := false
	defer func() {
		if returned {
			return
		}
		if value := recover(); value != nil {
			panic(value)
		}
		exited()
	}()
	f()
	returned = true
}

// guardCheck covers CheckCommand, which runs on the goroutines of the callers.
func (a *Applier) guardCheck() {
	check := a.cfg.Machine.CheckCommand
	if check == nil {
		return
	}
	a.cfg.Machine.CheckCommand = func(command []byte) (err error) {
		onGoexit(func() { err = check(command) }, a.failByGoexit)
		return err
	}
}

// duringStart calls the state machine for the caller of Start. That caller must live on, to close the resources of the node.
func (a *Applier) duringStart(f func() error) error {
	err := catch.Apart(f)
	if panicked, ok := catch.Panicked(err); ok {
		panicked.Resume()
	}
	if err == catch.ErrGoexit { //nolint:errorlint // a wrapped error belongs to another callback
		return a.goexit()
	}
	return err
}
