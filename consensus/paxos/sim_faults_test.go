package paxos

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/transport/sim"
)

// drawOptions draws one run: which faults, which quorums, how fast the links and disks, how much work.
func drawOptions(seed uint64, nodes int) simOptions {
	r := rand.New(rand.NewPCG(seed, 1234))
	o := simOptions{
		Options: swarmtest.Options{
			Nodes: nodes, Seed: seed, Length: 6 * time.Second, Rate: 10 + 40*r.Float64(), ReadRate: 30 * r.Float64(), Drift: 200,
		},
		changes: r.IntN(3) == 0,
	}
	o.DrawWeather(r)
	lease, flexible := r.IntN(2) == 0, r.IntN(3) == 0
	o.config = func(c *Config) {
		c.LeaseReads = lease
		if flexible {
			c.Quorums = smallPhase2
		}
	}
	return o
}

// smallPhase2 replicates to the fewest nodes that leave phase 1 a chance with one down.
func smallPhase2(members []coterie.NodeID) (quorum.ReadWrite, error) {
	return quorum.FlexiblePaxos(min(2, len(members)), members...)
}

// TestHardWeathers runs the weathers that aim at single rules. Each seed exposes a bug of testdata/planted. The long form runs
// a thousand seeds of each weather.
func TestHardWeathers(t *testing.T) {
	for _, w := range []struct {
		name    string
		weather func(*simOptions)
		seeds   []uint64
	}{
		{"any", anyWeather, []uint64{3}},
		{"slowDisks", slowDisks, []uint64{7}},
		{"duels", duels, []uint64{1, 2, 3, 4, 6, 8}},
		{"asking", asking, []uint64{516}},
		{"leases", leases, []uint64{3, 430}},
		{"changing", changing, []uint64{55}},
	} {
		t.Run(w.name, func(t *testing.T) {
			for seed := uint64(1); seed <= 1000; seed++ {
				if !testsize.Soak() && !slices.Contains(w.seeds, seed) {
					continue
				}
				o := drawOptions(seed, 3+2*int(seed%2))
				w.weather(&o)
				if err := newSimCluster(o).run(); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}
		})
	}
}

func anyWeather(*simOptions) {}

// duels makes nodes compete: leaders are cut off and crash in the middle of their proposals, and messages take as long
// as timeouts differ.
func duels(o *simOptions) {
	o.NoFaults, o.changes, o.Rate, o.ReadRate = true, false, 80, 80
	o.Link = &sim.Link{Latency: sim.Uniform(time.Millisecond, 40*time.Millisecond), Duplicate: 0.3, Loss: 0.1}
	o.script = func(s *simCluster) {
		s.Every(100*time.Millisecond, func() {
			n := s.target()
			switch s.Rand.IntN(3) {
			case 0:
				if s.Up(n.id) {
					s.CrashFor(n.id, time.Duration(s.Rand.IntN(100))*time.Millisecond)
				}
			case 1:
				s.Partition([]coterie.NodeID{n.id})
				s.After(time.Duration(s.Rand.IntN(400))*time.Millisecond, s.Heal)
			default:
				other := s.AnyID()
				s.Cut(n.id, other)
				s.After(time.Duration(s.Rand.IntN(300))*time.Millisecond, s.Heal)
			}
		})
	}
}

// leases lets leaders trust them, while they are cut off from all others but not from their clients.
func leases(o *simOptions) {
	duels(o)
	o.Link = nil
	config := o.config
	o.config = func(c *Config) {
		config(c)
		c.LeaseReads = true
	}
}

// asking lets leaders ask for each read. Acceptors may then promise a ballot at any time. As soon as there are two leaders, the
// older one is cut off from all others but not from its clients.
func asking(o *simOptions) {
	duels(o)
	o.script = func(s *simCluster) {
		s.Every(200*time.Millisecond, func() {
			s.Cut(s.target().id, s.AnyID())
			s.After(300*time.Millisecond, s.Heal)
		})
		s.Every(5*time.Millisecond, func() {
			if ids := s.leading(); len(ids) > 1 {
				older := ids[0]
				for _, id := range ids {
					if s.nodes[id].core.state.promised.Less(s.nodes[older].core.state.promised) {
						older = id
					}
				}
				s.Partition([]coterie.NodeID{older})
			}
		})
	}
	config := o.config
	o.config = func(c *Config) {
		config(c)
		c.LeaseReads = false
	}
}

// changing changes members again and again, with few slots between a change and its effect.
func changing(o *simOptions) {
	duels(o)
	o.changes = true
	config, script := o.config, o.script
	o.script = func(s *simCluster) {
		script(s)
		s.Every(30*time.Millisecond, s.change)
	}
	o.config = func(c *Config) {
		config(c)
		c.Alpha = 8
	}
}

// slowDisks lets leaders crash while they save, and whoever has accepted their last proposals be cut off.
func slowDisks(o *simOptions) {
	o.Nodes, o.NoFaults, o.changes, o.Rate = 3, true, false, 100
	o.Link, o.Disk = nil, &sim.Disk{Sync: sim.Exponential(time.Millisecond, 15*time.Millisecond)}
	o.script = func(s *simCluster) {
		s.Every(300*time.Millisecond, func() {
			n := s.target()
			if !s.Up(n.id) {
				return
			}
			s.CrashFor(n.id, 5*time.Millisecond)
			other := s.AnyID()
			s.Partition([]coterie.NodeID{other})
			s.After(time.Duration(300+s.Rand.IntN(400))*time.Millisecond, s.Heal)
		})
	}
}
