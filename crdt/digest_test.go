package crdt_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/wire"
)

// A FormatError tells the operator to upgrade, which does not help against damaged bytes.
func TestDigestOfFormatZeroIsMalformedAndNotNewer(t *testing.T) {
	var set crdt.ORSet[string]
	_, err := set.Diff([]byte{0, 0})
	require.ErrorIs(t, err, wire.ErrMalformed)
	_, err = set.Diff([]byte{2, 0})
	require.Equal(t, &coterie.FormatError{What: "crdt digest", Got: 2, Max: 1}, err)
}
