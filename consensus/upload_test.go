package consensus

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/dump"
)

func TestOnlyACheckedUploadProvesAnEmptyState(t *testing.T) {
	const pieceBytes = 512 << 10
	for id, proves := range map[uint64]bool{checksSecondPiece<<32 | 7: true, 7: false} {
		m := NewMachine(MachineConfig{})
		for i := range uint64(2) {
			require.False(t, m.uploadProvesEmpty())
			_, err := m.upload.Add(dump.Piece{ID: id, Offset: i * pieceBytes, Data: make([]byte, pieceBytes)}, maxRestoreBytes)
			require.NoError(t, err)
		}
		require.Equal(t, proves, m.uploadProvesEmpty())
	}
}
