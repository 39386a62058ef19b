package fakes

import (
	"time"

	"github.com/coterie-go/coterie"
)

// Tape is a journal that never deletes a record. A test can open it again at each record where a real journal may begin.
// Read its fields only while no store uses it.
type Tape struct {
	Sync    time.Duration // the time that each Append takes
	Records [][]byte      // all records that were appended
	First   int           // the index of the oldest record that must be kept; Replay begins there
	Keeps   int           // the number of calls of Keep
	Longest int           // the most bytes that had to be kept at one time
	Held    int           // the bytes from First on
	Written int           // the bytes of all records
}

// From returns a journal that has only the records from an index on.
func (t *Tape) From(first int) *Tape {
	return &Tape{Records: t.Records[first:len(t.Records):len(t.Records)]}
}

// Replay implements coterie.Journal.
func (t *Tape) Replay(f func([]byte) error) error {
	for _, record := range t.Records[t.First:] {
		if err := f(record); err != nil {
			return err
		}
	}
	return nil
}

// Append implements coterie.Journal.
func (t *Tape) Append(records ...[]byte) error {
	time.Sleep(t.Sync)
	t.Records = append(t.Records, records...)
	for _, record := range records {
		t.Held += len(record)
		t.Written += len(record)
	}
	t.Longest = max(t.Longest, t.Held)
	return nil
}

// Keep implements coterie.Journal.
func (t *Tape) Keep(newest int) error {
	t.Keeps++
	for ; t.First < len(t.Records)-newest; t.First++ {
		t.Held -= len(t.Records[t.First])
	}
	return nil
}

// Save does a host's part for the journal, in one batch of a Core.
func (t *Tape) Save(ready coterie.Ready) {
	_ = t.Append(ready.Save...) // never fails
	if ready.Keep > 0 {
		_ = t.Keep(ready.Keep)
	}
}

// Close does nothing, so that the next store can use the Tape.
func (t *Tape) Close() error { return nil }
