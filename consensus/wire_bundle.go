package consensus

import (
	"errors"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/rpc"
)

// A bundle carries the session commands of several callers from a follower to the leader, in one call.
//
//	request:  format | budget for results, in bytes | for each command: session, seq, low, command
//	response: for each command, in order: receiptKind | the fields of that kind
//
// Only the forwarder serves the method, so it passes no interceptor of a user.
const (
	methodBundle = "consensus/bundle"
	bundleFormat = 1

	maxBundleCommands = 512
	// maxBundleBytes is half of the least window of an rpc.Endpoint. A longer command has a bundle of its own.
	maxBundleBytes = 128 << 10
	// freeResultBytes is the length up to which a result needs no budget. Such a result never waits for a slow follower.
	freeResultBytes = 4 << 10
	// maxFailureBytes is the length at which package rpc cuts the text of an error.
	maxFailureBytes = 8 << 10
)

func beginBundle(b []byte, budget int) []byte {
	return wire.AppendUvarint(append(b, bundleFormat), uint64(budget))
}

func appendToBundle(b []byte, tag Tag, command []byte) []byte {
	return wire.AppendBytes(appendTag(b, tag), command)
}

// decodeBundle returns envelopes whose bodies are parts of b.
func decodeBundle(b []byte) (commands []envelope, budget int, err error) {
	r := wire.NewReader(b)
	if _, err := r.Format(bundleFormat, "bundle"); err != nil {
		return nil, 0, err
	}
	budget = r.Int(maxRequest)
	for r.Err() == nil && r.Len() > 0 && len(commands) < maxBundleCommands {
		e := envelope{kind: kindSession, tag: decodeTag(&r), body: r.Bytes()}
		// Such a command could pass for an entry of the driver, and be acknowledged without being applied.
		if e.skipped() {
			r.Fail("a command has no session")
		}
		commands = append(commands, e)
	}
	return commands, budget, r.Done()
}

type receiptKind byte

const (
	receiptResult   receiptKind = iota // result
	receiptWithheld                    // index, length and checksum of the result
	receiptFailure                     // code, message and detail of an rpc.Error
)

// receipt is the leader's response to one command of a bundle. At most one field is set.
type receipt struct {
	result   []byte
	withheld *withheld
	failure  *rpc.Error
}

// withheld describes the result of an applied command that did not fit the budget.
type withheld struct {
	index    uint64 // counted as Entry.Index
	bytes    int
	checksum uint64
}

func (w *withheld) matches(result []byte) bool {
	return len(result) == w.bytes && xxhash.Sum64(result) == w.checksum
}

func encodeReceipts(outcomes []Outcome, budget int) (b []byte) {
	for _, o := range outcomes {
		switch {
		case o.Err != nil:
			b = appendFailure(append(b, byte(receiptFailure)), o.Err)
		case len(o.Result) <= max(budget, freeResultBytes):
			budget -= len(o.Result)
			b = wire.AppendBytes(append(b, byte(receiptResult)), o.Result)
		default:
			b = wire.AppendUvarint(append(b, byte(receiptWithheld)), o.Index)
			b = wire.AppendUvarint(b, uint64(len(o.Result)))
			b = wire.AppendUint64(b, xxhash.Sum64(o.Result))
		}
	}
	return b
}

// appendFailure encodes the error that a single call would get from Serve.
func appendFailure(b []byte, err error) []byte {
	err = toRPC(err)
	detail := ""
	if failure, ok := errors.AsType[*rpc.Error](err); ok {
		detail = failure.Detail
	} else if not, ok := errors.AsType[*coterie.NotLeaderError](err); ok {
		detail = string(not.Leader)
	}
	b = append(b, byte(rpc.CodeOf(err)))
	for _, text := range []string{err.Error(), detail} {
		b = wire.AppendString(b, wire.Clip(text, maxFailureBytes))
	}
	return b
}

// isClipOf reports whether received is a text as it arrives from a peer. Release 7 may cut inside a character.
func isClipOf(received, text string) bool {
	return strings.HasPrefix(text, received) && len(received) >= len(wire.Clip(text, maxFailureBytes))
}

// decodeReceipts returns results that are parts of b.
func decodeReceipts(b []byte, commands int) ([]receipt, error) {
	r := wire.NewReader(b)
	receipts := make([]receipt, commands)
	for i := range receipts {
		switch kind := receiptKind(r.Byte()); kind {
		case receiptResult:
			receipts[i].result = r.Bytes()
		case receiptWithheld:
			receipts[i].withheld = &withheld{index: r.Uvarint(), bytes: r.Int(wire.MaxCount), checksum: r.Uint64()}
		case receiptFailure:
			receipts[i].failure = &rpc.Error{Code: rpc.Code(r.Byte()), Message: r.String(), Detail: r.String()}
		default:
			r.Fail("receipt of kind %d", kind)
		}
	}
	return receipts, r.Done()
}
