package quorum_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/quorum"
)

// These properties build each shape in all small sizes. They compare it with its definition on all sets of nodes, and
// look at all pairs of its quorums.

// atLeast is the definition of "k of the nodes".
func atLeast(k int, ids []coterie.NodeID) func(map[coterie.NodeID]bool) bool {
	return func(set map[coterie.NodeID]bool) bool {
		return count(ids, func(id coterie.NodeID) bool { return set[id] }) >= k
	}
}

func count[E any](all []E, holds func(E) bool) (n int) {
	for _, e := range all {
		if holds(e) {
			n++
		}
	}
	return n
}

// splits returns all ways to cut a list into consecutive parts.
func splits[E any](list []E) [][][]E {
	all := [][][]E{{list}}
	for cut := 1; cut < len(list); cut++ {
		for _, rest := range splits(list[cut:]) {
			all = append(all, append([][]E{list[:cut]}, rest...))
		}
	}
	return all
}

func requireDefinition(t *testing.T, sys quorum.System, holds func(map[coterie.NodeID]bool) bool) {
	t.Helper()
	require.NoError(t, sys.Err())
	for _, set := range every(sys.Len()) {
		if want := holds(named(sys, set)); sys.IsQuorum(set) != want {
			t.Fatalf("%v: IsQuorum(%v) is %v, want %v", sys, sys.IDs(set), !want, want)
		}
	}
}

// overlap takes one quorum of each System in all ways, and returns the lowest number of common nodes. The Systems must have
// the same nodes.
func overlap(systems ...quorum.System) int {
	n := systems[0].Len()
	common := []quorum.Set{1<<n - 1}
	for _, sys := range systems {
		var next []quorum.Set
		for _, q := range minimalByDefinition(n, sys.IsQuorum) {
			for _, set := range common {
				next = append(next, set&q)
			}
		}
		slices.Sort(next)
		common = slices.Compact(next)
	}
	for _, set := range common {
		n = min(n, set.Len())
	}
	return n
}

func requireCoterie(t *testing.T, f formula) {
	t.Helper()
	require.Positive(t, overlap(f.sys, f.sys), "%v has disjoint quorums", f.sys)
	requireDefinition(t, f.sys, f.holds)
}

func majority(ids []coterie.NodeID) formula {
	return formula{quorum.Majority(ids...), atLeast(len(ids)/2+1, ids)}
}

func TestPropertyMajorityIntersects(t *testing.T) {
	for n := 1; n <= 9; n++ {
		requireCoterie(t, majority(names(n)))
	}
}

func TestPropertyWeightedMajorityIntersects(t *testing.T) {
	ids := names(4)
	for digits := 1; digits < 1<<8; digits++ { // two bits for the weight of each node
		weights, total := map[coterie.NodeID]int{}, 0
		for i, id := range ids {
			weights[id] = digits >> (2 * i) & 3
			total += weights[id]
		}
		requireCoterie(t, formula{quorum.Weighted(weights, total/2+1), func(set map[coterie.NodeID]bool) bool {
			sum := 0
			for id := range set {
				sum += weights[id]
			}
			return 2*sum > total
		}})
	}
}

func hierarchical(groups []formula) formula {
	var systems []quorum.System
	for _, group := range groups {
		systems = append(systems, group.sys)
	}
	return formula{quorum.Hierarchical(systems...), func(set map[coterie.NodeID]bool) bool {
		return 2*count(groups, func(group formula) bool { return group.holds(set) }) > len(groups)
	}}
}

// Nodes form racks, and racks form zones.
func TestPropertyHierarchicalIntersects(t *testing.T) {
	for n := 1; n <= 6; n++ {
		for _, nodesByRack := range splits(names(n)) {
			var racks []formula
			for _, ids := range nodesByRack {
				racks = append(racks, majority(ids))
			}
			for _, racksByZone := range splits(racks) {
				var zones []formula
				for _, zone := range racksByZone {
					zones = append(zones, hierarchical(zone))
				}
				requireCoterie(t, hierarchical(zones))
			}
		}
	}
}

// hasPath reports whether a set is a quorum of the subtree at node i.
func hasPath(set map[coterie.NodeID]bool, ids []coterie.NodeID, i int) bool {
	left, right := 2*i+1, 2*i+2
	switch {
	case i >= len(ids):
		return false
	case left >= len(ids):
		return set[ids[i]]
	case set[ids[i]]:
		return hasPath(set, ids, left) || hasPath(set, ids, right)
	}
	return hasPath(set, ids, left) && hasPath(set, ids, right)
}

