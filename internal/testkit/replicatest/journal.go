package replicatest

import (
	"bytes"
	"sync/atomic"

	"github.com/coterie-go/coterie/transport/host"
)

// Journal is a journal in memory whose disk can hang or fail. A new fault replaces the last fault. The zero value is a healthy
// disk. It is safe for concurrent use.
type Journal struct {
	host.MemoryJournal
	fault  atomic.Pointer[func(records [][]byte) error]
	closed atomic.Bool
}

// Hang blocks each Append until resume is called.
func (j *Journal) Hang() (resume func()) {
	resumed := make(chan struct{})
	j.setFault(func([][]byte) error {
		<-resumed
		return nil
	})
	return func() { close(resumed) }
}

// Fail makes Append return err if the records contain a text. With an empty text, each Append fails.
func (j *Journal) Fail(text string, err error) {
	j.setFault(func(records [][]byte) error {
		if bytes.Contains(bytes.Join(records, nil), []byte(text)) {
			return err
		}
		return nil
	})
}

func (j *Journal) setFault(fault func(records [][]byte) error) { j.fault.Store(&fault) }

// Append implements coterie.Journal.
func (j *Journal) Append(records ...[]byte) error {
	if fault := j.fault.Load(); fault != nil {
		if err := (*fault)(records); err != nil {
			return err
		}
	}
	return j.MemoryJournal.Append(records...)
}

// Close implements coterie.Journal.
func (j *Journal) Close() error {
	j.closed.Store(true)
	return j.MemoryJournal.Close()
}

// Closed reports whether Close was called.
func (j *Journal) Closed() bool { return j.closed.Load() }
