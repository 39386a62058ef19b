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
	from   io.Reader
	err    error
	strict bool
}

// NewReader returns a Reader of a source.
func NewReader(from io.Reader) *Reader { return &Reader{from: from} }

// NewStrictReader returns a Reader for a user's code, which cannot call [Reached]. Its failures do not match io.ErrUnexpectedEOF
// either, because the usual loop over io.ReadFull takes that error for the end.
func NewStrictReader(from io.Reader) *Reader { return &Reader{from: from, strict: true} }

// Read implements io.Reader.
func (r *Reader) Read(b []byte) (n int, err error) {
	if r.err == nil {
		if n, err = r.from.Read(b); Is(err) {
			return n, io.EOF
		}
		r.err = err
	}
	if r.strict && errors.Is(r.err, io.ErrUnexpectedEOF) {
		return n, &maskedError{cause: r.err, strict: true}
	}
	return n, Mask(r.err)
}

// Err returns the unmasked failure of the source, or nil. The end of the data is not a failure.
func (r *Reader) Err() error { return r.err }

// Is reports whether the error of one Read is the end of the data.
func Is(err error) bool {
	return err == io.EOF //nolint:errorlint // a failed request wraps io.EOF
}

// Reached reports whether a function such as io.ReadFull has met the end of a [Reader].
func Reached(err error) bool {
	return Is(err) || err == io.ErrUnexpectedEOF //nolint:errorlint // a masked failure may match io.ErrUnexpectedEOF
}

// Mask returns a failure that neither matches io.EOF nor satisfies [Reached]. It keeps the text and all other causes.
// Mask returns other errors and nil unchanged.
func Mask(failure error) error {
	if errors.Is(failure, io.EOF) || Reached(failure) {
		return &maskedError{cause: failure}
	}
	return failure
}

// maskedError has no Unwrap, because errors.Is would find io.EOF by it.
type maskedError struct {
	cause  error
	strict bool // io.ErrUnexpectedEOF is hidden too
}

func (e *maskedError) Error() string { return e.cause.Error() }

func (e *maskedError) Is(target error) bool {
	hidden := target == io.EOF || e.strict && target == io.ErrUnexpectedEOF
	return !hidden && errors.Is(e.cause, target)
}

func (e *maskedError) As(target any) bool { return errors.As(e.cause, target) }
