package protocols

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestSecondStartWithTheSameMachineAppliesEachCommandOnce(t *testing.T) {
	onEach(t, everyProtocol, "abcd", func(g *group) {
		machines := map[coterie.NodeID]*tally{}
		for _, id := range g.InitialMembers {
			machines[id] = &tally{state: tallyState{Count: 10}} // its program has filled it
		}
		for count := 11; count <= 13; count++ {
			for _, id := range g.InitialMembers {
				g.start(id, machines[id])
			}
			time.Sleep(10 * time.Second)
			writer := coterie.NodeID("a")
			if r, ok := g.members["a"].node.(coterie.Replica); ok && r.Status().Leader != "" {
				writer = r.Status().Leader
			}
			g.propose(writer, "x")
			time.Sleep(2 * time.Second)
			for id, m := range g.members {
				require.NoError(g, m.Close())
				require.Equal(g, count, machines[id].state.Count, "the state stays after Close")
			}
		}
	})
}

// merging is a tally whose Restore keeps the state.
type merging struct{ *tally }

func (merging) Restore(io.Reader) error { return nil }

// unwrapping is a wrapper that a program makes for each start.
type unwrapping struct{ coterie.StateMachine }

func (u *unwrapping) Unwrap() coterie.StateMachine { return u.StateMachine }

func TestMachineThatCannotBeResetIsRejected(t *testing.T) {
	for cause, machine := range map[string]func() coterie.StateMachine{
		"Restore keeps the previous state": func() coterie.StateMachine { return merging{new(tally)} },
		"initial state has over":           func() coterie.StateMachine { return &tally{state: tallyState{Padding: strings.Repeat("x", 1<<20)}} },
	} {
		onEach(t, "raft", "a", func(g *group) {
			used := machine()
			g.write(g.start("a", used), 1)
			g.crash("a")
			require.ErrorContains(g, g.tryStart("a", used), cause)
			require.ErrorContains(g, g.tryStart("a", &unwrapping{used}), "give each start a new state machine")
			require.Equal(g, "1", g.read(g.start("a", machine())))
		})
	}
}

func TestNewMachineKeepsTheStateThatItsProgramHasGivenIt(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		g.write(g.start("a", new(tally)), 1)
		g.crash("a")
		require.Equal(g, "6", g.read(g.start("a", &tally{state: tallyState{Count: 5}})))
	})
}

func TestMachineWithoutSnapshotsRunsAndWarnsAtItsSecondStart(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		machine := &tally{called: func(method string) {
			if method == "Snapshot" {
				panic("not implemented")
			}
		}}
		a := g.start("a", machine)
		g.write(a, 1)
		g.crash("a")
		require.NotContains(g, a.log.String(), "takes no snapshot")
		require.Contains(g, g.start("a", machine).log.String(), "takes no snapshot")
	})
}

func TestFailedStartLeavesTheMachineUsable(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		machine := &tally{version: "1"}
		g.write(g.start("a", machine), 1)
		g.crash("a")
		machine.version = "2"
		require.Error(g, g.tryStart("a", machine))
		machine.version = "1"
		require.Equal(g, "1", g.read(g.start("a", machine)))
	})
}
