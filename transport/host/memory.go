package host

import (
	"errors"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
)

// MemoryJournal is a Journal in memory, for tests, examples and data that may be lost with the process. It outlives its
// Host. To restart a node, start a second Host that replays the same journal, and do not call Close on the journal. The
// zero value is ready to use.
type MemoryJournal struct {
	mu      sync.Mutex // guards the fields below
	records [][]byte
	closed  bool
}

// Volatile returns true. It tells a node that an empty journal is not a lost disk.
func (*MemoryJournal) Volatile() bool { return true }

// Replay calls f with each record.
func (j *MemoryJournal) Replay(f func(record []byte) error) error {
	j.mu.Lock()
	records := slices.Clone(j.records)
	j.mu.Unlock()
	for _, record := range records {
		if err := f(record); err != nil {
			return err
		}
	}
	return nil
}

// Append keeps the records without a copy: the caller must not change them afterwards.
func (j *MemoryJournal) Append(records ...[]byte) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return coterie.ErrClosed
	}
	j.records = append(j.records, records...)
	return nil
}

// Keep releases all but the newest records. It does so lazily, when the newest are less than half of the stored
// records.
func (j *MemoryJournal) Keep(newest int) error {
	if newest < 0 {
		return errors.New("host: MemoryJournal.Keep of a negative number")
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if n := len(j.records); newest < n/2 {
		j.records = slices.Clone(j.records[n-newest:])
	}
	return nil
}

// Close makes every later Append fail.
func (j *MemoryJournal) Close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	return nil
}
