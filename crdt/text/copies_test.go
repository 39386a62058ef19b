package text

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
)

// deleteForGood deletes characters as a step of its own, and collects them. An undo must then copy them.
func deleteForGood(t *testing.T, h *History, pos, n int) {
	t.Helper()
	h.Commit()
	_, err := h.Delete(pos, n)
	require.NoError(t, err)
	h.Commit()
	h.text.Stable(h.text.Version(), h.text.Version())
}

func requireAt(t *testing.T, x *Text, a Anchor, want int) {
	t.Helper()
	pos, err := x.Position(a)
	require.NoError(t, err)
	require.Equal(t, want, pos)
}

// Both delete "cd". One copies it and deletes the copy, so the other's undo has nothing to restore.
func TestUndoLeavesADeletedCopyAlone(t *testing.T) {
	var x, y Text
	require.NoError(t, y.Merge(insert(t, &x, "a", 0, "abcd")))
	hx, hy := NewHistory(&x, "a"), NewHistory(&y, "b")
	for _, h := range []*History{hx, hy} {
		_, err := h.Delete(2, 2)
		require.NoError(t, err)
	}
	exchange(t, &x, &y)
	x.Stable(x.Version(), x.Version())
	require.NoError(t, y.Merge(recode(t, undo(t, hx))))
	require.NoError(t, y.Merge(remove(t, &x, "a", 2, 2)))
	require.True(t, undo(t, hy).IsEmpty())
}

func TestOnlyTheLatestCopiesAreRemembered(t *testing.T) {
	testsize.Long(t)
	var x Text
	h := NewHistory(&x, "a")
	insert(t, &x, "a", 0, "x")
	first, recent := x.Anchor(0, false), Anchor{}
	for i := range maxCopies {
		if i == maxCopies-maxCopies/2 {
			recent = x.Anchor(0, false)
		}
		deleteForGood(t, h, 0, 1)
		undo(t, h)
	}
	require.Len(t, x.copies, maxCopies/2)
	requireAt(t, &x, recent, 0)
	_, err := x.Position(first)
	require.ErrorIs(t, err, ErrRange)
}

func TestMalformedOriginalsMakeNoCycle(t *testing.T) {
	var x Text
	insert(t, &x, "a", 0, "a")
	insert(t, &x, "b", 1, "b")
	require.NoError(t, x.Merge(recode(t, Delta{op: op{id: "a", seq: 2, span: span{"b", 1, 1}}})))
	require.NoError(t, x.Merge(recode(t, Delta{op: op{id: "b", seq: 2, span: span{"a", 1, 1}}})))
	require.Len(t, x.copies, 1)
	for _, o := range []op{
		{id: "a", seq: 2, span: span{"a", 1, 1}},
		{id: "a", seq: 2, span: span{"b", 1, 2}},
		{id: "a", seq: 9, span: span{"b", 1, 1}, spans: []span{{"b", 5, 1}}},
	} {
		b, err := Delta{op: o}.MarshalBinary()
		require.NoError(t, err)
		require.ErrorIs(t, new(Delta).UnmarshalBinary(b), wire.ErrMalformed)
	}
}

// The edits that Rewind takes back leave no trace in the History, the anchors or the editor.
func TestRewind(t *testing.T) {
	var x Text
	var editor []rune
	x.Watch(func(c Change) { editor = slices.Replace(editor, c.Pos, c.Pos+c.Deleted, []rune(c.Inserted)...) })
	insert(t, &x, "z", 0, "¡")
	h := NewHistory(&x, "a")
	_, err := h.Insert(1, "hello")
	require.NoError(t, err)
	anchor := x.Anchor(4, false)
	deleteForGood(t, h, 3, 3)
	undo(t, h)
	x.Stable(x.Version(), x.Version()) // the encoding no longer names the originals
	saved := whole(t, &x)

	_, err = h.Insert(3, "refused")
	require.NoError(t, err)
	failure := errors.New("returned")
	require.Equal(t, failure, x.Rewind(func() error {
		b, err := Delta{}.MarshalBinary()
		require.NoError(t, errors.Join(err, x.UnmarshalBinary(b), x.Merge(saved)))
		return failure
	}))
	require.Equal(t, "¡hello", string(editor))
	requireAt(t, &x, anchor, 4)

	insert(t, &x, "a", 6, " world") // has the names of "rejected"
	undo(t, h)
	require.Equal(t, "¡ world", x.String())
	require.Equal(t, x.String(), string(editor))
}
