package signed

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/wire"
)

func TestEpochsNeedAllReplicasAtOnce(t *testing.T) {
	g := newAnnouncers(t)
	g.start("1", "x", 0, 1, 2)
	g.run(5)
	require.False(t, g.all[0].unanimous, "d is silent")
	g.all[2] = nil
	g.start("1", "y", 3)
	g.run(5)
	require.False(t, g.all[0].unanimous, "c has stopped as d started")
	g.start("1", "y", 2)
	g.run(3)
	require.True(t, g.all[0].unanimous, "the limits may differ")
}

func TestOnlyAlignedEpochsGetAVote(t *testing.T) {
	var c Checker
	for epoch, aligned := range map[uint64]bool{1 << 48: true, 1<<63 - 1<<48: true, 1: false, 1<<48 + 1<<47: false, 1 << 63: false} {
		command := wire.AppendUint64(wire.AppendUint64([]byte{epochKind}, 0), epoch)
		require.NoError(t, consensus.CheckCommand(command))
		require.Equal(t, aligned, c.Check(Filler(nil), command) == nil, "%#x", epoch)
	}
}
