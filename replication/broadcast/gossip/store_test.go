package gossip

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestMissingMessagesAgreeWithAScan(t *testing.T) {
	numbers := rapid.SliceOfDistinct(rapid.Uint64Range(1, 20), rapid.ID)
	rapid.Check(t, func(t *rapid.T) {
		var peer heard
		for _, n := range numbers.Draw(t, "the peer has") {
			peer.add(n)
		}
		var s store
		s.init()
		for _, n := range numbers.Draw(t, "arrivals") {
			s.add(&rumor{id: id{number: n}}, time.Time{}, 1)
			s.evict(time.Time{}, 5*overhead)
			want := slices.DeleteFunc(slices.Clone(s.kept()), func(r *rumor) bool { return peer.has(r.number) })
			require.ElementsMatch(t, want, appendMissing(nil, s.bySource[source{}], peer.spans, nil))
		}
		s.evict(time.Time{}, 0)
		require.Empty(t, s.bySource)
	})
}

func TestNumberedAgreesWithASortedSlice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var n numbered
	var want []*rumor
	for step := range 40 * pageSize {
		number := random.Uint64N(8 * pageSize)
		if step < 2*pageSize { // these arrive in order
			number = 2 * uint64(step)
		}
		i, found := slices.BinarySearchFunc(want, number, func(r *rumor, number uint64) int { return cmp.Compare(r.number, number) })
		require.Equal(t, found, n.has(number))
		if found {
			n = n.without(want[i])
			want = slices.Delete(want, i, i+1)
		} else {
			want = slices.Insert(want, i, &rumor{id: id{number: number}})
			n = n.with(want[i])
		}
	}
	require.Equal(t, want, slices.Concat(n.pages...))
	require.Equal(t, len(want), n.count)
	for _, page := range n.pages {
		require.LessOrEqual(t, len(page), pageSize)
	}
	for _, i := range random.Perm(len(want)) {
		n = n.without(want[i])
	}
	require.Empty(t, n.pages)
}
