package raft

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// drawOptions draws one run: which faults, how fast the links and disks, how much work.
func drawOptions(seed uint64, nodes int) simOptions {
	r := rand.New(rand.NewPCG(seed, 1234))
	o := simOptions{
		Options: swarmtest.Options{
			Nodes: nodes, Seed: seed, Length: 8 * time.Second, Rate: 10 + 60*r.Float64(), ReadRate: 30 * r.Float64(), Drift: 200,
		},
		changes: r.IntN(2) == 0, witness: nodes > 2 && r.IntN(8) == 0, unlike: r.IntN(3) == 0,
	}
	if testsize.Soak() {
		o.Length = 30 * time.Second
	}
	o.DrawWeather(r)
	lease, quiet, bounded := r.IntN(2) == 0, r.IntN(4) == 0, r.IntN(2) == 0
	o.config = func(c *Config) {
		c.LeaseReads = lease
		if quiet {
			c.QuiesceAfter = c.ElectionTimeout
		}
		if bounded { // about 20 entries, and 10 times as many in the journal
			c.demands, c.MaxLogBytes = true, 1400
		}
	}
	return o
}

// TestSwarm runs many clusters through many climates of faults, and none may break an invariant of figure 3, lose or
// repeat what a client was told, or stay down once the faults are over. Two runs of three have slow links and disks.
// They end with a fault that lasts, after which the time to the next commit has a bound: see strike.
func TestSwarm(t *testing.T) {
	testsize.OneGoroutine(t)
	var seen Counters
	runs, named, blows := 0, 0, 0
	for _, nodes := range []int{3, 5, 7} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			simtest.Seeds(t, testsize.N(30, 1000), func(t *testing.T, seed uint64) {
				o := drawOptions(seed, nodes)
				o.DrawLimit()
				o.driven = seed%5 > 1
				o.old = seed%4 == 0
				if seed%3 != 0 {
					o.drawSlow()
				}
				s := newSimCluster(o)
				if err := s.run(); err != nil {
					t.Fatal(err)
				}
				if o.blow != nil && o.MaxPayload == 0 { // without fragments, a new leader needs round trips to learn the limit
					if struck, err := s.strike(); err != nil {
						t.Fatal(err)
					} else if struck {
						blows++
					}
				}
				runs++
				if o.old && s.inv.members().Identity != 0 {
					named++
				}
				for _, n := range s.order {
					m := n.core.metrics
					seen.Elections += m.Elections
					seen.Truncated += m.Truncated
					seen.Installs += m.Installs
					seen.Transfers += m.Transfers
					seen.ConfigChanges += m.ConfigChanges
					seen.Promotions += m.Promotions
					seen.LeaseReads += m.LeaseReads
					seen.ReadsForwarded += m.ReadsForwarded
					seen.Resigned += m.Resigned
				}
			})
		})
	}
	if runs < 90 {
		return // one seed or one size alone, or the race detector's few
	}
	if blows < runs/4 {
		t.Errorf("only %d of %d runs ended with a lasting fault", blows, runs)
	}
	if named == 0 {
		t.Error("no old cluster got an identity")
	}
	for name, n := range map[string]uint64{
		"elections": seen.Elections, "truncated entries": seen.Truncated, "installed snapshots": seen.Installs,
		"transfers": seen.Transfers, "changes of members": seen.ConfigChanges, "promotions": seen.Promotions,
		"lease reads": seen.LeaseReads, "follower reads": seen.ReadsForwarded, "leaders without a quorum": seen.Resigned,
	} {
		if n == 0 {
			t.Errorf("the weather was too fine: no %s", name)
		}
	}
}

// TestSwarmIsDeterministic: the same seed is the same run, byte for byte.
func TestSwarmIsDeterministic(t *testing.T) {
	swarmtest.RequireDeterministic(t, func(seed uint64, trace *sim.Trace) error {
		o := drawOptions(seed, 3)
		o.Trace, o.Length = trace, 3*time.Second
		return newSimCluster(o).run()
	})
}

