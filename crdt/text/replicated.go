package text

import (
	"fmt"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// MergeBinary merges an encoded Delta. With this method and the following ones, a Text is a gossip.Replicated.
func (t *Text) MergeBinary(b []byte) error {
	var d Delta
	if err := d.UnmarshalBinary(b); err != nil {
		return err
	}
	return t.Merge(d)
}

// CheckBinary returns the error that MergeBinary would return for a malformed encoding. It changes nothing.
func (t *Text) CheckBinary(b []byte) error {
	var d Delta
	return d.UnmarshalBinary(b)
}

// AppendDigest appends the version, which another replica passes to AppendDiff.
func (t *Text) AppendDigest(b []byte) ([]byte, error) { return t.Version().AppendBinary(b) }

// AppendDiff appends the encoding of the changes that the replica with the given digest lacks. It appends
// nothing if that replica has all changes. Apart from a malformed digest, it has the errors of [Text.Since].
func (t *Text) AppendDiff(b, digest []byte) ([]byte, error) {
	var v clock.Vector
	if err := v.UnmarshalBinary(digest); err != nil {
		return b, fmt.Errorf("text: digest: %w: %w", wire.ErrMalformed, err)
	}
	d, err := t.Since(v)
	if err != nil || d.IsEmpty() {
		return b, err
	}
	return d.AppendBinary(b)
}
