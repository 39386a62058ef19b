package leaderless

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/replication/internal/position"
)

var samplePosition = encodePosition([]dependency{dependOn("k", parts{{id: []byte("a"), n: 2, added: []byte("value")}}.appendTo(nil))})

func TestPositionFormatIsPinned(t *testing.T) {
	testkit.EqualGolden(t, "position-1.golden", samplePosition)
	_, _, err := decodePosition([]byte{positionFormat + 1}, "k")
	require.ErrorAs(t, err, new(*coterie.FormatError))
}

func FuzzPosition(f *testing.F) {
	f.Add(samplePosition)
	f.Fuzz(func(t *testing.T, input []byte) {
		if _, _, err := decodePosition(input, "k"); err != nil {
			require.ErrorIs(t, err, position.ErrToken)
		}
	})
}
