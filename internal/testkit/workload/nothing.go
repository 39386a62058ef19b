package workload

import (
	"io"

	"github.com/coterie-go/coterie"
)

// Nothing is a state machine that does nothing.
type Nothing struct{}

// Apply implements coterie.StateMachine.
func (Nothing) Apply(coterie.Entry) []byte { return nil }

// Query implements coterie.StateMachine.
func (Nothing) Query([]byte) ([]byte, error) { return nil, nil }

// Snapshot implements coterie.StateMachine.
func (Nothing) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

// Restore implements coterie.StateMachine.
func (Nothing) Restore(io.Reader) error { return nil }
