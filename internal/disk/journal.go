// Package disk uses the optional methods of a journal, and of the writers and readers of snapshots. It finds them behind wrappers,
// so its functions are not for a hot path. It also paces the checks that read the files of a running node again.
package disk

import (
	"context"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/seam"
)

// Volatile reports whether a journal is meant to be empty in each new process. The journal may be nil.
func Volatile(journal coterie.Journal) bool {
	j, ok := coterie.As[interface{ Volatile() bool }](journal)
	return ok && j.Volatile()
}

// LogEntries returns the default number of log entries between two snapshots, and behind a snapshot. It is 0 unless the
// journal belongs to a test. With the usual defaults a short test would never take a snapshot, or send one.
func LogEntries(journal coterie.Journal) int {
	if j, ok := coterie.As[interface{ LogEntries() int }](journal); ok {
		return j.LogEntries()
	}
	return 0
}

// Verify checks the files of a journal. A journal without the method Verify gives errors.ErrUnsupported.
func Verify(ctx context.Context, journal coterie.Journal) error {
	j, ok := coterie.As[interface{ Verify(context.Context) error }](journal)
	if !ok {
		return fmt.Errorf("the journal is not checked, because %T has no method Verify: %w", journal, errors.ErrUnsupported)
	}
	return j.Verify(ctx)
}

// Place is the directory of a journal. It is safe for concurrent use.
type Place interface {
	// CheckPlace returns an error if the directory was renamed, removed or replaced.
	CheckPlace() error
}

// PlaceOf returns the Place of a journal, which may be nil. A journal without the method CheckPlace never moves.
func PlaceOf(journal coterie.Journal) Place {
	if place, ok := coterie.As[Place](journal); ok {
		return place
	}
	return fixed{}
}

type fixed struct{}

func (fixed) CheckPlace() error { return nil }

// CheckWrapper rejects a journal that hides CheckPlace by accident. [Beside] tells the failure that this prevents.
func CheckWrapper(journal coterie.Journal) error {
	return seam.CheckVisible(journal, seam.Method[Place]("CheckPlace"))
}
