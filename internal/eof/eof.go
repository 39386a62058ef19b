// Package eof tells the end of the data from a failed read.
//
// Only io.EOF itself ends a reader. A broken HTTP download returns io.ErrUnexpectedEOF, or an error that wraps io.EOF.
// After io.ReadFull or errors.Is, such a failure looks like a short file or like a complete one. So read foreign data through
// a [Reader], and judge the errors by [Reached].
package eof

import (
	"errors"
	"io"
)

// Reader passes on the bytes and the end of another reader. It applies [Mask] to each other error, and repeats that error.
// The repetition matters: io.ReadFull drops an error that comes with enough bytes, and a broken source may then return io.EOF.
type Reader struct {
	from io.Reader
	err  error
}

// NewReader returns a Reader of a source.
func NewReader(from io.Reader) *Reader { return &Reader{from: from} }

// Read implements io.Reader.
func (r *Reader) Read(b []byte) (int, error) {
	if r.err != nil {
		return 0, Mask(r.err)
	}
	n, err := r.from.Read(b)
	if Is(err) {
		return n, io.EOF
	}
	r.err = err
	return n, Mask(err)
}

// Err returns the unmasked failure of the source, or nil. The end of the data is not a failure.
func (r *Reader) Err() error { return r.err }

// Is reports whether the error of one Read is the end of the data.
func Is(err error) bool {
	return err == io.EOF //nolint:errorlint // a failed request wraps io.EOF
}

// Reached reports whether a function such as io.ReadFull has met the end of a [Reader].
func Reached(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// Mask returns a failure that matches neither io.EOF nor io.ErrUnexpectedEOF, at which a loop over io.ReadFull stops too. It keeps
// the text and all other causes. Mask returns other errors and nil unchanged.
func Mask(failure error) error {
	if Reached(failure) {
		return &maskedError{failure}
	}
	return failure
}

// maskedError has no Unwrap, because errors.Is would find io.EOF by it.
type maskedError struct{ cause error }

func (e *maskedError) Error() string { return e.cause.Error() }

func (e *maskedError) Is(target error) bool {
	return target != io.EOF && target != io.ErrUnexpectedEOF && errors.Is(e.cause, target)
}

func (e *maskedError) As(target any) bool { return errors.As(e.cause, target) }