// TestSwarmAtCriticalSeeds repeats runs in which safety depends on one rule. Each run fails with the bug of its name in
// testdata/planted. A change of the protocol's timing can make a seed harmless: then search for another seed.
func TestSwarmAtCriticalSeeds(t *testing.T) {
	testsize.OneGoroutine(t)
	for _, test := range []struct {
		name    string
		climate func(*simOptions)
		seed    uint64
	}{
		{"vote-not-saved", splitVotes, 76},
		{"commit-old-term", churn, 252},
		{"count-unsaved", slowDisks, 44},
		{"no-election-restriction", anyWeather, 14},
		{"keep-conflict", anyWeather, 32},
		{"install-old-snapshot", anyWeather, 449},
		{"endless-lease", leasedHandovers, 1},
		{"lease-outlives-transfer", leasedHandovers, 4},
		{"read-by-old-round", handovers, 179},
		{"read-before-commit", anyWeather, 244},
	} {
		t.Run(test.name, func(t *testing.T) {
			o := drawOptions(test.seed, 3+2*int(test.seed%2))
			o.Length = 8 * time.Second
			test.climate(&o)
			if err := newSimCluster(o).run(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestSwarmInHarshClimates runs the climates that aim at single rules, over many seeds in the long form.
func TestSwarmInHarshClimates(t *testing.T) {
	for name, climate := range map[string]func(*simOptions){
		"split-votes": splitVotes, "churn": churn, "slow-disks": slowDisks, "handovers": handovers, "leases": leasedHandovers,
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Seeds(t, testsize.N(2, 1000), func(t *testing.T, seed uint64) {
				o := drawOptions(seed, 3+2*int(seed%2))
				o.Length = 8 * time.Second
				climate(&o)
				if err := newSimCluster(o).run(); err != nil {
					t.Fatal(err)
				}
			})
		})
	}
}

// TestSwarmOfWitnessDisks removes a witness and adds it again, as a voter, a learner or a witness, on the disk that it
// has, again and again.
func TestSwarmOfWitnessDisks(t *testing.T) {
	runs, healed := 0, uint64(0)
	simtest.Seeds(t, testsize.N(15, 1000), func(t *testing.T, seed uint64) {
		o := drawOptions(seed, 3+2*int(seed%2))
		o.witness, o.changes = true, false
		o.script = func(s *simCluster) {
			w := s.IDs[len(s.IDs)-1]
			s.Every(400*time.Millisecond, func() {
				n := s.target()
				change := Change{Remove: []coterie.NodeID{w}}
				if _, member := n.core.conf.Find(w); !member {
					change = Change{Set: []Member{{ID: w, Role: Role(s.Rand.IntN(3))}}}
				}
				_ = swarmtest.Call(s.Cluster, n.id, func(now time.Time, core *Core) { core.Reconfigure(now, 1, change) })
			})
		}
		s := newSimCluster(o)
		if err := s.run(); err != nil {
			t.Fatal(err)
		}
		runs++
		healed += s.nodes[s.IDs[len(s.IDs)-1]].core.metrics.Installs
	})
	if runs >= 15 && healed == 0 {
		t.Error("no snapshot took the place of entries without data")
	}
}

// TestLeaseNeedsTheClocksBound runs lease reads through handovers and cuts with clocks as bad as Config.ClockDrift allows,
// and finds nothing; with clocks beyond the bound it finds what is documented: a read that is out of date.
func TestLeaseNeedsTheClocksBound(t *testing.T) {
	testsize.OneGoroutine(t)
	run := func(seed uint64, clockDrift float64) error {
		o := drawOptions(seed, 3)
		handovers(&o)
		o.Length, o.Drift, o.Link, o.Disk, o.changes = 8*time.Second, 0, nil, nil, false
		config := o.config
		o.config = func(c *Config) {
			config(c)
			c.LeaseReads, c.ClockDrift = true, clockDrift
		}
		o.script = func(s *simCluster) {
			s.Every(500*time.Millisecond, func() {
				n := s.target()
				s.Partition([]coterie.NodeID{n.id})
				s.After(time.Duration(s.Rand.IntN(600))*time.Millisecond, s.Heal)
			})
		}
		s := newSimCluster(o)
		for _, id := range s.IDs {
			s.Clock(id).SetDrift((s.Rand.Float64() - 0.5) * 600_000)
		}
		return s.run()
	}
	for seed := range uint64(testsize.N(10, 1000)) {
		if err := run(seed+1, 0.3); err != nil {
			t.Fatalf("seed %d, within the bound: %v", seed+1, err)
		}
	}
	for seed := range uint64(1000) {
		if err := run(seed+1, 0.0001); err != nil {
			t.Logf("found at seed %d: %v", seed+1, err)
			return
		}
	}
	t.Fatal("clocks beyond the bound do no harm within 1,000 seeds")
}

func anyWeather(*simOptions) {}

// splitVotes makes elections collide: messages take as long as time-outs differ, and voters crash for a moment.
func splitVotes(o *simOptions) {
	o.Link = &sim.Link{Latency: sim.Uniform(time.Millisecond, 60*time.Millisecond), Duplicate: 0.3}
	o.Nodes, o.NoFaults, o.changes, o.witness = 3, true, false, false
	o.script = func(s *simCluster) {
		s.Every(60*time.Millisecond, func() {
			id := s.AnyID()
			if s.Up(id) {
				s.CrashFor(id, time.Duration(s.Rand.IntN(20))*time.Millisecond)
			}
		})
	}
}

// churn lets no leader live long, and each entry travel alone: the weather of the paper's figure 8.
func churn(o *simOptions) {
	o.Nodes, o.NoFaults, o.changes, o.witness, o.Rate = 5, true, false, false, 100
	config := o.config
	o.config = func(c *Config) {
		config(c)
		c.MaxMessageBytes, c.MaxInflightMessages = 1, 1
	}
	o.script = func(s *simCluster) {
		s.Every(80*time.Millisecond, func() {
			for _, n := range s.order {
				if s.Up(n.id) && n.core.role == Leader {
					s.CrashFor(n.id, time.Duration(s.Rand.IntN(500))*time.Millisecond)
				}
			}
			cut := s.AnyID()
			s.Partition([]coterie.NodeID{cut, s.AnyID()})
		})
	}
}

// slowDisks lets messages arrive long before what they came from is durable, crashes leaders meanwhile, and cuts off one
// of the others.
func slowDisks(o *simOptions) {
	o.Disk = &sim.Disk{Sync: sim.Uniform(time.Millisecond, 60*time.Millisecond)}
	o.Nodes, o.NoFaults, o.changes, o.witness, o.Rate = 3, true, false, false, 100
	o.script = func(s *simCluster) {
		s.Every(300*time.Millisecond, func() {
			for _, n := range s.order {
				if s.Up(n.id) && n.core.role == Leader {
					s.CrashFor(n.id, time.Duration(s.Rand.IntN(20))*time.Millisecond)
				}
			}
			s.Partition([]coterie.NodeID{s.AnyID()})
			s.After(250*time.Millisecond, s.Heal)
		})
	}
}

// handovers moves leadership often, and cuts off whoever had it.
func handovers(o *simOptions) {
	o.NoFaults, o.ReadRate, o.Rate = true, 200, 100
	config := o.config
	o.config = func(c *Config) {
		config(c)
		c.LeaseReads = false
		c.QuiesceAfter = 0
	}
	o.script = func(s *simCluster) {
		s.Every(200*time.Millisecond, func() {
			n := s.target()
			s.transfer()
			s.After(time.Duration(s.Rand.IntN(4000))*time.Microsecond, func() { s.Partition([]coterie.NodeID{n.id}) })
			s.After(time.Duration(s.Rand.IntN(400))*time.Millisecond, s.Heal)
		})
	}
}

// leasedHandovers is the climate of handovers, with reads by lease.
func leasedHandovers(o *simOptions) {
	handovers(o)
	config := o.config
	o.config = func(c *Config) {
		config(c)
		c.LeaseReads = true
	}
}
