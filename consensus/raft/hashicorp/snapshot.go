package hashicorp

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"

	"github.com/coterie-go/coterie"
)

// Snapshot relies on the promise to a consensus.Batcher: the node always calls the returned function.
func (m *machine) Snapshot() (write func(io.Writer) error, err error) {
	select {
	case <-m.released:
	default: // hashicorp/raft takes one snapshot at a time, so an FSM may use one file or one lock for all of them
		return nil, openSnapshotError{m.released}
	}
	frozen, err := m.fsm.Snapshot()
	if err != nil {
		return nil, err
	}
	if frozen == nil {
		return nil, errors.New("hashicorp: FSM.Snapshot returned nil and no error; implement it, or the log grows forever")
	}
	released := make(chan struct{})
	m.released = released
	return func(w io.Writer) error {
		defer close(released)
		defer frozen.Release()
		if _, err := w.Write(nil); err != nil { // the node has given the snapshot up
			return err
		}
		s := &sink{id: rand.Text(), w: w}
		err := frozen.Persist(s)
		// Persist may cancel, or ignore a failed write, and still return nil. A part of the state would then replace the log.
		return cmp.Or(err, s.err)
	}, nil
}

func (m *machine) Restore(r io.Reader) error {
	<-m.released // the FSM may close the database that Persist reads
	return m.fsm.Restore(io.NopCloser(r))
}

// AdaptedValue returns the FSM. The runtime resets it if a second start gets it again.
func (m *machine) AdaptedValue() any { return m.fsm }

// openSnapshotError rejects a second snapshot.
type openSnapshotError struct{ released <-chan struct{} }

func (openSnapshotError) Error() string {
	return "hashicorp: another snapshot of the FSM is open; try again"
}
func (openSnapshotError) Unwrap() error { return coterie.ErrOverloaded }

// sink is a SnapshotSink. As in a FileSnapshotSink, only the first call of Close or Cancel has an effect.
type sink struct {
	id    string
	w     io.Writer
	ended bool
	err   error // the first failure
}

func (s *sink) ID() string { return s.id }

func (s *sink) Write(p []byte) (n int, err error) {
	if s.ended && len(p) > 0 {
		s.err = cmp.Or(s.err, errors.New("hashicorp: Persist has written to a closed sink"))
	}
	if s.err == nil {
		n, s.err = s.w.Write(p)
	}
	return n, s.err
}

func (s *sink) Close() error {
	s.ended = true
	return s.err
}

func (s *sink) Cancel() error {
	if !s.ended {
		s.err = cmp.Or(s.err, errors.New("hashicorp: Persist has cancelled the snapshot"))
	}
	s.ended = true
	return nil
}
