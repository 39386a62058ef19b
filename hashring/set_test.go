package hashring

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// someOf chooses some nodes, in any order.
func someOf(t *rapid.T, pool []string) []string {
	return rapid.Permutation(pool).Draw(t, "order")[rapid.IntRange(0, len(pool)).Draw(t, "omitted"):]
}

func TestAnchorSetIgnoresTheOrderAndMovesFewKeys(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, err := NewAnchor(Config[string]{})
		require.NoError(t, err)
		twin, err := NewAnchor(Config[string]{})
		require.NoError(t, err)
		for range 5 {
			old, before := collect(a), owners(a, 100)
			nodes := someOf(t, names(10))
			require.NoError(t, a.Set(nodes...))
			require.NoError(t, twin.Set(slices.Sorted(slices.Values(nodes))...))
			require.ElementsMatch(t, nodes, collect(a))
			require.Equal(t, owners(twin, 100), owners(a, 100))
			for i, owner := range owners(a, 100) {
				if slices.Contains(old, owner) && slices.Contains(nodes, before[i]) {
					require.Equal(t, before[i], owner)
				}
			}
		}
	})
}

func TestSetKeepsTheWeightAndTheKeysOfAName(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		l, err := s.make(small(Config[string]{Name: func(node string) string { return node[:1] }}), "a1", "b1", "c1")
		require.NoError(t, err)
		weight := 1.0
		if s.weights {
			weight = 3
		}
		require.NoError(t, l.SetWeight("a1", weight))
		require.NoError(t, l.Set("a1", "b1", "d1"))
		before := owners(l, 100)

		require.NoError(t, l.Set("a2", "b1", "d1"))
		require.ErrorIs(t, l.Remove("a1"), ErrUnknown)
		require.ErrorIs(t, l.Set("e1", "b1", "b2"), ErrDuplicate)
		require.ElementsMatch(t, []string{"a2", "b1", "d1"}, collect(l))
		require.Equal(t, []float64{weight, 1}, []float64{l.Weight("a2"), l.Weight("d1")})
		for i, owner := range owners(l, 100) {
			require.Equal(t, before[i][:1], owner[:1])
		}
	})
}

func TestSetOfTheSameNodesBuildsNothing(t *testing.T) {
	ring, err := NewRing(Config[string]{}, "a", "b")
	require.NoError(t, err)
	before := ring.placed.Load()
	require.NoError(t, ring.Set("b", "a"))
	require.Same(t, before, ring.placed.Load())
}

func TestReadersSeeNoPartOfASet(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		lists := [][]string{{"a1", "a2", "b1"}, {"c1", "c2", "d1"}}
		l, err := s.make(small(Config[string]{Partitions: 16, Domains: func(node string) []string { return []string{node[:1]} }}), lists[0]...)
		require.NoError(t, err)
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			for i := range 2000 {
				assert.NoError(t, l.Set(lists[i%2]...))
			}
		})
		for _, key := range names(2000) {
			require.Equal(t, 3, l.Len())
			require.NotEmpty(t, l.Locate(key))
			replicas := l.LocateN(key, 2)
			require.Contains(t, []string{"ab", "ba", "cd", "dc"}, replicas[0][:1]+replicas[1][:1])
		}
	})
}

func TestBoundedSetDiscardsTheLoadOfRemovedNodes(t *testing.T) {
	ring, err := NewRing(Config[string]{}, "a", "b")
	require.NoError(t, err)
	b, err := NewBounded(ring, 0.001)
	require.NoError(t, err)
	for _, key := range names(100) {
		_, err := b.Acquire(key)
		require.NoError(t, err)
	}
	kept := b.Load("a")
	require.ErrorIs(t, b.Set("c", "c"), ErrDuplicate)
	require.NoError(t, b.Set("a", "c", "d"))
	require.Equal(t, kept, b.Load("a"))
	require.Zero(t, b.Load("b"))
	require.Equal(t, kept/3+1, b.Limit("c"))

	plain, err := NewBounded(struct{ Locator[string] }{ring}, 1)
	require.NoError(t, err)
	require.ErrorIs(t, plain.Set("a"), errors.ErrUnsupported)
}
