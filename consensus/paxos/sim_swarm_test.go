package paxos

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// TestSwarm mixes all faults, on the branches that Start runs. Each run checks these properties:
//   - Agreement, validity and integrity hold after each event, and the clients' history is linearizable.
//   - No healthy disk is marked as lost.
//   - After the faults the cluster commits, and every member catches up and votes.
func TestSwarm(t *testing.T) {
	var runs, losses, changes, foreign, stepDowns int
	simtest.Seeds(t, testsize.N(60, 10_000), func(t *testing.T, seed uint64) {
		s := newSwarm(seed, nil)
		require.NoError(t, s.run())
		runs++
		losses += s.losses
		stepDowns += s.stepDowns
		changes += len(s.history) - 1
		for _, n := range s.nodes {
			foreign += int(n.core.state.metrics.Foreign)
		}
	})
	t.Logf("%d runs had %d lost disks, %d step-downs and %d new configurations", runs, losses, stepDowns, changes)
	if testsize.FixedSample() {
		require.Greater(t, losses, runs)
		require.Greater(t, changes, runs)
		require.Greater(t, stepDowns, runs)
		require.Positive(t, foreign)
	}
}

// TestSwarmIsDeterministic: the same seed is the same run, byte for byte.
func TestSwarmIsDeterministic(t *testing.T) {
	swarmtest.RequireDeterministic(t, func(seed uint64, trace *sim.Trace) error { return newSwarm(seed, trace).run() })
}

// swarm is a cluster whose faults all follow from one seed. Every node runs throughout, whether or not it is a member.
type swarm struct {
	*simCluster
	initialMembers []coterie.NodeID
	machines       map[coterie.NodeID]*machine
	lateness       float64          // the share of messages that arrive many election timeouts late
	apart          []coterie.NodeID // these two nodes do not meet until one of them loses its disk

	history   configurations    // all chosen configurations
	proposals map[string]uint64 // for each requested configuration, the last slot in which it may be chosen
	losses    int
	stepDowns int
}

func newSwarm(seed uint64, trace *sim.Trace) *swarm {
	r := rand.New(rand.NewPCG(seed, 87))
	s := &swarm{machines: map[coterie.NodeID]*machine{}, proposals: map[string]uint64{}, lateness: pick(r, 0, 0.01, 0.1)}
	o := drawSwarmOptions(seed, r)
	o.Trace = trace
	// An empty node follows any cluster that lists its name. So a run with a second cluster has no joins and no wipes.
	foreigners := r.IntN(12) == 0
	first := 1 + r.IntN(o.Nodes)
	if foreigners {
		first = o.Nodes
	}
	for i := range first {
		s.initialMembers = append(s.initialMembers, coterie.NodeID(rune('a'+i)))
	}
	alpha := pick(r, 4, 8, 32)
	spread := pick(r, 0, 20*time.Millisecond)
	o.each = func(id coterie.NodeID, cfg *Config) {
		cfg.Alpha = alpha
		cfg.ElectionTimeout += time.Duration(id[0]-'a') * spread
		s.machine(id).configure(cfg)
	}
	o.wrap = func(c *Core) swarmtest.Fitter { return &tapped{Core: c, s: s} }
	s.simCluster = newSimCluster(o)
	s.cfg.Alpha = alpha
	s.history = slices.Clone(s.nodes["a"].core.state.confs)

	if foreigners {
		s.addForeigners()
		s.Every(300*time.Millisecond, s.misaddress)
	} else {
		s.Every(pick(r, 100*time.Millisecond, 500*time.Millisecond), s.loseDisk)
		s.Every(time.Second, s.copyDisk)
	}
	if r.IntN(5) > 0 {
		s.Every(pick(r, 100*time.Millisecond, 700*time.Millisecond), s.change)
	}
	if first < o.Nodes && r.IntN(2) == 0 {
		s.apart = []coterie.NodeID{pick(r, s.IDs[:first]...), pick(r, s.IDs[first:]...)}
	}
	if r.IntN(2) == 0 {
		s.Every(pick(r, 300*time.Millisecond, time.Second), s.StepDown)
		s.Every(300*time.Millisecond, s.disconnect)
	}
	return s
}

// StepDown lets a leader send its notices. Half of these leaders then restart, as in a deploy.
func (s *swarm) StepDown() {
	n := s.target()
	// A node that is down misses the call.
	_ = s.Do(n.id, func(now time.Time, _ coterie.Core) {
		stepped := n.core.StepDown(now)
		if stepped {
			s.stepDowns++
		}
	})
	if s.Rand.IntN(2) == 0 {
		s.After(s.upTo(1)/4, func() {
			if s.stormy() && s.Up(n.id) {
				s.CrashFor(n.id, s.upTo(2))
			}
		})
	}
}

