package gossip

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASealedRecordIsAFormatError(t *testing.T) {
	require.ErrorContains(t, new(Core).Replay([]byte{0xe5, 1}), "replication/sealed")
}
