package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"
	"unicode"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/transport/rpc"
)

// The errors that steer a Client travel by codes. Each other error in a replica's error travels as a cause, so that
// errors.Is(err, raft.ErrTooLarge) works at a client too. A cause has two forms:
//   - A fingerprint stands for the type and the text of an error, whatever the wording.
//   - The text itself is the only form that release 7 sends and reads, and only if it is worded "pkg: text".

// remoteError is the error of a remote replica.
type remoteError struct {
	error
	causes []string
}

func (e *remoteError) Unwrap() error { return e.error }

// Is reports whether the replica's error had the target.
func (e *remoteError) Is(target error) bool {
	if slices.Contains(steering, target) {
		return false
	}
	text := wireText(target)
	return slices.Contains(e.causes, fingerprint(target)) || isPackageText(text) && slices.Contains(e.causes, text)
}

// withCauses returns the error of a replica that said these causes.
func withCauses(err error, causes []string) error {
	if len(causes) == 0 {
		return err
	}
	return &remoteError{err, causes}
}

// steering lists the errors that never travel as causes. They have codes, or describe the client's own call.
// Suppose that a state machine's errors.New("unreachable") passed for errUnreachable. The client would repeat the call forever.
var steering = []error{
	context.Canceled, context.DeadlineExceeded,
	coterie.ErrNotLeader, coterie.ErrOverloaded, coterie.ErrUnknownOutcome, coterie.ErrClosed, coterie.ErrTooLarge, coterie.ErrNoQuorum,
	rpc.ErrUnreachable, rpc.ErrUnknownMethod, rpc.ErrBadRequest, rpc.ErrTooLarge, rpc.ErrSessionExpired, rpc.ErrUnauthenticated, rpc.ErrForbidden,
	ErrSessionExpired, ErrResultTooLarge, errStopped, errUnreachable, errHung, errUnanswered, errOtherCluster,
}

// wellKnown lists the errors whose short text a state machine may also use for an error of its own. Both sides know them by
// identity, so errors.New("not found") is not coterie.ErrNotFound.
var wellKnown = []error{
	coterie.ErrNotFound, errors.ErrUnsupported, io.EOF, io.ErrUnexpectedEOF, os.ErrDeadlineExceeded,
	fs.ErrInvalid, fs.ErrPermission, fs.ErrExist, fs.ErrNotExist, fs.ErrClosed,
}

// fingerprint is part of the protocol. It has no ": ", so release 7 takes it for no error.
func fingerprint(err error) string {
	kind := fmt.Sprintf("%T", err)
	if slices.Contains(wellKnown, err) {
		kind = "well-known"
	}
	return fmt.Sprintf("#%016x", xxhash.Sum64String(kind+"\n"+wireText(err)))
}

// wireText returns the text by which a client recognises an error. A sentinel that is reworded keeps its first text on
// the wire, because the clients of release 7 compare that text.
func wireText(err error) string { return firstTexts.Replace(err.Error()) }

// firstTexts has the reworded sentinels that a state machine's Query can return.
var firstTexts = strings.NewReplacer(
	"clock: time intervals do not overlap", "clock: intervals of time without a common point",
	"crdt: state predates garbage collection; a full sync is required", "crdt: behind what was collected",
	"quorum: no strategy satisfies the limits", "quorum: no strategy keeps the limits",
)

const (
	maxFingerprints = 64
	maxTexts        = 8
	maxTextBytes    = 100
)

// isPackageText reports whether a text has the form of a package's own error: "raft: command too large".
func isPackageText(text string) bool {
	pkg, rest, _ := strings.Cut(text, ": ")
	if rest == "" || len(text) > maxTextBytes || strings.ContainsAny(pkg, " /.") {
		return false
	}
	// Such a character would break a header of HTTP, and the client would take that for a lost response.
	if strings.ContainsFunc(text, func(r rune) bool { return r != '\t' && unicode.IsControl(r) }) {
		return false
	}
	return pkg != "coterie" && pkg != "consensus" && pkg != "rpc"
}

// causesOf lists the causes by which an error travels, the texts first.
func causesOf(err error) []string {
	var texts, fingerprints []string
	add := func(cause string) {
		switch {
		case slices.Contains(texts, cause), slices.Contains(fingerprints, cause):
		case isPackageText(cause):
			texts = append(texts, cause)
		case strings.HasPrefix(cause, "#"):
			fingerprints = append(fingerprints, cause)
		}
	}
	// The method Is of an error can stand for one of these, as a syscall.Errno stands for fs.ErrNotExist.
	for _, each := range slices.Concat(wellKnown, treeOf(err)) {
		if remote, ok := each.(*remoteError); ok { //nolint:errorlint // each error of the tree has its turn
			for _, cause := range remote.causes {
				add(cause)
			}
		} else if travels(each, err) {
			add(fingerprint(each))
			if text := wireText(each); isPackageText(text) {
				add(text)
			}
		}
	}
	return append(texts[:min(len(texts), maxTexts)], fingerprints[:min(len(fingerprints), maxFingerprints)]...)
}

// travels reports whether errors.Is finds a cause in err, and may do so at a client. It would panic on some incomparable values.
func travels(cause, err error) bool {
	if e, ok := cause.(*rpc.Error); ok && strings.HasPrefix(e.Message, "rpc: ") { //nolint:errorlint // only this error, which has a code
		return false
	}
	return reflect.ValueOf(cause).Comparable() && errors.Is(err, cause) && !slices.Contains(steering, cause)
}

// treeOf lists err and the errors that it wraps, each after its own causes.
func treeOf(err error) (tree []error) {
	switch outer := err.(type) { //nolint:errorlint // it looks at one error of the tree
	case nil:
		return nil
	case interface{ Unwrap() []error }:
		for _, inner := range outer.Unwrap() {
			tree = append(tree, treeOf(inner)...)
		}
	case *errkind.MaskedError:
		tree = treeOf(outer.Err)
	default:
		tree = treeOf(errors.Unwrap(err))
	}
	return append(tree, err)
}