func TestPropertyTreeIntersects(t *testing.T) {
	for n := 1; n <= 11; n++ {
		ids := names(n)
		requireCoterie(t, formula{quorum.Tree(ids...), func(set map[coterie.NodeID]bool) bool { return hasPath(set, ids, 0) }})
	}
}

func TestPropertyGridIntersects(t *testing.T) {
	for n := 1; n <= 7; n++ {
		for _, rows := range splits(names(n)) {
			grid, err := quorum.Grid(rows...)
			require.NoError(t, err)
			require.Positive(t, overlap(grid.Read(), grid.Write()), grid)
			requireDefinition(t, grid.Read(), func(set map[coterie.NodeID]bool) bool {
				return slices.ContainsFunc(rows, func(row []coterie.NodeID) bool { return atLeast(len(row), row)(set) })
			})
			requireDefinition(t, grid.Write(), func(set map[coterie.NodeID]bool) bool {
				return count(rows, func(row []coterie.NodeID) bool { return atLeast(1, row)(set) }) == len(rows)
			})
		}
	}
}

func TestPropertyNRWIntersects(t *testing.T) {
	for n := 1; n <= 7; n++ {
		ids := names(n)
		for r := 1; r <= n; r++ {
			for w := 1; w <= n; w++ {
				rw, err := quorum.NRW(ids, r, w)
				if overlap(quorum.Threshold(r, ids...), quorum.Threshold(w, ids...)) == 0 {
					require.ErrorAs(t, err, new(*quorum.DisjointError), "n=%d r=%d w=%d", n, r, w)
					continue
				}
				require.NoError(t, err)
				requireDefinition(t, rw.Read(), atLeast(r, ids))
				requireDefinition(t, rw.Write(), atLeast(w, ids))
			}
		}
	}
}

// requireSmallest demands that the quorums are any k of the nodes, for the lowest k that is safe.
func requireSmallest(t *testing.T, sys quorum.System, safe func(quorum.System) bool) {
	t.Helper()
	ids := sys.Nodes()
	for k := 1; k <= len(ids); k++ {
		if safe(quorum.Threshold(k, ids...)) {
			requireDefinition(t, sys, atLeast(k, ids))
			return
		}
	}
	t.Fatalf("no quorum size is safe for %v", sys)
}

func TestPropertyFlexiblePaxosIntersects(t *testing.T) {
	for n := 1; n <= 7; n++ {
		for phase2 := 1; phase2 <= n; phase2++ {
			rw, err := quorum.FlexiblePaxos(phase2, names(n)...)
			require.NoError(t, err)
			requireDefinition(t, rw.Write(), atLeast(phase2, names(n)))
			requireSmallest(t, rw.Read(), func(read quorum.System) bool { return overlap(read, rw.Write()) > 0 })
		}
	}
}

// Two fast quorums and a classic quorum have a node in common (Lamport 2006, §2.2).
func TestPropertyFastPaxosIntersects(t *testing.T) {
	for n := 1; n <= 9; n++ {
		classic, fast := quorum.FastPaxos(names(n)...)
		requireSmallest(t, classic, func(q quorum.System) bool { return overlap(q, q) > 0 })
		requireSmallest(t, fast, func(q quorum.System) bool { return overlap(q, q, classic) > 0 })
	}
}

// Two quorums have a correct node in common.
func TestPropertyByzantineIntersects(t *testing.T) {
	for n := 4; n <= 10; n++ {
		sys, faulty := quorum.Byzantine(names(n)...), (n-1)/3
		requireSmallest(t, sys, func(q quorum.System) bool { return overlap(q, q) > faulty })
		require.GreaterOrEqual(t, sys.Resilience(), faulty, "the correct nodes are a quorum")
	}
}

// Two quorums have more correct than faulty nodes in common.
func TestPropertyMaskingIntersects(t *testing.T) {
	for n := 5; n <= 10; n++ {
		sys, faulty := quorum.Masking(names(n)...), (n-1)/4
		requireSmallest(t, sys, func(q quorum.System) bool { return overlap(q, q) > 2*faulty })
		require.GreaterOrEqual(t, sys.Resilience(), faulty, "the correct nodes are a quorum")
	}
}
