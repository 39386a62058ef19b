package paxos

import (
	"fmt"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// addForeigners starts a second cluster, whose nodes have the same names and write all the time.
func (s *simCluster) addForeigners() {
	swarmtest.AddForeigners(s.Cluster, func(name coterie.NodeID, seed uint64) (*Core, error) {
		cfg := s.cfg
		cfg.ID = name
		cfg.Seed = seed
		return NewCore(cfg)
	}, func(c *Core) bool { return c.lead != nil })
}

// TestSwarmOfOperatorsMistakes adds to all other faults a wiped or an older disk, full disks, far links, election timeouts that
// differ, and wrong addresses behind which another cluster answers under the names of the members.
func TestSwarmOfOperatorsMistakes(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			var lost, foreign uint64
			runs := 0
			simtest.Seeds(t, testsize.N(20, 1000), func(t *testing.T, seed uint64) {
				o := drawOptions(seed, nodes)
				o.ExtraFaults = []sim.FaultKind{sim.FaultForeign, sim.FaultFull, sim.FaultFar}
				if seed%2 == 0 { // a node that has nothing learns from every node that answers, so that the two do not go together
					o.ExtraFaults[0], o.changes = sim.FaultWipe, false
				}
				o.each = func(id coterie.NodeID, cfg *Config) {
					cfg.ElectionTimeout += time.Duration(id[0]-'a') * 30 * time.Millisecond
				}
				s := newSimCluster(o)
				s.addForeigners()
				if err := s.run(); err != nil {
					t.Fatal(err)
				}
				runs++
				for _, n := range s.nodes {
					foreign += n.core.metrics.Foreign
					if n.core.admission.folder.unsure {
						lost++
					}
				}
			})
			if runs >= 20 && (lost == 0 || foreign == 0) {
				t.Errorf("%d disks were lost, and %d messages came from the other cluster", lost, foreign)
			}
		})
	}
}

// still is a cluster without faults but those that the test makes.
func still(t *testing.T, each func(coterie.NodeID, *Config)) *simCluster {
	t.Helper()
	o := simOptions{each: each}
	o.Nodes, o.Seed, o.Length, o.NoFaults = 3, 1, time.Hour, true
	return newSimCluster(o)
}

// pass lets time pass, while clients write.
func (s *simCluster) pass(t *testing.T, d time.Duration) {
	t.Helper()
	end := s.Elapsed() + d
	for s.Elapsed() < end {
		s.write()
		if err := s.World.Run(20 * time.Millisecond); err != nil {
			t.Fatal(err)
		}
	}
}

func (s *simCluster) leading() (ids []coterie.NodeID) {
	for _, id := range s.IDs {
		if s.Up(id) && s.nodes[id].core.lead != nil {
			ids = append(ids, id)
		}
	}
	return ids
}
