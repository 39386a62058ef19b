package paxos

import (
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
)

// addForeigners starts a second cluster, whose nodes have the same names and write all the time.
func (s *simCluster) addForeigners() {
	swarmtest.AddForeigners(s.Cluster, func(name coterie.NodeID, seed uint64) (*Core, error) {
		cfg := s.cfg
		cfg.ID = name
		cfg.Seed = seed
		return NewCore(cfg)
	}, func(c *Core) bool { return c.state.lead != nil })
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
		if s.Up(id) && s.nodes[id].core.state.lead != nil {
			ids = append(ids, id)
		}
	}
	return ids
}
