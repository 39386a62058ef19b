package paxos

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/transport/sim"
)

// TestWritesSurviveALostDisk: b loses its disk, or gets an older copy, while c is away. c returns without the writes, and a goes
// down. b and c are a majority, and must not begin without them.
func TestWritesSurviveALostDisk(t *testing.T) {
	for name, older := range map[string]bool{"wiped": false, "older copy": true} {
		t.Run(name, func(t *testing.T) {
			s := still(t, nil)
			s.pass(t, 2*time.Second)
			var disk sim.DiskCopy
			if older {
				s.Crash("b")
				disk = s.CopyDisk("b")
				s.Restart("b")
			}
			s.Crash("c")
			s.pass(t, 2*time.Second)
			before := s.Acked
			s.Crash("b")
			require.True(t, s.RestoreDisk("b", disk))
			s.Restart("b")
			s.pass(t, time.Second)
			require.True(t, s.nodes["b"].core.admission.folder.unsure)
			require.Equal(t, before, s.Acked, "a alone is no majority, and b does not count")
			s.Crash("a")
			s.Restart("c")
			s.pass(t, 30*time.Second)
			require.Empty(t, s.leading())
			s.Restart("a")
			s.pass(t, 2*time.Second)
			require.Greater(t, s.Acked, before)
			require.NoError(t, s.RunUntil(s.caughtUp, time.Second), s.describe())

			// b counts again after it was removed and added.
			reconfigure := func(ids ...coterie.NodeID) {
				var members []Member
				for _, id := range ids {
					members = append(members, Member{ID: id})
				}
				_ = s.Do(s.leading()[0], func(now time.Time, core coterie.Core) { core.(*Core).Reconfigure(now, 1, members) })
				s.pass(t, 2*time.Second)
			}
			reconfigure("a", "c")
			require.True(t, s.nodes["b"].core.admission.folder.unsure)
			reconfigure("a", "b", "c")
			require.False(t, s.nodes["b"].core.admission.folder.unsure, s.describe())
			s.Crash("a")
			acked := s.Acked
			s.pass(t, 3*time.Second)
			require.Greater(t, s.Acked, acked, "b and c are a majority")
			require.NoError(t, s.Registers.Linearizable())
		})
	}
}

// TestFirstVotersAgree: a was started with itself as the only voter, by mistake. The others name all three. They must not begin a
// second cluster beside that of a, also if a is down when they start. Reconfigure brings them its log, and adds them.
func TestFirstVotersAgree(t *testing.T) {
	s := still(t, func(id coterie.NodeID, cfg *Config) {
		if id == "a" {
			cfg.Voters = map[coterie.NodeID]string{"a": ""}
		}
	})
	s.Crash("b")
	s.Crash("c")
	s.pass(t, time.Second)
	require.Equal(t, []coterie.NodeID{"a"}, s.leading())
	s.Crash("a")
	s.Restart("b")
	s.Restart("c")
	s.pass(t, 5*time.Second)
	require.Empty(t, s.leading())
	s.Restart("a")
	s.pass(t, 12*time.Second)
	require.Equal(t, []coterie.NodeID{"a"}, s.leading())
	members := []Member{{ID: "a"}, {ID: "b"}, {ID: "c"}}
	_ = s.Do("a", func(now time.Time, core coterie.Core) { core.(*Core).Reconfigure(now, 1, members) })
	s.pass(t, 3*time.Second)
	s.Crash("a")
	acked := s.Acked
	s.pass(t, 3*time.Second)
	require.Greater(t, s.Acked, acked, s.describe())
}

// TestNewClusterBeginsWithoutAnAbsentNode, but only after it has waited for the node.
func TestNewClusterBeginsWithoutAnAbsentNode(t *testing.T) {
	s := still(t, nil)
	s.Crash("c")
	timeout := s.cfg.ElectionTimeout
	s.pass(t, (bootstrapTimeouts-5)*timeout)
	require.Empty(t, s.leading())
	s.pass(t, 10*timeout)
	require.Len(t, s.leading(), 1)
	s.Restart("c")
	s.pass(t, 10*timeout)
	require.False(t, s.nodes["c"].core.admission.folder.unsure, s.describe())
	require.True(t, s.caughtUp())
}

// A node that waits says for which others.
func TestUnsureNodeTellsForWhomItWaits(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.journal, n.group, n.silent = nil, 0, "c"
	n.friends = map[coterie.NodeID]*greeting.Peers{}
	n.boot()
	require.True(t, n.admission.folder.unsure)
	n.after(3 * time.Second)
	require.Contains(t, n.events, Unsure{Members: []coterie.NodeID{"b", "c"}})
	require.Nil(t, n.state.candidacy)
}
