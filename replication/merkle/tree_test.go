package merkle

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// build makes a tree of a map.
func build(tb testing.TB, cfg Config, contents map[string]string) *Tree {
	tb.Helper()
	tree, err := Build(cfg, func(yield func(string, []byte) bool) {
		for k, v := range contents {
			if !yield(k, []byte(v)) {
				return
			}
		}
	})
	require.NoError(tb, err)
	return tree
}

// check requires the invariants of a tree, by calculating everything again.
func check(t require.TestingT, tree *Tree, contents map[string]string) {
	var again sketch
	var whole Fingerprint
	for k, v := range contents {
		place, digest := tree.hasher.both(k, []byte(v))
		whole = whole.plus(one(place, digest))
		again.add(place, one(place, digest), checkOf(place, digest))
	}
	require.Equal(t, whole, tree.Root())
	require.Equal(t, again, *tree.sketch())
	require.Equal(t, len(contents), tree.Len())
	checkBranch(t, tree.root(), all, 0)
	seen := map[string]bool{}
	var before *item
	tree.walk(all, func(it *item) bool {
		v, ok := contents[it.key]
		require.True(t, ok, it.key)
		require.Equal(t, tree.Digest(it.key, []byte(v)), it.digest)
		require.False(t, seen[it.key])
		seen[it.key] = true
		require.True(t, before == nil || before.compare(it.place, it.key) < 0)
		before = it
		return true
	})
	require.Len(t, seen, len(contents))
}

func checkBranch(t require.TestingT, b *branch, own span, level int) {
	if b.node == nil {
		require.Equal(t, sum(b.items), b.sum)
		require.True(t, len(b.items) <= maxPage || level == levels, "%d keys on level %d", len(b.items), level)
		require.True(t, len(b.items) > 0 || b.items == nil)
		for _, it := range b.items {
			require.True(t, own.low <= it.place && it.place < own.high)
		}
		return
	}
	require.Nil(t, b.items)
	require.GreaterOrEqual(t, b.sum.Count, minNode)
	var f Fingerprint
	width := own.size() / fanOut
	for i := range b.node {
		low := own.low + uint64(i)*width
		checkBranch(t, &b.node[i], span{low, low + width}, level+1)
		f = f.plus(b.node[i].sum)
	}
	require.Equal(t, f, b.sum)
}

func collect(tree *Tree) (keys []string) {
	for k := range tree.All() {
		keys = append(keys, k)
	}
	return keys
}

// The fingerprint of any range is the sum over the keys in it.
func TestRange(t *testing.T) {
	testsize.Checks(t, 200, 5000)
	for _, n := range []int{0, 50, 5000} {
		contents := map[string]string{}
		for i := range n {
			contents[fmt.Sprint(i)] = "1"
		}
		tree := build(t, Config{}, contents)
		rapid.Check(t, func(t *rapid.T) {
			bound := rapid.OneOf(rapid.Uint64Range(0, places), rapid.SampledFrom([]uint64{0, 1, places - 1, places, 1 << 63}),
				rapid.Map(rapid.Uint64Range(0, 255), func(x uint64) uint64 { return x << (placeBits - 8) }))
			low, high := bound.Draw(t, "low"), bound.Draw(t, "high")
			var want Fingerprint
			for k, v := range contents {
				if place, digest := tree.hasher.both(k, []byte(v)); low <= place && place < high {
					want = want.plus(one(place, digest))
				}
			}
			require.Equal(t, want, tree.Range(low, high))
		})
	}
}

func TestGetAndAll(t *testing.T) {
	tree := build(t, Config{}, map[string]string{"x": "1", "y": "2"})
	digest, ok := tree.Get("x")
	require.True(t, ok)
	require.Equal(t, tree.Digest("x", []byte("1")), digest)
	require.NotEqual(t, tree.Digest("y", []byte("1")), digest)
	_, ok = tree.Get("z")
	require.False(t, ok)
	require.False(t, tree.Delete("z"))
	require.Equal(t, 2, tree.Len())
	for range tree.All() {
		break
	}
	require.ElementsMatch(t, []string{"x", "y"}, collect(tree))
	require.Equal(t, []string{"sha256", "hash(9)", "both", "side(0)"}, []string{SHA256.String(), Hash(9).String(), Both.String(), Side(0).String()})
}

func TestAllocations(t *testing.T) {
	contents := map[string]string{}
	for i := range 10_000 {
		contents[fmt.Sprint(i)] = "1"
	}
	for _, h := range []Hash{XXHash, SHA256} {
		tree := build(t, Config{Hash: h}, contents)
		version := []byte("0")
		require.Zero(t, testing.AllocsPerRun(100, func() { version[0]++; tree.Set("77", version) }))
		require.Zero(t, testing.AllocsPerRun(100, func() { tree.Get("77") }))
		require.Zero(t, testing.AllocsPerRun(100, func() { tree.Range(1<<50, 1<<59) }))
		var empty Tree
		empty.hasher = tree.hasher
		require.Zero(t, testing.AllocsPerRun(2, func() {
			for range tree.All() {
				continue
			}
			for range Diff(tree, &empty) {
				continue
			}
		}))
	}
}

// A version that is set again changes nothing, and a tree that is emptied holds no memory.
func TestEmptied(t *testing.T) {
	tree := build(t, Config{}, nil)
	for i := range 5000 {
		tree.Set(fmt.Sprint(i), nil)
	}
	root := tree.Root()
	tree.Set("7", nil)
	require.Equal(t, root, tree.Root())
	for i := range 5000 {
		require.True(t, tree.Delete(fmt.Sprint(i)))
		require.True(t, tree.root().node != nil || tree.Len() <= maxPage)
	}
	require.Zero(t, *tree.root())
	require.Zero(t, *tree.sketch())
}

func TestAssignedTreeIsTheSameTree(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var original Tree
		check(t, &original, nil)
		original.Set("first", nil)
		assigned, contents := original, map[string]string{"first": ""}
		for _, n := range rapid.SliceOfN(rapid.IntRange(0, 200), 1, 100).Draw(t, "keys") {
			if key := fmt.Sprint(n); assigned.Delete(key) {
				delete(contents, key)
			} else {
				assigned.Set(key, nil)
				contents[key] = ""
			}
		}
		check(t, &original, contents)
	})
}

func TestMemoryOfAKeyUnderSteadyDeletes(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	const size = 100_000
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	keys := make([]string, 6*size)
	for i := range keys {
		keys[i] = fmt.Sprint(i)
	}
	before := heap()
	tree := build(t, Config{}, nil)
	for i, key := range keys {
		tree.Set(key, nil)
		if i >= size {
			tree.Delete(keys[i-size])
		}
	}
	perKey := (heap() - before) / size
	t.Logf("%d bytes per key", perKey)
	require.LessOrEqual(t, perKey, 80)
	require.Equal(t, size, tree.Len())
	runtime.KeepAlive(keys)
}
