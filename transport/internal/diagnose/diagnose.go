// Package diagnose finds the mistake behind a handshake that failed: TLS on one side only, or the port of another service.
package diagnose

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// The mistakes.
var (
	errPlainPeer  = errors.New("the other side does not use TLS, and this side does: enable TLS on both sides or on neither")
	errPlainSelf  = errors.New("the other side uses TLS, and this side does not: enable TLS on both sides or on neither")
	errOtherPort  = errors.New("the other side speaks another protocol: is this the port of another service?")
	errNoResponse = errors.New("the other side gave no response: is TLS on one side only, is this the port of another service, " +
		"or has it too many connections?")
)

// Certain reports whether the error names a mistake that will not pass by itself.
func Certain(err error) bool {
	return errors.Is(err, errPlainPeer) || errors.Is(err, errPlainSelf) || errors.Is(err, errOtherPort) || errors.Is(err, exposure.ErrExposed)
}

// HungUp reports whether an error shows only that one side has closed the connection, as each stop of a process does.
// A socket that closes with unread bytes resets its connection, and a process may stop in the middle of a frame.
func HungUp(err error) bool {
	for _, end := range []error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, syscall.ECONNRESET, syscall.EPIPE, coterie.ErrClosed} {
		if errors.Is(err, end) {
			return true
		}
	}
	return false
}

// OneSidedTLS returns the mistake if the error shows that only one side uses TLS, else nil.
func OneSidedTLS(err error) error {
	var record tls.RecordHeaderError
	if errors.As(err, &record) && record.RecordHeader[0] == frame.Format {
		return errPlainPeer
	}
	// The first byte of a TLS record is its type: 21 for an alert, 22 for a handshake.
	var format *coterie.FormatError
	if errors.As(err, &format) && (format.Got == 21 || format.Got == 22) {
		return errPlainSelf
	}
	return nil
}

// Dialled adds the probable mistake to the error of a handshake, at the side that connected.
func Dialled(err error) error {
	var record tls.RecordHeaderError
	var format *coterie.FormatError
	mistake := OneSidedTLS(err)
	switch {
	case mistake != nil:
	case errors.As(err, &record), errors.As(err, &format), errors.Is(err, frame.ErrBad), errors.Is(err, frame.ErrTooLarge),
		errors.Is(err, wire.ErrMalformed):
		mistake = errOtherPort
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, context.DeadlineExceeded),
		errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		mistake = errNoResponse
	default:
		return err
	}
	return fmt.Errorf("%w: %w", err, mistake)
}

// The first frame of packages tcp and rpc has the same kind, and so has the response. Their bodies differ: two strings in
// package tcp; numbered fields, of which 1 and 2 are strings, and a final zero in package rpc.
const kindWelcome = 2

// RefuseRPC returns the response to a hello that a client of package rpc sent to a port of package tcp, or nil if the hello
// has another origin.
func RefuseRPC(hello []byte) []byte {
	if len(hello) == 0 || hello[len(hello)-1] != 0 || hello[0] != 0 && hello[0] != 3 && hello[0] != 5 {
		return nil
	}
	b := wire.AppendString([]byte{3}, "this is a port of package transport/tcp, and the caller uses transport/rpc")
	return frame.New(kindWelcome, append(b, 0))
}

// RefuseTCP returns the response to a hello that a node of package tcp sent to a port of package rpc, or nil if the hello has
// another origin.
func RefuseTCP(hello []byte) []byte {
	r := wire.NewReader(hello)
	if from, to := r.String(), r.String(); from == "" || to == "" || r.Done() != nil {
		return nil
	}
	return frame.New(kindWelcome, wire.AppendString(nil, "this is a port of package transport/rpc, and the caller uses transport/tcp"))
}
