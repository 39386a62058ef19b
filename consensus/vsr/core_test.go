package vsr

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/primary"
	"github.com/coterie-go/coterie/consensus/internal/primarytest"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/transport/sim"
)

var factory primarytest.Factory = func(cfg primary.Config) (*primary.Replica, error) {
	core, err := NewCore(Config(cfg))
	if err != nil {
		return nil, err
	}
	return core.Core.(*primary.Replica), nil
}

func TestSwarm(t *testing.T)              { primarytest.RequireSwarm(t, factory) }
func TestFormatsAndBadInput(t *testing.T) { primarytest.RequireFormats(t, factory, doViewChange) }
func FuzzStep(f *testing.F)               { primarytest.Fuzz(f, factory, doViewChange) }

func TestSection42PrimariesTakeTurns(t *testing.T) {
	w := primarytest.NewWorld(swarmtest.Options{Nodes: 3, Seed: 1}, factory)
	for _, want := range []coterie.NodeID{"a", "b", "c", "a"} {
		leader, err := w.Commit()
		require.NoError(t, err)
		require.Equal(t, want, leader)
		w.CrashFor(leader, primarytest.Timeout)
	}
}

// A replica that forgets a view change helps the old primary to commit (Michael et al. 2017).
func TestViewIsDurable(t *testing.T) {
	p := primarytest.NewProbe(t, factory, nil)
	p.Tell("a", primary.Message{Kind: primary.Prepare, View: 1})
	p.Tell("b", primary.Message{Kind: startViewChange, View: 2})
	p = primarytest.NewProbe(t, factory, p.Journal)
	responses := p.Tell("a", primary.Message{Kind: primary.Prepare, View: 1, Entries: primarytest.Entries(1)})
	require.Empty(t, responses)
}

// See tigerbeetle/tigerbeetle#426.
func TestLogSurvivesARestartOfAllReplicas(t *testing.T) {
	w := primarytest.NewWorld(swarmtest.Options{Nodes: 3, Seed: 1}, factory)
	_, err := w.Commit()
	require.NoError(t, err)
	for _, id := range w.IDs {
		w.CrashFor(id, time.Millisecond)
	}
	_, err = w.Commit()
	require.NoError(t, err)
}

// Only a and b have an entry. Then b loses its disk. A view of b and c would lose the entry (UWSysLab/tapir#15).
func TestRecoveringReplicaTakesNoPartInAViewChange(t *testing.T) {
	w := primarytest.NewWorld(swarmtest.Options{Nodes: 3, Seed: 1}, factory)
	require.NoError(t, w.World.Run(primarytest.Timeout))
	w.Crash("c")
	_, err := w.Commit()
	require.NoError(t, err)
	w.Crash("a")
	w.Crash("b")
	w.Wipe("b")
	w.Restart("b")
	w.Restart("c")
	_, err = w.Commit()
	require.ErrorIs(t, err, sim.ErrLimit)
	w.Restart("a")
	_, err = w.Commit()
	require.NoError(t, err)
}

func TestProposalsAreBounded(t *testing.T) {
	p := primarytest.NewProbe(t, factory, nil)
	propose := func(size int) error {
		p.Events = []any{consensus.Rejected{}}
		p.Propose(time.Time{}, 1, make([]byte, size))
		p.Flush("")
		return p.Events[len(p.Events)-1].(consensus.Rejected).Err
	}
	for _, m := range []primary.Message{{Kind: doViewChange, View: 3}, {Kind: primary.PrepareOK, View: 3, Normal: 3}} {
		p.Tell("a", m)
		p.Tell("a", m)
		require.ErrorIs(t, propose(1), coterie.ErrNotLeader, "a repeated message is not a majority")
		p.Tell("b", m)
	}
	require.ErrorIs(t, propose(1<<20+1), coterie.ErrTooLarge)
	for range 16 {
		require.NoError(t, propose(1<<20))
	}
	require.ErrorIs(t, propose(1), coterie.ErrOverloaded)
}
