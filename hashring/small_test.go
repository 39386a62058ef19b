package hashring

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// A node of any weight has its share, its keys go to the next in order when it leaves, and nothing else moves.
func TestSmallestWeights(t *testing.T) {
	testsize.Long(t)
	const n, keys = 12, 60_000
	var nodes []string
	for i := range n {
		nodes = append(nodes, fmt.Sprint("n", i))
	}
	for _, weight := range []float64{MinWeight, 0.003, 0.01} {
		ring, err := NewRing(Config[string]{}, nodes...)
		require.NoError(t, err)
		for _, node := range nodes[6:] {
			require.NoError(t, ring.SetWeight(node, weight))
		}
		light := 0
		second := map[uint64]string{}
		for i := range uint64(keys) {
			hash := mix(i)
			order := slices.Collect(ring.Order(hash))
			if owner := ring.LocateHash(hash); len(order) != n || order[0] != owner { // require would take most of the time
				t.Fatalf("hash %d has the owner %s and the order %v", hash, owner, order)
			}
			if order[0] == nodes[7] {
				second[hash] = order[1]
			}
			if slices.Index(nodes, order[0]) >= 6 {
				light++
			}
		}
		require.InEpsilon(t, 6*weight/(6+6*weight), float64(light)/keys, 0.4, "weight %v", weight)
		before := map[uint64]string{}
		for i := range uint64(keys) {
			before[mix(i)] = ring.LocateHash(mix(i))
		}
		require.NoError(t, ring.Remove(nodes[7]))
		for hash, owner := range before {
			if next, moved := second[hash]; moved {
				owner = next
			}
			if got := ring.LocateHash(hash); got != owner {
				t.Fatalf("hash %d goes to %s, want %s", hash, got, owner)
			}
		}
		require.Zero(t, testing.AllocsPerRun(100, func() { ring.LocateHash(mix(5)) }))
	}
	// Also where no node has a whole point.
	ring, err := NewRing(Config[string]{}, "a", "b")
	require.NoError(t, err)
	require.NoError(t, ring.SetWeight("a", MinWeight))
	require.NoError(t, ring.SetWeight("b", MinWeight))
	for i := range uint64(1000) {
		require.Equal(t, slices.Collect(ring.Order(mix(i)))[0], ring.LocateHash(mix(i)))
	}
}

// rank yields what a sort of all members by the definition gives.
func TestRankIsASort(t *testing.T) {
	for _, weights := range [][]float64{{1}, {1, 2, 0.5, 1000}} {
		var members []member[string]
		for i := range 200 {
			members = append(members, naming[string]{name: func(s string) string { return s }, hash: Hash}.member(fmt.Sprint(i), weights[i%len(weights)]))
		}
		for i := range uint64(200) {
			hash := mix(i)
			want := allRanks(len(members))
			slices.SortStableFunc(want, func(a, b int) int {
				x, y := score(hash, mix(members[a].hash)), score(hash, mix(members[b].hash))
				if len(weights) == 1 {
					return cmp.Compare(y, x)
				}
				return cmp.Compare(distance(x, members[a].weight), distance(y, members[b].weight))
			})
			require.Equal(t, want, slices.Collect(rank(members, hash)))
		}
	}
}

func allRanks(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// What a node held before it was removed does not count against its next incarnation, whenever it is given back.
func TestBoundedForgetsEarlierIncarnations(t *testing.T) {
	ring, err := NewRendezvous(Config[string]{}, "a", "b")
	require.NoError(t, err)
	b, err := NewBounded[string](ring, 100)
	require.NoError(t, err)
	hold := func(n int) {
		for i := range n {
			_, err := b.Acquire(fmt.Sprint(i))
			require.NoError(t, err)
		}
	}
	hold(20)
	first := b.Load("a")
	require.NoError(t, b.Remove("a"))
	b.Done("a") // while the node is away
	require.NoError(t, b.Add("a"))
	require.Zero(t, b.Load("a"))
	hold(20)
	for range first - 1 {
		b.Done("a")
	}
	require.Equal(t, first, b.Load("a"))
	for range first + 5 {
		b.Done("a")
	}
	require.Zero(t, b.Load("a"))
	require.Empty(t, b.old)
	require.Equal(t, b.Load("b"), b.total)
}

// A long order of an Anchor sorts the nodes once after each change, not once for each key.
func TestAnchorSortsOncePerChange(t *testing.T) {
	named := 0
	a, err := NewAnchor(Config[string]{hashName: func(s string) uint64 { named++; return Hash(s) }})
	require.NoError(t, err)
	empty, err := a.AppendBinary(nil)
	require.NoError(t, err)
	for i := range 100 {
		require.NoError(t, a.Add(fmt.Sprint(i)))
		require.Len(t, a.LocateN("key", 200), i+1)
	}
	require.NoError(t, a.Remove("7"))
	require.Len(t, a.LocateN("key", 200), 99)
	named = 0
	require.Len(t, a.LocateN("other", 200), 99)
	require.Zero(t, named)
	require.NoError(t, a.UnmarshalBinary(empty))
	require.Empty(t, a.LocateN("key", 200))
}

func BenchmarkLocateN(b *testing.B) {
	nodes := make([]string, 1000)
	for i := range nodes {
		nodes[i] = fmt.Sprint("node-", i)
	}
	r, err := NewRendezvous(Config[string]{}, nodes...)
	require.NoError(b, err)
	b.ReportAllocs()
	for b.Loop() {
		r.LocateN("key", 3)
	}
}
