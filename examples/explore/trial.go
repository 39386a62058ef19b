package main

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie/transport/sim/explore"
)

// The exploration has these results on every machine.
const (
	shortest = 12   // steps to two holders
	states   = 3588 // the states of the repaired lock
)

func run(file string) error {
	found, err := explore.Check(model(false))
	var v *explore.ViolationError
	if !errors.As(err, &v) {
		return fmt.Errorf("the bug was not found: %v, %w", found, err)
	}
	fmt.Printf("%v after %d steps, found among %d states:\n%s", v.Err, v.Steps, found.States, v.Text)
	if err := v.WriteDiagram(file); err != nil {
		return err
	}
	fmt.Println("diagram:", file)

	result, err := explore.Check(model(true))
	if err != nil {
		return err
	}
	fmt.Println("the repaired lock:", result)
	if v.Steps != shortest || !result.Complete() || result.States != states {
		return fmt.Errorf("%d steps and %d states, expected %d and %d", v.Steps, result.States, shortest, states)
	}
	return nil
}
