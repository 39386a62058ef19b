package crdt_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	. "github.com/coterie-go/coterie/crdt" //nolint:revive // the laws are of its types, and read better without the name
)

func version(s RWSet[string]) clock.Vector { return s.Context().Vector() }

// One replica collects a remove and adds the element again. Replicas that have not collected it yet see the add at once,
// and keep it when they collect.
func TestAddAfterACollectionStays(t *testing.T) {
	var a, b, c RWSet[string]
	b.Merge(a.Add("a", "x"))
	c.Merge(a)
	removal := b.Remove("b", "x")
	a.Merge(removal)
	c.Merge(removal)
	all := version(a)
	require.Equal(t, 1, a.Stable(all))
	again := a.Add("a", "x")
	c.Merge(again)
	require.True(t, c.Contains("x"))
	c.Stable(all)
	c.Stable(version(c))
	require.True(t, c.Contains("x"))
	b.Merge(c)
	require.True(t, b.Contains("x"))
}

// An add beside a stable remove decides nothing before it is stable itself: its replica may have collected the remove.
func TestUnstableAddHoldsACollectionUp(t *testing.T) {
	var a, b RWSet[string]
	b.Merge(a.Remove("a", "x"))
	old := version(b)
	require.Equal(t, 1, a.Stable(old))
	collected := a.Clone() // as after a restart: it does not know what was collected
	b.Merge(collected.Add("a", "x"))
	require.Zero(t, b.Stable(old))
	b.Merge(collected) // the word of a counts after this
	b.Stable(version(b))
	require.True(t, b.Contains("x"))
}

// The names of collected elements are kept for two rounds, not forever.
func TestLeftoversOfACollectionGo(t *testing.T) {
	var s RWSet[string]
	s.Remove("a", "x")
	require.Equal(t, 1, s.Stable(version(s)))
	size := func() int {
		b, err := s.Add("a", "x").MarshalBinary()
		require.NoError(t, err)
		s.Remove("a", "x")
		s.Stable(version(s))
		return len(b)
	}
	first := size()
	for range 100 {
		size()
	}
	require.LessOrEqual(t, size(), first+8)
}

// A word given before an eviction does not count: its replica may have listened to the evicted one since.
func TestEvictionCancelsWords(t *testing.T) {
	var s Stability
	s.Join("b")
	s.Join("z")
	own := clock.VectorOf(map[id]uint64{"a": 3})
	s.Ack("b", own)
	require.Zero(t, s.Frontier(own).Len(), "z has not spoken")
	s.Evict("z")
	require.Zero(t, s.Frontier(own).Len(), "b has not heard of the eviction")
	s.AckStable("b", own, clock.VectorOf(map[id]uint64{"a": 2}))
	require.Equal(t, own, s.Frontier(own))
	require.EqualValues(t, 2, s.Settled(own).Get("a"))

	// The word of a new member counts once it has taken a state.
	s.Join("n")
	typed := clock.VectorOf(map[id]uint64{"n": 5})
	s.Ack("n", typed)
	s.Ack("b", own.Merged(typed))
	require.Equal(t, own, s.Frontier(own.Merged(typed)))
	s.Ack("n", own.Merged(typed))
	require.Equal(t, own.Merged(typed), s.Frontier(own.Merged(typed)))
}

// A copy of an old write that comes late does not bring a deleted key back.
func TestOldCopyDoesNotBringAKeyBack(t *testing.T) {
	var a LWWMap[string, int]
	old := a.Put(clock.Timestamp{Time: 1, Node: "a"}, "k", 1)
	a.Delete(clock.Timestamp{Time: 2, Node: "a"}, "k")
	require.Equal(t, 1, a.Stable(a.Context()))
	a.Merge(old)
	require.Zero(t, a.Len())
	var b LWWMap[string, int]
	lost := b.Put(clock.Timestamp{Time: 1, Node: "b"}, "l", 1)
	b.Merge(a.Put(clock.Timestamp{Time: 3, Node: "a"}, "l", 2))
	require.EqualValues(t, 1, b.Context().Get("b"), "an overwritten write is still one that others may lack")
	a.Merge(lost)
	v, _ := a.Get("l")
	require.Equal(t, 2, v)
}
