package part

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
)

// loopbackTransfer returns a Transfer that has begun to download its own snapshot.
func loopbackTransfer(t *testing.T, size int64) (*Transfer, *coterie.Outbox) {
	t.Helper()
	out := new(coterie.Outbox)
	roster, err := NewRoster(RosterConfig{ID: "a", Members: []coterie.NodeID{"a"}, Seed: 1, Timeout: time.Second}, out)
	require.NoError(t, err)
	transfer := NewTransfer(roster, time.Second)
	transfer.Current = consensus.Snapshot{Name: "s", Size: size, Checksum: 7}
	transfer.Begin(0, 0, transfer.Current)
	transfer.Ready(0)
	return transfer, out
}

func TestTransferEndsWithTheLastWrite(t *testing.T) {
	for _, failure := range []error{nil, io.ErrShortWrite} {
		transfer, out := loopbackTransfer(t, 5)
		pull, _ := Unwrap(out.Take().Send[0].Payload)
		require.Error(t, transfer.Step(0, 0, pull[:len(pull)-1]))
		require.NoError(t, transfer.Step(0, 0, pull))
		transfer.ChunkRead(out.Take().Events[0].(consensus.ReadChunk).ID, []byte("state"), nil)
		chunk, _ := Unwrap(out.Take().Send[0].Payload)
		swarmtest.RequireGolden(t, "transfer.golden", nil, [][]byte{pull, chunk})

		require.NoError(t, transfer.Step(0, 0, chunk))
		transfer.Ready(0)
		write := out.Take().Events[0].(consensus.WriteChunk)
		require.Equal(t, "state", string(write.Data))
		_, whole := transfer.ChunkWritten(0, write.ID, failure)
		require.Equal(t, failure == nil, whole)
		require.False(t, transfer.Active())
	}
}

func TestTransferGivesUpASilentSource(t *testing.T) {
	for _, size := range []int64{0, 5, 1 << 58} {
		transfer, out := loopbackTransfer(t, size)
		require.LessOrEqual(t, len(out.Take().Send), chunksInFlight)
		transfer.Ready(4 * time.Second)
		require.False(t, transfer.Active())
	}
}
