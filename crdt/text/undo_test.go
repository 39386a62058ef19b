package text

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// exchange gives each of two texts what it lacks of the other, and what waited there for that.
func exchange(t require.TestingT, x, y *Text) {
	for x.Version().Compare(y.Version()) != clock.Equal {
		d, err := x.Since(y.Version())
		require.NoError(t, err)
		require.NoError(t, y.Merge(recode(t, d)))
		x, y = y, x
	}
	require.NoError(t, x.check())
	require.NoError(t, y.check())
	require.Equal(t, x.String(), y.String())
}

func undo(t require.TestingT, h *History) Delta {
	d, ok, err := h.Undo()
	require.True(t, ok)
	require.NoError(t, err)
	return d
}

// Two people delete parts that overlap, and both take it back: the text is there once, whoever hears of what and when.
func TestUndoOfOverlappingDeletions(t *testing.T) {
	for _, when := range []int{0, 1, 2, 3, 7} { // bit 0: they exchange before the undos, bit 1: between them, bit 2: they collect
		var x, y Text
		require.NoError(t, y.Merge(insert(t, &x, "a", 0, "abcdef")))
		hx, hy := NewHistory(&x, "a"), NewHistory(&y, "b")
		_, err := hx.Delete(1, 3)
		require.NoError(t, err)
		_, err = hy.Delete(2, 3)
		require.NoError(t, err)
		if when&1 != 0 {
			exchange(t, &x, &y)
			require.Equal(t, "af", x.String())
		}
		if all := x.Version(); when&4 != 0 {
			x.Stable(all, all)
			y.Stable(all, all)
		}
		undo(t, hx)
		if when&2 != 0 {
			exchange(t, &x, &y)
		}
		undo(t, hy)
		exchange(t, &x, &y)
		require.Equal(t, "abcdef", x.String())
		_, ok, err := hx.Redo()
		require.True(t, ok)
		require.NoError(t, err)
		exchange(t, &x, &y)
		require.Equal(t, "aef", x.String())
	}
}

// Anchors lead to characters that were deleted and came back, at every replica, also after a collection.
func TestAnchorsSurviveAnUndoneDeletion(t *testing.T) {
	var x, y Text
	require.NoError(t, y.Merge(insert(t, &x, "a", 0, "hello world")))
	h := NewHistory(&x, "a")
	anchor := x.Anchor(8, false)
	for _, collected := range []bool{false, true} {
		_, err := h.Delete(5, 6)
		require.NoError(t, err)
		h.Commit()
		exchange(t, &x, &y)
		if collected {
			all := x.Version()
			x.Stable(all, all)
			y.Stable(all, all)
		}
		undo(t, h)
		exchange(t, &x, &y)
		require.Equal(t, "hello world", x.String())
		for _, at := range []*Text{&x, &y} {
			pos, err := at.Position(anchor)
			require.NoError(t, err)
			require.Equal(t, 8, pos)
		}
	}
}

// Each undo gives back the text before a step, and each redo the text after it, whatever was collected in between.
func TestUndoAndRedoAreExact(t *testing.T) {
	testsize.Checks(t, 500, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		var x, y Text
		h := NewHistory(&x, "a")
		texts := []string{""}
		collect := func() {
			if rapid.IntRange(0, 3).Draw(t, "collect") == 0 {
				exchange(t, &x, &y)
				x.Stable(x.Version(), clock.Vector{})
				y.Stable(x.Version(), clock.Vector{})
				if rapid.Bool().Draw(t, "settled") {
					x.Stable(x.Version(), x.Version())
					y.Stable(x.Version(), x.Version())
				}
			}
		}
		for range rapid.IntRange(1, 8).Draw(t, "steps") {
			for range rapid.IntRange(1, 4).Draw(t, "edits") {
				pos := rapid.IntRange(0, x.Len()).Draw(t, "pos")
				if n := min(x.Len()-pos, 3); n > 0 && rapid.Bool().Draw(t, "delete") {
					_, err := h.Delete(pos, rapid.IntRange(1, n).Draw(t, "n"))
					require.NoError(t, err)
				} else {
					_, err := h.Insert(pos, rapid.StringOfN(rapid.RuneFrom([]rune("abä")), 1, 4, -1).Draw(t, "s"))
					require.NoError(t, err)
				}
				collect()
			}
			h.Commit()
			texts = append(texts, x.String())
		}
		at := len(texts) - 1
		for range rapid.IntRange(1, 20).Draw(t, "turns") {
			if back := rapid.Bool().Draw(t, "back"); back && at > 0 {
				undo(t, h)
				at--
			} else if !back && at < len(texts)-1 {
				_, ok, err := h.Redo()
				require.True(t, ok)
				require.NoError(t, err)
				at++
			}
			require.NoError(t, x.check())
			require.Equal(t, texts[at], x.String())
			collect()
		}
		exchange(t, &x, &y)
	})
}

func TestPlainUndo(t *testing.T) {
	var x Text
	h := NewHistory(&x, "a")
	_, err := h.Insert(0, "hello")
	require.NoError(t, err)
	h.Commit()
	_, err = h.Delete(1, 3)
	require.NoError(t, err)
	x.Plain(true)
	b, err := undo(t, h).MarshalBinary()
	require.NoError(t, err)
	require.EqualValues(t, format, b[0])
	require.Equal(t, "hello", x.String())
}

// The version of many authors is a copy, not a computation.
func TestVersionOfManyAuthors(t *testing.T) {
	var x Text
	want := map[coterie.NodeID]uint64{}
	for i := range 2000 {
		id := coterie.NodeID(rune('a' + i*7919%2000))
		insert(t, &x, id, 0, "x")
		want[id]++
	}
	require.Equal(t, clock.VectorOf(want), x.Version())
	require.LessOrEqual(t, testing.AllocsPerRun(10, func() { x.Version() }), 2.0)
}
