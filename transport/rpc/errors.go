package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/wire"
)

// Code says how a call ended, over the wire. Codes from FirstAppCode on are the application's own.
type Code uint8

// The codes of this package. Which of them mean that the handler did not run is in brackets.
const (
	OK               Code = 0
	Failed           Code = 1  // the handler returned an error that has no code
	Canceled         Code = 2  // context.Canceled
	DeadlineExceeded Code = 3  // context.DeadlineExceeded
	UnknownMethod    Code = 4  // ErrUnknownMethod [not run]
	BadRequest       Code = 5  // ErrBadRequest: the request cannot be decoded [not run]
	Overloaded       Code = 6  // coterie.ErrOverloaded [not run]
	Unavailable      Code = 7  // coterie.ErrClosed: the server is shutting down [not run]
	Internal         Code = 8  // the handler panicked, or its response cannot be encoded
	UnknownOutcome   Code = 9  // coterie.ErrUnknownOutcome
	NotLeader        Code = 10 // coterie.ErrNotLeader; Error.Detail names the leader if it is known
	NoQuorum         Code = 11 // coterie.ErrNoQuorum
	SessionExpired   Code = 12 // ErrSessionExpired [not run]
	TooLarge         Code = 13 // ErrTooLarge: the response is over the limit
	Unauthenticated  Code = 14 // ErrUnauthenticated [not run, unless it ends a stream]
	Forbidden        Code = 15 // ErrForbidden [not run, unless it ends a stream]

	FirstAppCode Code = 64
)

// String returns a name such as "deadline exceeded".
func (c Code) String() string {
	return enum.Name(c, "ok", "failed", "canceled", "deadline exceeded", "unknown method", "bad request", "overloaded",
		"unavailable", "internal", "unknown outcome", "not leader", "no quorum", "session expired", "too large", "unauthenticated", "forbidden")
}

// Errors of this package. They come wrapped: test with errors.Is.
var (
	// ErrUnreachable is returned when no connection to the server could be made: nothing was done.
	ErrUnreachable = errors.New("rpc: unreachable")
	// ErrUnknownMethod is returned for a method that the server does not have: nothing was done.
	ErrUnknownMethod = errors.New("rpc: unknown method")
	// ErrBadRequest is returned when the server cannot decode the request: nothing was done. Both sides must use the
	// same Codec and compatible types.
	ErrBadRequest = errors.New("rpc: bad request")
	// ErrTooLarge is returned for a request, response or stream message over MaxMessage. A request that is too large was
	// not sent. If the response is too large, the handler has run. The error then matches coterie.ErrUnknownOutcome in place
	// of coterie.ErrTooLarge.
	ErrTooLarge = fmt.Errorf("rpc: message %w", coterie.ErrTooLarge)
	// ErrSessionExpired is returned for an at-most-once call when the server has evicted the client's session and can
	// no longer deduplicate. This try was not executed. The error is joined with coterie.ErrUnknownOutcome if an
	// earlier try may have been executed.
	ErrSessionExpired = errors.New("rpc: session expired")
	// ErrUnauthenticated is returned when the token of a call is missing, invalid or past its end. Call again with a new token.
	// It and ErrForbidden are joined with coterie.ErrUnknownOutcome if an earlier try may have been executed.
	ErrUnauthenticated = errors.New("rpc: unauthenticated")
	// ErrForbidden is returned when the caller has no right to a call. The reason stays with the server.
	// Only a node of package embed adds the name of the missing right to the text, and an Endpoint says if the Group is missing.
	ErrForbidden = errors.New("rpc: forbidden")
)

// sentinels pairs codes with errors. errors.Is finds the sentinel in an Error with its code, and CodeOf finds the code
// of a handler's error. The first match counts.
var sentinels = []struct {
	code Code
	err  error
}{
	{UnknownOutcome, coterie.ErrUnknownOutcome},
	{NotLeader, coterie.ErrNotLeader},
	{Overloaded, coterie.ErrOverloaded},
	{NoQuorum, coterie.ErrNoQuorum},
	{Unavailable, coterie.ErrClosed},
	{DeadlineExceeded, context.DeadlineExceeded},
	{Canceled, context.Canceled},
	{UnknownMethod, ErrUnknownMethod},
	{BadRequest, ErrBadRequest},
	{TooLarge, ErrTooLarge},
	{TooLarge, coterie.ErrTooLarge}, // another package's error
	{SessionExpired, ErrSessionExpired},
	{Unauthenticated, ErrUnauthenticated},
	{Forbidden, ErrForbidden},
}

