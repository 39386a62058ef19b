package paxos

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

func renewalOfE() consensus.Entry {
	e := changeTo("a", "b", "c", "d", "e")
	e.Command = append(e.Command, "\x01enew disk"...)
	return e
}

// The new disk may acknowledge writes of which this node hears nothing. With the former disk it could then choose other values.
func TestAcceptorOfARenewalRefusesTheFormerDisk(t *testing.T) {
	n := newLone(t, "a", "b", "c", "d", "e")
	require.Equal(t, greeting.Open, n.admission.peers.Verdict("e"))
	n.receive("b", message{kind: kindAccept, ballot: leaderB, first: 1, count: 1, body: appendOwn(nil, new(renewalOfE()))})
	require.Equal(t, greeting.Stale, n.admission.peers.Verdict("e"))
	n.crash()
	require.Equal(t, greeting.Stale, n.admission.peers.Verdict("e"))
}

// The former disk of e has promised the ballot of a. Its new disk may since have chosen values with b and c in a lower ballot. If
// the promise counted, a would lead with d and miss these values.
func TestPromiseOfALostDiskDoesNotOutliveItsRenewal(t *testing.T) {
	for _, delayed := range []bool{false, true} {
		n := newLone(t, "a", "b", "c", "d", "e")
		n.highestRound = leaderB.Round
		promise := promiseOf(n.candidate("d", "e"), 1, Ballot{}, "")
		if !delayed {
			n.receive("e", promise)
		}
		n.teach(renewalOfE())
		n.receive("e", promise)
		n.receive("d", promise)
		require.False(t, n.Metrics().Leads)
	}
}

func TestLostDiskCountsOnlyAfterItHasCaughtUp(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", heartbeatOf(leaderB, 0))
	n.admission.folder.unsure = true
	whole := message{kind: kindDiskRestored, ballot: leaderB, chosen: 1, incarnation: n.admission.folder.Incarnations[0]}
	n.receive("b", whole)
	require.True(t, n.Metrics().Unsure)
	n.receive("b", chosenOf(leaderB, 1, "x"))
	late := whole
	late.incarnation++
	n.receive("b", late)
	require.True(t, n.Metrics().Unsure, "the proof of an earlier loss")
	n.receive("b", whole)
	require.False(t, n.Metrics().Unsure)
}

// Leaders duel on links that delay messages. Whenever all disks count, the next one is wiped.
func TestSwarmOfRenewals(t *testing.T) {
	runs, wipes := 0, 0
	simtest.Seeds(t, testsize.N(6, 1000), func(t *testing.T, seed uint64) {
		o := drawOptions(seed, 3+2*int(seed%2))
		duels(&o)
		o.driven, o.Length, o.Rate, o.ReadRate = true, 15*time.Second, 15, 15
		o.config = func(c *Config) { c.Alpha = 8 }
		s := newSimCluster(o)
		s.Every(50*time.Millisecond, func() {
			victim := s.AnyID()
			for id, n := range s.nodes {
				known := id == victim || n.core.booted() && n.core.admission.peers.Known(victim).Disk == s.nodes[victim].core.admission.folder.Disk
				if !s.Up(id) || n.core.admission.folder.unsure || n.core.admission.folder.Group == 0 || !known {
					return
				}
			}
			wipes++
			s.Crash(victim)
			s.Wipe(victim)
			s.Restart(victim)
		})
		require.NoError(t, s.run())
		runs++
	})
	if runs > 5 {
		require.Greater(t, wipes, runs, "no disk was renewed")
	}
}
