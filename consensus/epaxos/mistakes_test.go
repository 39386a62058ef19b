package epaxos

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/transport/sim"
)

// The backup is from the newest incarnation, so handshakes do not reveal it. The node would use an instance twice.
func TestNodeFromABackupStops(t *testing.T) {
	for _, proposes := range []bool{false, true} {
		w := newWAN(t, 3, Config{})
		require.NoError(t, w.Apply(sim.Schedule{
			{Kind: sim.FaultRewind, Nodes: []coterie.NodeID{"a"}, At: 2 * time.Second, Duration: time.Second, Age: time.Minute},
		}))
		old := w.nodes["a"]
		w.stream(t, 1, map[coterie.NodeID]string{"a": "x"})
		require.NoError(t, w.RunUntil(func() bool { return w.nodes["a"] != old }, time.Minute))
		if proposes {
			w.nodes["a"].call(Command{Data: []byte("y")}, func([]byte, error) { t.Error("only this node has applied the command") })
		}
		require.ErrorContains(t, w.World.Run(5*time.Second), ErrDiskLost.Error())
	}
}

func TestSecondBatchOfAnInstanceGetsNoVote(t *testing.T) {
	s := newScript(t, 3)
	backup := len(s.journals[p1])
	s.propose(p1, "x")
	s.deliver(p1, kindPreAccept, p2)
	clear(s.newest)
	s.journals[p1] = s.journals[p1][:backup]
	s.restart(p1)
	s.propose(p1, "y")
	s.exchange(p1, kindPreAccept, p2)
	require.Nil(t, s.cores[p1].findCommitted(firstOfP1))
	s.deliver(p2, kindReject, p1)
	require.True(t, s.cores[p1].roster.Lost)
}

func TestRepeatsDoNotFillASlowLink(t *testing.T) {
	link := sim.FarLink()
	w := newWorld(swarmtest.Options{Nodes: 3, Seed: 1, Link: &link}, Config{})
	require.NoError(t, w.World.Run(time.Second))
	for range 3 {
		require.Less(t, w.stream(t, 1, map[coterie.NodeID]string{"a": strings.Repeat("x", 1e6)}), 1500*time.Millisecond)
	}
}

// Two clusters use the same names. For a while, a of one cluster and b of the other reach each other.
func TestClustersDoNotMix(t *testing.T) {
	for _, restart := range []bool{false, true} {
		w := newWAN(t, 2, Config{})
		for _, name := range w.IDs {
			require.NoError(t, w.Add("other/"+name, sim.Node{Name: name, New: func(uint64) (coterie.Core, sim.App) {
				core, _ := NewCore(Config{ID: name, Peers: peersOf(2), StateMachine: newRegisters(), Seed: 99})
				return core, sim.EventFunc(func(time.Time, any) {})
			}}))
		}
		require.NoError(t, w.World.Run(time.Second))
		w.Route("a", "b", "other/b")
		w.Route("other/b", "a", "a")
		if restart {
			w.CrashFor("a", time.Millisecond)
		}
		w.Do("other/b", func(now time.Time, core coterie.Core) { core.(*Core).Propose(now, 1, []byte("foreign")) })
		require.NoError(t, w.World.Run(3*time.Second))
		require.Empty(t, w.nodes["a"].machine.Values)

		w.Route("a", "b", "b")
		w.Route("other/b", "a", "other/a")
		require.Less(t, w.stream(t, 1, map[coterie.NodeID]string{"a": "x"}), 3*time.Second, "the right address needs no restart")
	}
}
