// Package errkind keeps an error from making two statements that contradict each other.
//
// A rejection promises that the operation was not done: coterie.ErrNotLeader, ErrOverloaded and ErrTooLarge.
// A caller repeats the operation after such an error. So the error of an operation that may have been done must match none of
// them, even if its last try was rejected.
package errkind

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
)

// IsRejection reports whether an error promises that the operation was not done.
func IsRejection(err error) bool {
	return errors.Is(err, coterie.ErrNotLeader) || errors.Is(err, coterie.ErrOverloaded) || errors.Is(err, coterie.ErrTooLarge)
}

// Unknown returns the error of an operation that may have been done. It matches coterie.ErrUnknownOutcome, and each error in
// cause that is not a rejection. The cause must not be nil.
func Unknown(cause error) error {
	if !errors.Is(cause, coterie.ErrUnknownOutcome) {
		cause = fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, cause)
	}
	return HideRejection(cause)
}

// HideRejection returns an error with the same text and causes, except for the rejections.
func HideRejection(err error) error { return hide(err, IsRejection) }

// HideUnknown returns an error with the same text and causes, except for coterie.ErrUnknownOutcome. Use it if the outcome of an
// operation is known, and err belongs to another operation.
func HideUnknown(err error) error {
	return hide(err, func(err error) bool { return errors.Is(err, coterie.ErrUnknownOutcome) })
}

func hide(err error, hides func(error) bool) error {
	if !hides(err) {
		return err
	}
	return &MaskedError{err, hides}
}

// MaskedError hides some causes of an error. It has no Unwrap, because errors.Is would find them by it.
type MaskedError struct {
	Err   error
	hides func(error) bool
}

// Error returns the text of Err.
func (e *MaskedError) Error() string { return e.Err.Error() }

// Is reports whether the target is a cause that is not hidden.
func (e *MaskedError) Is(target error) bool { return !e.hides(target) && errors.Is(e.Err, target) }

// As finds no *coterie.NotLeaderError if coterie.ErrNotLeader is hidden.
func (e *MaskedError) As(target any) bool {
	if _, ok := target.(**coterie.NotLeaderError); ok && e.hides(coterie.ErrNotLeader) {
		return false
	}
	return errors.As(e.Err, target)
}
