package raft

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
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
	}, func(c *Core) bool { return c.server.lead != nil })
}

// TestSwarmOfOperatorsMistakes adds to all other faults a disk that is wiped, full disks, far links, and wrong addresses behind
// which another cluster answers under the names of the members.
func TestSwarmOfOperatorsMistakes(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			var lost, foreign uint64
			runs := 0
			simtest.Seeds(t, testsize.N(10, 1000), func(t *testing.T, seed uint64) {
				o := drawOptions(seed, nodes)
				o.witness = false // an entry that only the wiped disk and a witness have is lost
				o.ExtraFaults = []sim.FaultKind{sim.FaultForeign, sim.FaultFull, sim.FaultFar}
				if seed%2 == 0 { // a node that has nothing joins whoever answers, so that the two do not go together
					o.ExtraFaults[0] = sim.FaultWipe
				}
				s := newSimCluster(o)
				s.addForeigners()
				if err := s.run(); err != nil {
					t.Fatal(err)
				}
				runs++
				for _, n := range s.order {
					lost += n.core.metrics.LostDisks
					foreign += n.core.metrics.Foreign
				}
			})
			if runs >= 10 && (lost == 0 || foreign == 0) {
				t.Errorf("%d disks were lost, and %d messages came from the other cluster", lost, foreign)
			}
		})
	}
}

// TestSwarmOfOldCopies puts disks back to an older state, one after the other, while the other nodes are up: they tell the node
// that it had more.
func TestSwarmOfOldCopies(t *testing.T) {
	runs, lost := 0, uint64(0)
	simtest.Seeds(t, testsize.N(20, 1000), func(t *testing.T, seed uint64) {
		o := drawOptions(seed, 3+2*int(seed%2))
		o.witness, o.NoFaults, o.changes, o.Disk = false, true, false, nil
		o.script = func(s *simCluster) {
			copies, starts := map[coterie.NodeID]sim.DiskCopy{}, map[coterie.NodeID]uint64{}
			var since uint64 // what was decided at the last restore
			behind := func(n *simNode) bool { return n.index <= since }
			s.Every(300*time.Millisecond, func() {
				id := s.AnyID()
				copies[id], starts[id] = s.CopyDisk(id), s.nodes[id].core.admission.ident.folder.Starts
			})
			s.Every(2*time.Second, func() {
				id := s.AnyID()
				if c := s.nodes[id].core; c.server.lead != nil && c.admission.ident.folder.Starts == starts[id] {
					return // only a leader recognises a copy from the node's last start
				}
				if _, ok := copies[id]; !ok || !s.formed() || slices.ContainsFunc(s.order, behind) {
					return // two of three disks at once would stop the cluster, and rightly so
				}
				since = s.inv.decidedThrough()
				s.Crash(id)
				s.RestoreDisk(id, copies[id])
				clear(copies)
				s.After(time.Duration(s.Rand.IntN(300))*time.Millisecond, func() { s.Restart(id) })
			})
		}
		s := newSimCluster(o)
		if err := s.run(); err != nil {
			t.Fatal(err)
		}
		runs++
		for _, n := range s.order {
			lost += n.core.metrics.DiskLosses
		}
	})
	if runs >= 20 && lost == 0 {
		t.Error("no copy was recognised")
	}
}

// TestSwarmOfStaleFolders puts one node back to older copies and former disks, under every other fault. Its peers have stored a
// later start of it. They may crash, and its greeting or their verdict may be lost.
func TestSwarmOfStaleFolders(t *testing.T) {
	runs, returns := 0, 0
	simtest.Seeds(t, testsize.N(10, 1000), func(t *testing.T, seed uint64) {
		o := drawOptions(seed, 3+2*int(seed%2))
		o.witness, o.changes = false, false
		o.script = func(s *simCluster) {
			id := s.IDs[0]
			var copies []sim.DiskCopy // each from before a start
			s.Every(400*time.Millisecond, func() {
				if !s.Up(id) || !s.formed() || !s.remembers(id) {
					return
				}
				s.Crash(id)
				present := s.CopyDisk(id)
				switch n := len(copies); {
				case n > 0 && s.Rand.IntN(3) > 0:
					s.RestoreDisk(id, copies[s.Rand.IntN(n)])
					returns++
				case s.Rand.IntN(3) == 0:
					s.Wipe(id)
				}
				copies = append(copies, present)
				s.Restart(id)
			})
		}
		if err := newSimCluster(o).run(); err != nil {
			t.Fatal(err)
		}
		runs++
	})
	if runs >= 10 && returns < runs {
		t.Errorf("only %d stale folders in %d runs", returns, runs)
	}
}

// remembers reports whether the journals of all other nodes name the present incarnation of a node.
func (s *simCluster) remembers(id coterie.NodeID) bool {
	starts := s.nodes[id].core.admission.ident.folder.Incarnations
	names := func(record []byte) bool {
		return record[0] == formatGated && bytes.Contains(record, wire.AppendUint64(nil, uint64(starts[0])))
	}
	return s.nodes[id].core.clock.started &&
		!slices.ContainsFunc(s.IDs, func(peer coterie.NodeID) bool { return peer != id && !slices.ContainsFunc(s.Records(peer), names) })
}
