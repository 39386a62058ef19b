package consensus_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/signed"
)

func TestFillerOfAByzantineGroupIsNotApplied(t *testing.T) {
	var f signed.Filling
	f.Repair(time.Unix(0, 0), time.Second)
	for _, filler := range [][]byte{f.Next(0, 1000, 100), f.Next(0, 1, 100)} { // with a body, and without
		outcomes, err := consensus.ApplyFirst(filler)
		require.NoError(t, err)
		require.ErrorIs(t, outcomes[0].Err, consensus.ErrSessionExpired)
	}
}
