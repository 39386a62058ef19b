package consensus

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// bundleMethod is served only between nodes, on Config.Forward. Both its request and its response begin with bundleFormat.
//
//	request:  for each command: session, seq, low, length, command
//	response: for each command: fateKind, length, result
const bundleMethod = "consensus/bundle"

const bundleFormat = 1

// fate is the outcome of one command of a bundle.
type fate struct {
	kind   fateKind
	result []byte // set only for an applied command
}

type fateKind byte

const (
	fateRejected fateKind = iota // this try has not applied the command, and never will
	fateApplied
	fateUnknown // this try may have applied the command, or may apply it later
)

func sameFates(kind fateKind, commands int) []fate {
	return slices.Repeat([]fate{{kind: kind}}, commands)
}

func appendBundled(b []byte, tag Tag, command []byte) []byte {
	return wire.AppendBytes(appendTag(b, tag), command)
}

// decodeBundle returns envelopes whose bodies are parts of b.
func decodeBundle(b []byte) (envelopes []envelope, err error) {
	r := wire.NewReader(b)
	if _, err := r.Format(bundleFormat, "bundle"); err != nil {
		return nil, err
	}
	for r.Len() > 0 && r.Err() == nil {
		e := envelope{kind: kindSession, tag: decodeTag(&r), body: r.Bytes()}
		// Such a command would pass for an entry of the driver, and be acknowledged without being applied.
		if e.tag == (Tag{}) {
			r.Fail("a command without a session")
		}
		envelopes = append(envelopes, e)
	}
	if err := r.Err(); err != nil {
		return nil, fmt.Errorf("consensus: bundle: %w", err)
	}
	return envelopes, nil
}

func (f fate) append(b []byte) []byte { return wire.AppendBytes(append(b, byte(f.kind)), f.result) }

// decodeFates returns results that are parts of b.
func decodeFates(b []byte, commands int) ([]fate, error) {
	r := wire.NewReader(b)
	if _, err := r.Format(bundleFormat, "response to a bundle"); err != nil {
		return nil, err
	}
	fates := make([]fate, commands)
	for i := range fates {
		fates[i] = fate{kind: fateKind(r.Int(int(fateUnknown))), result: r.Bytes()}
	}
	// A missing fate must not pass for a rejection, because its command may be applied.
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("consensus: response to a bundle: %w", err)
	}
	return fates, nil
}
