// Command explore finds the bug of a lock that looks right: it visits every order of messages of three nodes, prints the
// shortest run in which two nodes hold the lock, and writes it as a diagram. Then it explores the repaired lock completely.
//
//	go run ./examples/explore
//
// Copy lock.go for how a model is written.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/coterie-go/coterie/transport/sim/explore"
)

const about = "Explores every run of a lock by majority vote, finds its bug, and shows that the repaired lock is right."

// What the exploration finds, on every machine.
const (
	shortest = 12   // steps to two holders
	states   = 3588 // of the repaired lock
)

func main() {
	file := flag.String("diagram", filepath.Join(os.TempDir(), "explore.html"), "where to write the diagram")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	if err := run(*file); err != nil {
		fmt.Fprintln(os.Stderr, "explore:", err)
		os.Exit(1)
	}
}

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
