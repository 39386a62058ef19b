package text

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// Runs that span many entries, or several pages, are split, deleted and collected. A second replica follows.
func TestLongRunsAreFoundAfterCollections(t *testing.T) {
	for seed := range testsize.Seeds(t, 60, 3000) {
		rng := rand.New(rand.NewPCG(seed, 5))
		longest, steps := 5*stride, 80
		if seed%10 == 9 {
			longest, steps = 2*stride*pageSize, 25
		}
		var x, y Text
		for range steps {
			pos := rng.IntN(x.Len() + 1)
			switch rng.IntN(5) {
			case 0, 1:
				require.NoError(t, y.Merge(insert(t, &x, "a", pos, strings.Repeat("x", 1+rng.IntN(1+rng.IntN(longest))))))
			case 2, 3:
				require.NoError(t, y.Merge(remove(t, &x, "a", pos, rng.IntN(x.Len()-pos+1))))
			default:
				x.Stable(x.Version(), x.Version())
				y.Stable(x.Version(), x.Version())
			}
			require.NoError(t, x.check(), "seed %d", seed)
			require.Equal(t, x.Len(), y.Len(), "seed %d", seed)
		}
		exchange(t, &x, &y)
	}
}

func TestGapEndsAtTheNextCharacter(t *testing.T) {
	var x Text
	const long = 3 * stride * pageSize
	insert(t, &x, "a", 0, "<>")
	insert(t, &x, "a", 1, strings.Repeat("x", long))
	insert(t, &x, "a", 0, "!")
	remove(t, &x, "a", 2, long)
	require.Equal(t, long, x.Stable(x.Version(), x.Version()))
	h := x.known("a")
	require.EqualValues(t, long, x.gap(h, 3, 2*long))
	require.EqualValues(t, long-1, x.gap(h, 3, long-1))
	require.EqualValues(t, 7, x.gap(h, long+4, 7))
}

// An author has typed and collected four billion characters, and goes on.
func TestLongLivedTextIsLoaded(t *testing.T) {
	const collected = 4_000_000_000
	past := clock.VectorOf(map[id]uint64{"a": collected})
	var x, y Text
	require.NoError(t, x.Merge(Delta{upto: past, gone: past}))
	follower := x.Clone()
	require.NoError(t, follower.Merge(recode(t, insert(t, &x, "a", 0, "still here"))))
	require.NoError(t, y.Merge(whole(t, &x)))
	require.Equal(t, "still here", y.String())
	require.Equal(t, "still here", follower.String())
	entries := 0
	for _, page := range y.replicas[1].table.pages {
		entries += len(page)
	}
	require.LessOrEqual(t, entries, pageSize)

	var many clock.Vector
	for i := range maxNews/collected + 1 {
		many.Set(id(rune('b'+i)), collected)
	}
	require.ErrorIs(t, y.Merge(Delta{upto: many}), ErrTooLarge)
}
