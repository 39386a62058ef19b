package threephase

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txntest"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/twophase"
)

var nodes = []coterie.NodeID{"a", "b", "c", "d"}

// outcomes maps each node that has decided to whether it committed.
type outcomes map[coterie.NodeID]bool

func newWorld(t *testing.T, node func(w *sim.World, id coterie.NodeID) (coterie.Core, sim.EventFunc)) *sim.World {
	t.Helper()
	w, err := sim.New(sim.Config{Seed: 1, Link: sim.Link{Latency: sim.Fixed(10 * time.Millisecond)}, Disk: sim.Disk{Sync: sim.Fixed(0)}})
	require.NoError(t, err)
	for _, id := range nodes {
		require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) { return node(w, id) }}))
	}
	return w
}

func threePhase(t *testing.T, points *txntest.Points, rejecter coterie.NodeID, got outcomes) *sim.World {
	return newWorld(t, func(_ *sim.World, id coterie.NodeID) (coterie.Core, sim.EventFunc) {
		core, _ := NewCore(Config{ID: id, Nodes: nodes, Vote: map[bool]txn.Vote{true: txn.Yes}[id != rejecter]})
		return points.Wrap(id, core), func(_ time.Time, event any) {
			if points.Event(event); event == Committed || event == Aborted {
				got[id] = event == Committed
			}
		}
	})
}

func TestSurvivorsDecideAlikeAfterEveryTwoCrashes(t *testing.T) {
	tried := 0
	try := func(rejecter coterie.NodeID, first, gap int) (crashes int) {
		tried++
		points := &txntest.Points{At: first}
		w := threePhase(t, points, rejecter, outcomes{})
		points.Crash = func(id coterie.NodeID) {
			w.Crash(id)
			if crashes++; crashes == 1 {
				points.At = points.Passed + gap
			}
		}
		seen := map[State]bool{}
		for range 2 { // first the survivors, then all nodes
			require.NoError(t, w.Run(5*time.Second))
			for _, id := range nodes {
				if w.Up(id) {
					seen[w.Core(id).(*Core).State()] = true
				}
			}
			points.At = 0
			w.HealAll()
		}
		require.False(t, seen[Waiting] || seen[PreCommitted] || seen[Committed] && (seen[Aborted] || rejecter != ""), "%d %d", first, gap)
		return crashes
	}
	for _, rejecter := range []coterie.NodeID{"", "c"} {
		for first := 1; try(rejecter, first, 0) == 1; first++ {
			for gap := 1; !testsize.Reduced() && try(rejecter, first, gap) == 2; {
				gap++
			}
		}
	}
	t.Logf("%d points and pairs of points tried", tried)
	require.Greater(t, tried, 50)
}

// split lets all votes reach the coordinator a, and its next message only b. Then a crashes, and b is cut off.
func split(t *testing.T, w *sim.World, heard func() bool) {
	t.Helper()
	require.NoError(t, w.Run(15*time.Millisecond))
	w.Cut("a", "c")
	w.Cut("a", "d")
	require.NoError(t, w.RunUntil(heard, time.Second))
	w.Crash("a")
	w.Partition([]coterie.NodeID{"b"})
	require.NoError(t, w.Run(time.Minute))
}

func TestPartitionSplitsDecision(t *testing.T) {
	t.Run("threephase splits", func(t *testing.T) {
		got := outcomes{}
		w := threePhase(t, &txntest.Points{}, "", got)
		split(t, w, func() bool { return w.Core("b").(*Core).State() == PreCommitted })
		require.Equal(t, outcomes{"b": true, "c": false, "d": false}, got)
	})
	t.Run("twophase waits", func(t *testing.T) {
		got := outcomes{}
		w := newWorld(t, func(w *sim.World, id coterie.NodeID) (coterie.Core, sim.EventFunc) {
			core, _ := twophase.NewCore(twophase.Config{ID: id})
			return core, func(_ time.Time, event any) {
				switch e := event.(type) {
				case twophase.PrepareAsked:
					w.Do(id, func(now time.Time, _ coterie.Core) { core.Voted(now, e.ID, txn.Yes, "") })
				case twophase.CommitAsked:
					got[id] = true
				}
			}
		})
		require.NoError(t, w.Run(time.Second))
		w.Do("a", func(now time.Time, core coterie.Core) {
			id, _ := core.(*twophase.Core).Begin(now, nodes[1:])
			core.(*twophase.Core).Prepare(now, id)
		})
		split(t, w, func() bool { return got["b"] })
		for _, id := range nodes[2:] {
			require.Equal(t, 1, w.Core(id).(*twophase.Core).Status().InDoubt)
		}
	})
	t.Run("paxoscommit decides alike", func(t *testing.T) {
		got := outcomes{}
		w := newWorld(t, func(w *sim.World, id coterie.NodeID) (coterie.Core, sim.EventFunc) {
			core, _ := paxoscommit.NewCore(paxoscommit.Config{ID: id, Acceptors: []coterie.NodeID{"a", "c", "d"}})
			return core, func(_ time.Time, event any) {
				switch e := event.(type) {
				case paxoscommit.PrepareAsked:
					w.Do(id, func(now time.Time, _ coterie.Core) { core.Voted(now, e.ID, txn.Yes, clock.Timestamp{}, "") })
				case paxoscommit.SettleAsked:
					got[id] = e.Commit
				}
			}
		})
		w.Do("a", func(now time.Time, core coterie.Core) { core.(*paxoscommit.Core).Commit(now, nodes[1:]) })
		split(t, w, func() bool { return got["b"] })
		require.Equal(t, outcomes{"b": true, "c": true, "d": true}, got)
	})
}

func TestGoldenFormats(t *testing.T) {
	c := &Core{state: PreCommitted}
	txntest.Golden(t, "format1.hex", c.encode(kindRequest), c.encode(kindMove), c.encode(kindReport), c.encode(kindInquire))
	require.ErrorAs(t, c.Replay([]byte{format + 1}), new(*coterie.FormatError))
	for _, bad := range [][]byte{nil, {format}, {format, 4, 0}, {format, 0, 5}, {format, 0, 0, 0}} {
		require.ErrorIs(t, c.Step(time.Time{}, "a", bad), wire.ErrMalformed)
	}
}

// A node that has voted waits for no dead node. A node without a request stays Initial only if all survivors do.
func TestNoVoterWaitsForADeadNode(t *testing.T) {
	for _, victim := range nodes {
		for steps, more := 0, true; more; steps++ {
			w := threePhase(t, &txntest.Points{}, "", outcomes{})
			for range steps {
				var err error
				more, err = w.Step()
				require.NoError(t, err)
			}
			w.Crash(victim)
			require.NoError(t, w.Run(time.Minute))
			var states []State
			for _, id := range nodes {
				if id != victim {
					states = append(states, w.Core(id).(*Core).State())
				}
			}
			require.Len(t, slices.Compact(states), 1, "%s dies after %d steps", victim, steps)
			require.True(t, states[0] >= Committed || states[0] == Initial && victim == nodes[0], "%s dies after %d steps", victim, steps)
		}
	}
}