// Error is an error from the server. A handler may return one to choose the code. errors.Is finds the sentinel of the
// code in it, and errors.As finds a *coterie.NotLeaderError.
type Error struct {
	Code    Code
	Message string
	Detail  string // for programs: with NotLeader the leader's id
	// NotRun is true if the server confirms that the handler did not run. The server clears it in an error that a
	// handler returns.
	NotRun bool
}

// Error returns the message.
func (e *Error) Error() string {
	if e.Message == "" {
		return fmt.Sprintf("rpc: code %d", e.Code)
	}
	return e.Message
}

// Unwrap returns the sentinel of the code, if it has one.
func (e *Error) Unwrap() error {
	if e.Code == NotLeader {
		return &coterie.NotLeaderError{Leader: coterie.NodeID(e.Detail)}
	}
	if e.lostResponse() {
		return nil // ErrTooLarge wraps coterie.ErrTooLarge, which says that nothing was done; see Is
	}
	for _, s := range sentinels {
		if s.code == e.Code {
			return s.err
		}
	}
	return nil
}

// Is reports that a response over the limit is ErrTooLarge and coterie.ErrUnknownOutcome: the handler has run, and its result is lost.
func (e *Error) Is(target error) bool {
	return (target == coterie.ErrUnknownOutcome || target == ErrTooLarge) && e.lostResponse()
}

// lostResponse tells a response over the limit from a handler's own ErrTooLarge. The text is therefore part of the protocol.
func (e *Error) lostResponse() bool {
	return e.Code == TooLarge && strings.Contains(e.Message, "rpc: answer")
}

// These errors end a waiting call.
var (
	errWaitShutdown = &Error{Code: UnknownOutcome, Message: "rpc: the server is shutting down and ended the wait", Detail: "shutdown"}
	errWaitLapsed   = &Error{Code: UnknownOutcome, Message: "rpc: the caller's token or right ended during the wait", Detail: "lapsed"}
)

// endedWait reports whether the server has ended a waiting call.
func endedWait(err error) bool {
	e := (*Error)(nil)
	return errors.As(err, &e) && e.Code == UnknownOutcome && (e.Detail == errWaitShutdown.Detail || e.Detail == errWaitLapsed.Detail)
}

// CodeOf returns the code for an error on the wire: OK for nil, the code of an *Error, the code of a sentinel, or
// Failed. An unknown outcome never gets the code of a rejection by the last try: NotLeader, Overloaded or Unavailable.
func CodeOf(err error) Code {
	if err == nil {
		return OK
	}
	if e, ok := errors.AsType[*Error](err); ok {
		if (errkind.IsRejection(e) || e.Code == Unavailable) && errors.Is(err, coterie.ErrUnknownOutcome) {
			return UnknownOutcome
		}
		return e.Code
	}
	for _, s := range sentinels {
		if errors.Is(err, s.err) {
			return s.code
		}
	}
	return Failed
}

// toError is the Error by which an error travels.
func toError(err error) *Error {
	out := &Error{Code: CodeOf(err), Message: wire.Clip(err.Error(), maxOverhead/2)}
	if e := (*Error)(nil); errors.As(err, &e) {
		out.Detail, out.NotRun = wire.Clip(e.Detail, maxOverhead/4), e.NotRun
	}
	if not := (*coterie.NotLeaderError)(nil); out.Detail == "" && errors.As(err, &not) {
		out.Detail = wire.Clip(string(not.Leader), maxOverhead/4)
	}
	// The code of an earlier call's *Error would hide that the handler's work may be done.
	if errors.Is(err, coterie.ErrUnknownOutcome) && !errors.Is(out, coterie.ErrUnknownOutcome) {
		out.Code = UnknownOutcome
	}
	if out.Code == OK {
		out.Code = Failed // an Error without a code is an error all the same
	}
	return out
}

// hasRun returns the error of a handler with NotRun cleared. The handler may return the error of its own call to
// another server, and there NotRun concerns that other handler. With NotRun still set, the caller would repeat an
// executed call.
func hasRun(err error) error {
	e := (*Error)(nil)
	if !errors.As(err, &e) || !e.NotRun {
		return err
	}
	run := toError(err)
	run.NotRun = false
	return run
}

// tooLarge is the error of a call that has run, or may have.
func tooLarge(what string, size, most int) *Error {
	return &Error{Code: TooLarge, Message: fmt.Sprintf("rpc: %s of %d bytes, at most %d", what, size, most)}
}

// rejection is a response without the handler having run.
func rejection(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: "rpc: " + fmt.Sprintf(format, args...), NotRun: true}
}
