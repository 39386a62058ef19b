package raft

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
)

// swarmTimeout is the election timeout of a simulated cluster.
const swarmTimeout = 150 * time.Millisecond

// blow is the last fault of a run. It lasts.
type blow struct {
	kill   bool    // the leader crashes
	closed bool    // and its connections close
	cuts   float64 // probability that one direction of a link is cut; a majority keeps its links

	delay, sync time.Duration // of a message, and of a disk
}

// drawSlow draws a round trip of up to 0.4 election timeouts, syncs of up to 0.2, and a blow.
func (o *simOptions) drawSlow() {
	r := rand.New(rand.NewPCG(o.Seed, 4321))
	share := func(most float64) time.Duration {
		return time.Duration(most * min(1, 1.2*r.Float64()) * float64(swarmTimeout))
	}
	oneWay, sync := share(0.2), share(0.2)
	o.Link, o.Disk = &sim.Link{Latency: sim.Fixed(oneWay + time.Microsecond)}, &sim.Disk{Sync: sim.Fixed(sync)}
	o.blow = &blow{kill: r.IntN(4) > 0, closed: r.IntN(3) > 0, delay: oneWay + 2*time.Microsecond, sync: sync, cuts: float64(r.IntN(2)) * r.Float64()}
}

// commitsWithin writes until a new write is acknowledged.
func (s *simCluster) commitsWithin(limit time.Duration) error {
	before, done := s.nextOp, false
	defer func() { done = true }()
	var again func()
	again = func() {
		if !done {
			s.write()
			s.After(swarmTimeout/20, again)
		}
	}
	s.After(0, again)
	if err := s.RunUntil(func() bool { return s.lastAcked > before }, limit); err != nil {
		return fmt.Errorf("no commit within %v, after %+v on %v and %v: %w: %s", limit, *s.o.blow, s.o.Link, s.o.Disk, err, s.describe())
	}
	return nil
}

// strike deals the blow to a cluster that has recovered, and bounds the time to the next commit. It reports whether the
// members could bear the blow.
func (s *simCluster) strike() (struck bool, err error) {
	b := s.o.blow
	if err := s.World.Run(15 * swarmTimeout); err != nil { // membership changes and handovers end
		return false, err
	}
	if err := s.commitsWithin(10 * swarmTimeout); err != nil {
		return false, err
	}
	i := slices.IndexFunc(s.order, func(n *simNode) bool { return n.core.state.role == Leader })
	if i < 0 {
		return false, nil // it is handing over
	}
	leader := s.order[i]
	voters := leader.core.state.conf.Voters()
	majority := len(voters)/2 + 1
	voters = slices.DeleteFunc(voters, func(id coterie.NodeID) bool { return b.kill && id == leader.id || !s.nodes[id].core.state.mayLead })
	if len(voters) < majority || s.o.witness { // a witness can hold the only remaining trace of an entry
		return false, nil
	}
	s.Rand.Shuffle(len(voters), func(i, j int) { voters[i], voters[j] = voters[j], voters[i] })
	for _, from := range s.IDs {
		for _, to := range s.IDs {
			spared := slices.Contains(voters[:majority], from) && slices.Contains(voters[:majority], to)
			if from != to && !spared && s.Rand.Float64() < b.cuts {
				s.Cut(from, to)
			}
		}
	}
	limit := 20 * swarmTimeout // votes can split several times
	if b.kill {
		s.Crash(leader.id)
	}
	if b.kill && b.closed {
		s.closeConnections(leader.id)
		if b.cuts == 0 {
			// One election without a split vote: the news of the crash, two rounds of votes, the first entry and the write. Under
			// load each sync may wait for another.
			limit = swarmTimeout/2 + 9*b.delay + 9*b.sync
			if !s.nodes[voters[0]].core.server.timer.leaseless {
				limit += swarmTimeout // the lease must end first
			}
		}
	}
	return true, s.commitsWithin(limit)
}

// closeConnections tells all nodes of the end of a process, behind its last messages.
//
// A closed connection delivers nothing more. A heartbeat that an earlier fault has delayed for seconds would otherwise renew
// a voter's promise to the dead leader, and the election would need a second round.
func (s *simCluster) closeConnections(dead coterie.NodeID) {
	for _, n := range s.order {
		s.After(s.o.blow.delay, func() {
			s.Cut(dead, n.id)
			n.do(func(now time.Time, c *Core) { c.Disconnected(now, dead) })
		})
	}
}

// TestKilledLeaderIsReplacedInTime runs with the default timeout of one second.
func TestKilledLeaderIsReplacedInTime(t *testing.T) {
	testsize.OneGoroutine(t)
	const ms = time.Millisecond
	for _, test := range []struct{ roundTrip, sync, limit time.Duration }{
		{ms, ms, 220 * ms}, {240 * ms, ms, 1400 * ms}, {ms, 200 * ms, 1500 * ms}, {400 * ms, 200 * ms, 3000 * ms},
	} {
		for seed := range uint64(20) {
			ids := []coterie.NodeID{"a", "b", "c", "d", "e"}[:3+2*(seed%2)]
			world := sim.Config{Seed: seed + 1, Link: sim.Link{Latency: sim.Fixed(test.roundTrip / 2)}, Disk: sim.Disk{Sync: sim.Fixed(test.sync)}}
			w := newInlineCluster(t, world, consensus.Config{StateMachine: sizedMachine{}}, func(c *Config) { c.Seed += seed << 20 }, ids...)
			w.elected()
			w.run(10 * time.Second)
			dead := w.elected()
			w.Crash(dead)
			w.After(test.roundTrip/2+time.Microsecond, func() {
				for _, id := range ids {
					_ = w.Do(id, func(now time.Time, c coterie.Core) { swarmtest.Unwrap[*Core](c).Disconnected(now, dead) })
				}
			})
			w.write(1, 1, 0)
			require.NoError(t, w.RunUntil(func() bool { return w.written > 0 }, test.limit), "%+v", test)
		}
	}
}

func TestElectionsLastLongEnoughForSlowLinks(t *testing.T) {
	for seed := range uint64(20) {
		o := drawOptions(seed+1, 3)
		o.drawSlow()
		o.Length = time.Second
		s := newSimCluster(o)
		require.NoError(t, s.run())
		_, err := s.strike()
		require.NoError(t, err, "seed %d", seed+1)
	}
}
