package jetstream

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

// The error codes of the server that need more than an entry in causes.
const (
	codeNoPeers      natsjs.ErrorCode = 10005
	codeDeleteFailed natsjs.ErrorCode = 10057
	codeNoReplicas   natsjs.ErrorCode = 10074 // the server is in no cluster
	codeStoreFailed  natsjs.ErrorCode = 10077
	codeSubjectBusy  natsjs.ErrorCode = 10164 // another message of the subject is not replicated yet
	codeIDBusy       natsjs.ErrorCode = 10158 // another message with this Nats-Msg-Id is not replicated yet
)

// causes holds the error codes whose HTTP status would mislead.
var causes = map[natsjs.ErrorCode]error{
	10002: coterie.ErrOverloaded, // the account is full
	10023: coterie.ErrOverloaded, // the server is full
	10026: coterie.ErrOverloaded, // too many consumers
	10027: coterie.ErrOverloaded, // too many streams
	10028: coterie.ErrOverloaded, // no memory to reserve
	10047: coterie.ErrOverloaded, // no disk space to reserve

	10054: coterie.ErrTooLarge, // the message
	10097: coterie.ErrTooLarge, // the header
	10122: coterie.ErrTooLarge, // MaxBytes, for this account
	10199: coterie.ErrTooLarge, // the atomic batch

	10008: coterie.ErrNoQuorum, // no leader
	10009: coterie.ErrNoQuorum, // the server is not the leader
	10118: coterie.ErrNoQuorum, // the stream is offline
	10119: coterie.ErrNoQuorum, // the consumer is offline
	10124: coterie.ErrNoQuorum, // the stream is moving
	10176: coterie.ErrNoQuorum, // a part of the atomic batch was lost
	10194: coterie.ErrNoQuorum, // the stream is offline
	10195: coterie.ErrNoQuorum, // the consumer is offline
	10226: coterie.ErrNoQuorum, // the stream is changing its replicas

	10010: errors.ErrUnsupported, // no cluster
	10035: errors.ErrUnsupported, // no account
	10036: errors.ErrUnsupported, // not in a cluster
	10039: errors.ErrUnsupported, // the account has no JetStream
	10076: errors.ErrUnsupported, // the server has no JetStream
	10113: errors.ErrUnsupported, // the account demands MaxBytes
	10166: errors.ErrUnsupported, // the stream allows no TTL
	10174: errors.ErrUnsupported, // the stream allows no atomic batch

	10043: mq.ErrNotFound, // no message has the sequence
	10052: mq.ErrInvalid,  // the settings of the stream
	10071: mq.ErrConflict, // the last sequence differs

	codeNoPeers:     coterie.ErrNoQuorum,
	codeNoReplicas:  errors.ErrUnsupported,
	codeSubjectBusy: coterie.ErrOverloaded,
	codeIDBusy:      coterie.ErrOverloaded,
}

// translate wraps an error of NATS in the matching error of an mq.Broker. The cause unknown stands for a request without a verdict.
func translate(err, unknown error) error {
	cause := unknown
	switch api, answered := errors.AsType[*natsjs.APIError](err); {
	case err == nil:
		return nil
	case answered:
		cause = causeOf(api, unknown)
	case errors.Is(err, nats.ErrConnectionClosed), errors.Is(err, nats.ErrConnectionDraining):
		cause = fmt.Errorf("%w: %w", coterie.ErrClosed, unknown)
	case errors.Is(err, nats.ErrMaxPayload):
		cause = coterie.ErrTooLarge
	case errors.Is(err, nats.ErrReconnectBufExceeded):
		cause = coterie.ErrOverloaded
	case unheard(err):
		cause = coterie.ErrNoQuorum
	}
	return fmt.Errorf("jetstream: %w: %w", cause, err)
}

func causeOf(api *natsjs.APIError, unknown error) error {
	// Three codes each stand for several errors, which differ only in their text.
	is := func(code natsjs.ErrorCode, text string) bool {
		return api.ErrorCode == code && strings.Contains(api.Description, text)
	}
	switch {
	case is(codeStoreFailed, "maximum"), is(codeNoPeers, "insufficient"):
		return coterie.ErrOverloaded
	case is(codeStoreFailed, "large"):
		return coterie.ErrTooLarge
	case is(codeDeleteFailed, "no message found"), is(codeDeleteFailed, "EOF"):
		return mq.ErrNotFound
	case is(codeDeleteFailed, "not permitted"):
		return errors.ErrUnsupported
	case causes[api.ErrorCode] != nil:
		return causes[api.ErrorCode]
	}
	switch api.Code {
	case http.StatusBadRequest:
		return mq.ErrInvalid
	case http.StatusNotFound:
		return mq.ErrNotFound
	case http.StatusPreconditionFailed:
		return errors.ErrUnsupported
	case http.StatusTooManyRequests:
		return coterie.ErrOverloaded
	default:
		return unknown
	}
}

// unheard reports whether no server has received the request.
func unheard(err error) bool {
	return errors.Is(err, nats.ErrNoResponders) || errors.Is(err, natsjs.ErrNoStreamResponse)
}

// brief reports whether a request had no effect, for a reason that a healthy cluster has for some milliseconds.
func brief(err error) bool {
	if api, ok := errors.AsType[*natsjs.APIError](err); ok {
		return api.ErrorCode == codeSubjectBusy || api.ErrorCode == codeIDBusy
	}
	return unheard(err)
}

// halfDone is the error of a call that failed after its first change. It hides the cause, because each cause promises no effect.
func halfDone(done string, err error) error {
	if err == nil || errors.Is(err, coterie.ErrUnknownOutcome) {
		return err
	}
	return fmt.Errorf("jetstream: %w: %s, and then: %s", coterie.ErrUnknownOutcome, done, err.Error())
}

// ignoreMissing returns nil in place of mq.ErrNotFound.
func ignoreMissing(err error) error {
	if errors.Is(err, mq.ErrNotFound) {
		return nil
	}
	return err
}

func streamLost(name, stream string) error {
	return fmt.Errorf("%w: %q has lost its stream %s; declare it again", mq.ErrNotFound, name, stream)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", mq.ErrInvalid, fmt.Sprintf(format, args...))
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf("jetstream: %s: %w", fmt.Sprintf(format, args...), errors.ErrUnsupported)
}
