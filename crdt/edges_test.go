package crdt_test

import (
	"encoding/binary"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/internal/crdtview"
	"github.com/coterie-go/coterie/internal/wire"
)

func TestOperationsWithoutAnEffectHaveEmptyDeltas(t *testing.T) {
	var counter crdt.BoundedCounter
	moved, err := counter.Transfer("a", "b", 0)
	require.NoError(t, err)
	require.Zero(t, moved)
	counter.Inc("a", 1)
	require.NoError(t, counter.UnmarshalBinary(bytesOf(t, moved)))
	require.Zero(t, counter.Value())

	var list crdt.List[string]
	list.Insert("a", 0, "x")
	require.Zero(t, list.Delete(-1))

	var register crdt.LWWRegister[string]
	register.Set(at(2, "a"), "new")
	require.Zero(t, register.Set(at(1, "a"), "old"))

	var set cart
	set.Add("a", "x")
	set.Clear()
	require.Zero(t, set.Clear())

	_, ok := new(crdt.DeltaLog).Accept("a", 0, 1)
	require.False(t, ok)
}

func TestCountersAtTheirEdges(t *testing.T) {
	var causal crdt.CausalCounter
	causal.Add("a", -5)
	causal.Add("a", 1)
	require.EqualValues(t, -4, causal.Value())

	var original crdt.GCounter
	original.Inc("a", 1)
	original.Inc("a", 1)
	assigned := original
	assigned.Inc("a", 1)
	require.EqualValues(t, 2, original.Value(), "copies with one replica are independent")
}

func TestEmptyStringIsAnElementAndAnID(t *testing.T) {
	var grown crdt.GSet[string]
	require.NoError(t, grown.UnmarshalBinary(bytesOf(t, grown.Add(""))))
	var set, peer cart
	peer.Merge(set.Add("", ""))
	peer.Merge(set.Remove(""))
	require.Zero(t, peer.Len())
}

// Late deltas split the chunks of a replica, and removals in the middle join them again.
func TestChunksSplitAndJoin(t *testing.T) {
	var writer, set crdt.ORSet[int]
	deltas := make([]crdt.ORSet[int], 3*256+1)
	for i := range deltas {
		deltas[i] = writer.Add("a", i)
	}
	for _, delta := range slices.Backward(deltas) {
		set.Merge(delta)
	}
	for _, i := range []int{len(deltas) - 1, 300} {
		set.Merge(writer.Remove(i))
		require.Equal(t, bytesOf(t, writer), bytesOf(t, set))
	}
	for e := range writer.All() {
		if e%16 != 0 {
			set.Merge(writer.Remove(e))
		}
	}
	require.Equal(t, bytesOf(t, writer), bytesOf(t, set))
	require.Equal(t, 48, set.Clone().Len())
}

func TestDotsOutOfRangeAreRejected(t *testing.T) {
	var set cart
	set.Add("a", "x")
	set.Add("a", "y")
	state := bytesOf(t, set)
	digest, err := cart{}.AppendDigest(nil)
	require.NoError(t, err)
	for _, gap := range []uint64{clock.MaxTime, math.MaxUint64} {
		lastDot := append(binary.AppendUvarint(nil, gap), 1, 'y')
		require.ErrorIs(t, set.UnmarshalBinary(slices.Concat(state[:len(state)-3], lastDot)), wire.ErrMalformed)

		hash := make([]byte, 8)
		_, err := set.Diff(slices.Concat(digest, []byte{1, 'a', 2, 1}, hash, binary.AppendUvarint(nil, gap), hash))
		require.ErrorIs(t, err, wire.ErrMalformed)
	}
}

func TestDeletionWinsAtAnEqualTime(t *testing.T) {
	var a, b crdt.LWWMap[string, int]
	put, deleted := a.Put(at(1, "a"), "k", 1), b.Delete(at(1, "a"), "k")
	a.Merge(deleted)
	b.Merge(put)
	require.Zero(t, a.Len()+b.Len())
}

// older is a struct that later versions of a program extend. Their bytes come from strings, which are encoded as they are.
type older = struct{ A int }

func TestMoreFieldsWinAtAnEqualTime(t *testing.T) {
	var merged, read crdt.LWWMap[older, older]
	var state []byte
	for _, value := range []string{`{"A":99999999,"B":":::"}`, `{"A":1,"B":1,"C":1}`} {
		state = bytesOf(t, new(crdt.LWWMap[string, string]).Put(at(1, "a"), `{"A":1}`, value))
		require.NoError(t, read.UnmarshalBinary(state))
		merged.Merge(read)
	}
	require.Equal(t, state, bytesOf(t, merged))
}

func TestKeysWithUnknownFieldsAreCollectedTogether(t *testing.T) {
	var newer crdt.LWWMap[string, string]
	newer.Put(at(1, "a"), `{"A":1,"B":1}`, `{"A":1}`)
	newer.Delete(at(2, "a"), `{"A":1,"B":2}`)
	var m crdt.LWWMap[older, older]
	require.NoError(t, m.UnmarshalBinary(bytesOf(t, newer)))
	clone := m.Clone()
	require.Zero(t, m.Stable(m.Context()))
	m.Delete(at(3, "a"), older{1})
	require.Equal(t, 1, m.Stable(m.Context()))
	delta := m.Put(at(4, "a"), older{1}, older{})
	require.Equal(t, bytesOf(t, delta), bytesOf(t, m))
	require.Equal(t, bytesOf(t, newer), bytesOf(t, clone))
}

// Package gossip caches the hashes of the entries in the map.
func TestHashesFollowClonesAndCollections(t *testing.T) {
	entries := func(m *crdt.LWWMap[string, int]) (n int) {
		view, _ := crdtview.Of(m)
		_, err := view.Select(func(crdtview.Entry) bool { n++; return false })
		require.NoError(t, err)
		return n
	}
	var m crdt.LWWMap[string, int]
	m.Delete(at(1, "a"), "k")
	require.Equal(t, 1, entries(&m))
	new(m.Clone()).Put(at(2, "a"), "other", 1)
	require.Equal(t, 1, entries(&m))
	m.Stable(m.Context())
	require.Zero(t, entries(&m))
}

func TestSmallSetYieldsNaNAsAMapDoes(t *testing.T) {
	var set crdt.ORSet[float64]
	set.Add("a", math.NaN())
	require.Len(t, slices.Collect(set.All()), 1)
}
