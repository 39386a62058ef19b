package text

import (
	"runtime"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// keystrokes returns the deltas of n edits, of which every fourth deletes.
func keystrokes(t require.TestingT, text *Text, n int) []Delta {
	deltas := make([]Delta, n)
	for i := range deltas {
		var err error
		if i%4 == 3 {
			deltas[i], err = text.Delete("a", text.Len()/3, 1)
		} else {
			deltas[i], err = text.Insert("a", text.Len()/2, "x")
		}
		require.NoError(t, err)
	}
	return deltas
}

// joinByCopy is the obvious definition of Join.
func joinByCopy(deltas ...Delta) (j Delta) {
	for i := range deltas {
		j.add(&deltas[i])
	}
	return j
}

func encodingOf(d Delta) []byte {
	b, _ := d.MarshalBinary() // never fails
	return b
}

func TestRepeatedJoinTakesLinearMemory(t *testing.T) {
	testsize.OneGoroutine(t)
	for _, n := range []int{2000, 200_000} {
		var typed Text
		deltas := keystrokes(t, &typed, n)
		var joined Delta
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for _, d := range deltas {
			joined = joined.Join(d)
		}
		runtime.ReadMemStats(&after)
		require.Less(t, int(after.TotalAlloc-before.TotalAlloc)/n, 1024, "%d keystrokes", n)
		var other Text
		require.NoError(t, other.Merge(joined))
		require.Equal(t, typed.String(), other.String())
	}
}

func TestJoinAgreesWithACopyAndChangesNoEarlierResult(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		deltas := keystrokes(t, new(Text), 12)
		got := append([]Delta{{}, joinByCopy(deltas...), joinByCopy(deltas[:5]...)}, deltas[:4]...)
		want := append([]Delta(nil), got...)
		for range rapid.IntRange(1, 12).Draw(t, "joins") {
			place := rapid.IntRange(0, len(got)-1)
			a, b := place.Draw(t, "a"), place.Draw(t, "b")
			got, want = append(got, got[a].Join(got[b])), append(want, joinByCopy(want[a], want[b]))
		}
		for i := range got {
			require.Equal(t, want[i], got[i])
		}
	})
}

func TestGoroutinesMayExtendOneDelta(t *testing.T) {
	deltas := keystrokes(t, new(Text), 40)
	var shared Delta
	for _, d := range deltas[:30] {
		shared = shared.Join(d)
	}
	start := joinByCopy(deltas[:30]...)
	var wg sync.WaitGroup
	for _, d := range deltas[30:] {
		wg.Go(func() {
			assert.Equal(t, encodingOf(joinByCopy(start, d)), encodingOf(shared.Join(d)))
			assert.Equal(t, encodingOf(joinByCopy(d, start)), encodingOf(d.Join(shared)))
			assert.NoError(t, new(Text).Merge(shared))
		})
	}
	wg.Wait()
	require.Equal(t, encodingOf(start), encodingOf(shared))
}
