package part

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

func TestEnvelopeNamesTheDiskOfTheSender(t *testing.T) {
	r := &Roster{IDs: []coterie.NodeID{"a"}, directory: greeting.Directory{Disk: 7}}
	wrapped := r.Wrap([]byte("x"))
	require.Equal(t, "01f3000000000000000778", hex.EncodeToString(wrapped), "the format must not change")
	require.NoError(t, r.checkSender(0, wrapped))
	for length := range envelopeBytes {
		require.Error(t, r.checkSender(0, wrapped[:length]))
	}
	wrapped[2]++
	require.ErrorContains(t, r.checkSender(0, wrapped), "other clusters")
	wrapped[0]++
	var newer *coterie.FormatError
	require.ErrorAs(t, r.checkSender(0, wrapped), &newer)
}
