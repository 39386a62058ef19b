package zab

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/internal/primary"
	"github.com/coterie-go/coterie/consensus/internal/primarytest"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
)

var factory primarytest.Factory = func(cfg primary.Config) (*primary.Replica, error) {
	core, err := NewCore(Config(cfg))
	if err != nil {
		return nil, err
	}
	return core.Core.(*primary.Replica), nil
}

func TestSwarm(t *testing.T)              { primarytest.RequireSwarm(t, factory) }
func TestFormatsAndBadInput(t *testing.T) { primarytest.RequireFormats(t, factory, ackEpoch) }
func FuzzStep(f *testing.F)               { primarytest.Fuzz(f, factory, ackEpoch) }

// A crash can leave any prefix of the records. A follower with the new epoch and an old history would win the next discovery,
// and lose transactions (apache/zookeeper#2028, #2111).
func TestFollowerSavesHistoryThenEpochThenAcknowledges(t *testing.T) {
	p := primarytest.NewProbe(t, factory, nil)
	p.Tell("a", primary.Message{Kind: primary.Prepare, View: 2, Index: 3, Start: 3})
	ack := p.Tell("a", primary.Message{Kind: primary.NewState, View: 2, Entries: primarytest.Entries(1, 1)})
	require.NotEqualValues(t, 2, ack[primary.PrepareOK].Normal, "acknowledged with a part of the history")
	ack = p.Tell("a", primary.Message{Kind: primary.NewState, View: 2, Index: 2, Entries: primarytest.Entries(1)})
	require.EqualValues(t, 2, ack[primary.PrepareOK].Normal)

	var report primary.Message
	epochWithoutHistory := false
	for i := range p.Journal {
		report = primarytest.NewProbe(t, factory, p.Journal[:i+1]).Tell("b", primary.Message{Kind: newEpoch, View: 3})[ackEpoch]
		epochWithoutHistory = epochWithoutHistory || report.Normal == 2 && report.Index < 3
	}
	require.False(t, epochWithoutHistory)
	require.Equal(t, primary.Message{Kind: ackEpoch, View: 3, Normal: 2, Index: 3}, report)
}

// See apache/zookeeper#2266.
func TestHistoryWithAHoleIsRejected(t *testing.T) {
	afterHole := primary.Message{Kind: primary.Prepare, View: 1, Index: 2, Entries: primarytest.Entries(1)}
	p := primarytest.NewProbe(t, factory, nil)
	p.Tell("a", primary.Message{Kind: primary.Prepare, View: 1, Entries: primarytest.Entries(1)})
	responses := p.Tell("a", afterHole)
	require.EqualValues(t, 1, responses[primary.PrepareOK].Index)
	require.EqualValues(t, 1, responses[primary.GetState].Index)
	restarted := primarytest.NewProbe(t, factory, primarytest.NewProbe(t, factory, nil).Journal)
	require.ErrorContains(t, restarted.Replay(afterHole.Encode()), "the journal has a hole")
}

func TestDiscoveryPromisesAnEpochToOneLeader(t *testing.T) {
	p, proposal := primarytest.NewProbe(t, factory, nil), primary.Message{Kind: newEpoch, View: 1}
	require.Contains(t, p.Tell("a", proposal), ackEpoch)
	require.Empty(t, p.Tell("b", proposal))
	require.Contains(t, p.Tell("a", proposal), ackEpoch, "the first response may be lost")
	require.Empty(t, primarytest.NewProbe(t, factory, p.Journal).Tell("b", proposal))
}

func TestOracleChoosesTheNewestHistory(t *testing.T) {
	w := primarytest.NewWorld(swarmtest.Options{Nodes: 3, Seed: 1}, factory)
	w.Crash("b")
	leader, err := w.Commit()
	require.NoError(t, err)
	require.EqualValues(t, "c", leader, "the greatest name wins among equal histories")
	w.Crash("c")
	w.Restart("b")
	leader, err = w.Commit()
	require.NoError(t, err)
	require.EqualValues(t, "a", leader)
}