// disconnect tells most nodes that the connection of a node has closed. That node may still run, and may be cut off with its lease.
func (s *swarm) disconnect() {
	lost := s.AnyID()
	if s.Rand.IntN(4) == 0 {
		s.split(lost)
	}
	for _, id := range s.IDs {
		if id != lost && s.Rand.IntN(4) > 0 {
			_ = s.Do(id, func(now time.Time, _ coterie.Core) { s.nodes[id].core.Disconnected(now, lost) })
		}
	}
}

// drawSwarmOptions chooses the faults that need no operator. Some runs are calm, so that many changes and wipes complete.
func drawSwarmOptions(seed uint64, r *rand.Rand) simOptions {
	o := drawOptions(seed, pick(r, 3, 3, 3, 4, 4, 5, 5, 5, 7))
	calm := func(o *simOptions) { o.NoFaults = true }
	pick(r, calm, calm, calm, anyWeather, anyWeather, anyWeather, duels, leases, asking, slowDisks)(&o)
	o.DrawLimit()
	o.changes = false
	o.Rate = min(o.Rate, 40)
	o.ReadRate = min(o.ReadRate, 20)
	o.ExtraFaults = []sim.FaultKind{sim.FaultFull, sim.FaultFar}
	return o
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func (s *swarm) run() error {
	if err := s.simCluster.run(); err != nil {
		return err
	}
	allVote := func() bool {
		return !slices.ContainsFunc(s.furthest().state.memberIDs(), func(id coterie.NodeID) bool {
			return s.machines[id].unaware || s.nodes[id].core.admission.abstains()
		})
	}
	// A handshake is repeated after at most 64 election timeouts.
	if err := s.RunUntil(allVote, 200*s.cfg.ElectionTimeout); err != nil {
		return fmt.Errorf("waiting for all members to vote: %w: %s", err, s.describe())
	}
	return nil
}

func (s *swarm) stormy() bool { return s.Elapsed() < s.o.Length }

// upTo returns a random duration of at most so many election timeouts.
func (s *swarm) upTo(timeouts int64) time.Duration {
	return time.Duration(s.Rand.Int64N(timeouts * int64(s.cfg.ElectionTimeout)))
}

// split cuts some nodes off from the others for a while.
func (s *swarm) split(ids ...coterie.NodeID) {
	if s.stormy() {
		s.Partition(ids)
		s.After(s.upTo(6), s.Heal)
	}
}

// misaddress lets a node reach the second cluster under the name of a member, once the initial voters of each have met.
func (s *swarm) misaddress() {
	for _, id := range s.Nodes() {
		if f := s.savedDirectory(id); f.unsure || f.Starts == 0 {
			return
		}
	}
	fault := sim.Fault{Kind: sim.FaultForeign, Duration: s.upTo(5), Nodes: []coterie.NodeID{s.AnyID()}}
	fault.To = []coterie.NodeID{swarmtest.ForeignPrefix + s.AnyID()}
	if err := s.Apply(sim.Schedule{fault}); err != nil {
		s.Broken("%v", err)
	}
}

// tapped lets the swarm see the messages and the batches of a Core.
type tapped struct {
	*Core
	s *swarm
}

// Step delays some messages, or repeats them much later. They may outlive the disks of both nodes.
func (c *tapped) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	s, to := c.s, c.state.cfg.ID
	switch {
	case from == to:
	case s.deceives(from, to, payload):
		return nil
	case !s.stormy():
	case slices.Contains(s.apart, from) && slices.Contains(s.apart, to):
		return nil
	case s.Rand.Float64() < s.lateness:
		s.After(s.upTo(20), func() { s.deliver(from, to, payload) })
		if s.Rand.IntN(2) == 0 {
			return nil
		}
	}
	return c.Core.Step(now, from, payload)
}

func (s *swarm) deliver(from, to coterie.NodeID, payload []byte) {
	// A node that is down misses the message.
	_ = s.Do(to, func(now time.Time, core coterie.Core) {
		if err := core.Step(now, from, payload); err != nil {
			s.Broken("%s rejects a late message of %s: %v", to, from, err)
		}
	})
}

// Ready aims partitions at the steps of a membership change, and crashes at the writes of a node that does not vote yet.
func (c *tapped) Ready() coterie.Ready {
	s, id := c.s, c.state.cfg.ID
	ready := c.Core.Ready()
	s.noteConfigurations(c.Core)
	s.checkDisk(c.Core)
	for _, event := range ready.Events {
		if isStepOfChange(event) && s.Rand.IntN(25) == 0 {
			s.After(s.upTo(1)/30, func() { s.split(slices.Compact([]coterie.NodeID{id, s.AnyID()})...) })
		}
	}
	if s.stormy() && c.admission.abstains() && len(ready.Save) > 1 && s.Rand.IntN(15) == 0 {
		s.After(50*time.Microsecond, func() { s.CrashFor(id, s.upTo(1)) })
	}
	return ready
}

func isStepOfChange(event any) bool {
	switch e := event.(type) {
	case Nominated:
		return true
	case ConfigChanged:
		return e.From > 0
	case Done:
		return e.Err == nil
	}
	return false
}
