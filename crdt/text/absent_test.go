package text

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// whole returns the whole text as it arrives at another replica.
func whole(t require.TestingT, x *Text) Delta {
	d, err := x.Since(clock.Vector{})
	require.NoError(t, err)
	return recode(t, d)
}

func remove(t require.TestingT, x *Text, by id, pos, n int) Delta {
	d, err := x.Delete(by, pos, n)
	require.NoError(t, err)
	return d
}

// collectedWithout returns the text "hello", which has collected "???", and a replica that still has "hello???".
func collectedWithout(t require.TestingT) (x, old *Text) {
	x, old = &Text{}, &Text{}
	require.NoError(t, old.Merge(insert(t, x, "a", 0, "hello???")))
	remove(t, x, "b", 5, 3)
	require.Equal(t, 3, x.Stable(x.Version(), x.Version()))
	return x, old
}

// repair does the two steps of the package comment, and requires the text that results.
func repair(t *testing.T, x, old *Text, want string) {
	t.Helper()
	require.NoError(t, old.Merge(whole(t, x)))
	require.NoError(t, x.Merge(whole(t, old)))
	exchange(t, x, old)
	require.Equal(t, want, x.String())
}

func TestNewReplicaThatHasTypedGetsTheText(t *testing.T) {
	x, _ := collectedWithout(t)
	var fresh Text
	insert(t, &fresh, "n", 0, " world")
	exchange(t, x, &fresh)
	require.Equal(t, "hello world", x.String())
}

func TestTypingBesideCollectedCharactersIsKept(t *testing.T) {
	for _, by := range []id{"a", "old"} { // a continues its own run
		for pos := 6; pos <= 8; pos++ {
			x, old := collectedWithout(t)
			require.ErrorIs(t, x.Merge(insert(t, old, by, pos, "!")), ErrBehind)
			require.ErrorIs(t, x.Merge(whole(t, old)), ErrBehind, "the sender must learn of the deletion first")
			require.NoError(t, x.check())
			require.Equal(t, "hello", x.String())
			third := x.Clone()
			repair(t, x, old, "hello!")
			require.NoError(t, third.Merge(insert(t, x, "b", 5, " ")), "the tombstones get no further children")

			remove(t, x, "b", 5, 2)
			require.Greater(t, x.Stable(x.Version(), x.Version()), 2, "the tombstones are collected again")
		}
	}
}

func TestUndoOfCollectedCharactersIsKept(t *testing.T) {
	x, old := collectedWithout(t)
	h := NewHistory(old, "old")
	deletion, err := h.Delete(6, 1)
	require.NoError(t, err)
	restoration := undo(t, h)
	require.NoError(t, x.Merge(deletion))
	require.ErrorIs(t, x.Merge(restoration), ErrBehind)
	require.NoError(t, old.Merge(whole(t, x)))
	difference, err := old.Since(x.Version())
	require.NoError(t, err)
	require.ErrorIs(t, x.Merge(difference), ErrBehind)
	backup := x.Clone()
	repair(t, x, old, "hello?")

	x.Stable(x.Version(), x.Version()) // no list of restorations names the character any more
	repair(t, x, backup, "hello?")
}

func TestAbsentReplicaLearnsOfAnUndo(t *testing.T) {
	var x Text
	insert(t, &x, "a", 0, "hello")
	h := NewHistory(&x, "a")
	_, err := h.Delete(1, 3)
	require.NoError(t, err)
	old := x.Clone()
	undo(t, h)
	x.Stable(x.Version(), x.Version())
	repair(t, &x, old, "hello")
}

// Characters are deleted, restored and deleted again. Two old copies saw them before and after the restoration.
func TestOldCopiesDoNotReviveEachOther(t *testing.T) {
	var x Text
	insert(t, &x, "a", 0, "hello???")
	before := x.Clone()
	h := NewHistory(&x, "a")
	_, err := h.Delete(5, 3)
	require.NoError(t, err)
	undo(t, h)
	after := x.Clone()
	remove(t, &x, "a", 5, 3)
	require.Equal(t, 3, x.Stable(x.Version(), x.Version()))
	require.NoError(t, before.Merge(whole(t, &x)))
	require.NoError(t, before.Merge(whole(t, after)))
	repair(t, before, after, "hello")
}

// A difference that is late repeats operations whose characters have been collected since.
func TestLateDifferenceIsHarmless(t *testing.T) {
	var x, y Text
	require.NoError(t, y.Merge(insert(t, &x, "a", 0, "ab")))
	insert(t, &x, "b", 2, "c")
	insert(t, &x, "b", 1, "d")
	late, err := x.Since(y.Version())
	require.NoError(t, err)
	remove(t, &x, "a", 1, 3)
	exchange(t, &x, &y)
	require.Equal(t, 3, y.Stable(y.Version(), y.Version()))
	require.NoError(t, y.Merge(late))
	require.Equal(t, "a", y.String())
}

// A new replica asks two replicas for the text. The first response is from an old copy.
func TestDifferenceDeletesWhatAnOldCopyBrought(t *testing.T) {
	x, old := collectedWithout(t)
	var fresh Text
	require.NoError(t, x.Merge(insert(t, &fresh, "n", 0, "!")))
	d, err := x.Since(fresh.Version())
	require.NoError(t, err)
	require.NoError(t, fresh.Merge(whole(t, old)))
	require.NoError(t, fresh.Merge(d))
	require.Equal(t, "hello!", fresh.String())
}

func TestTextsThatCollectedApartDoNotMerge(t *testing.T) {
	x, y := collectedWithout(t)
	remove(t, y, "c", 0, 1)
	y.Stable(y.Version(), y.Version())
	require.ErrorIs(t, x.Merge(whole(t, y)), ErrBehind)
	require.ErrorIs(t, y.Merge(whole(t, x)), ErrBehind)
	require.Equal(t, "hello", x.String())
	require.Equal(t, "ello???", y.String())
}

// Each line is the parent of the line above it, so one character needs all of them.
func TestLongChainOfAncestorsIsPutBack(t *testing.T) {
	var x Text
	const line = "something happened\n"
	lines := testsize.N(20_000, 200_000)
	for range lines {
		insert(t, &x, "a", 0, line)
	}
	old := x.Clone()
	remove(t, &x, "a", 0, x.Len())
	require.Equal(t, lines*len(line), x.Stable(x.Version(), x.Version()))
	insert(t, old, "old", 1, "!")
	repair(t, &x, old, "!")
}

// restorable is a site with a backup, and an editor that follows the text by Watch.
type restorable struct {
	site
	backup *Text
	lost   clock.Vector // its version before the latest restore
	editor []rune
}

// load replaces the text.
func (s *restorable) load(t *testing.T, from *Text) {
	t.Helper()
	s.lost.Merge(s.text.Version())
	s.text = Text{}
	require.NoError(t, s.text.Merge(whole(t, from)))
	s.history, s.editor = NewHistory(&s.text, s.id), []rune(s.text.String())
	s.text.Watch(func(c Change) { s.editor = slices.Replace(s.editor, c.Pos, c.Pos+c.Deleted, []rune(c.Inserted)...) })
}

// pull merges the changes of another text. If the difference is rejected, it merges the whole text.
func (s *restorable) pull(t *testing.T, from *Text) error {
	t.Helper()
	d, err := from.Since(s.text.Version())
	if err == nil {
		err = s.text.Merge(recode(t, d))
	}
	if errors.Is(err, ErrBehind) {
		err = s.text.Merge(whole(t, from))
	}
	return err
}

// Sites return from backups and go on typing, while the others rely on their earlier words and collect. All end with
// the text of a replica that never collects. One site is never restored.
func TestOldCopiesConverge(t *testing.T) {
	rejections := 0
	for seed := range testsize.Seeds(t, 25, 20_000) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { rejections += playOldCopies(t, rand.New(rand.NewPCG(seed, 4))) })
	}
	if testsize.FixedSample() {
		require.NotZero(t, rejections, "no site depended on a collected character")
	}
}

func playOldCopies(t *testing.T, rng *rand.Rand) (rejections int) {
	sites := make([]*restorable, 3+rng.IntN(2))
	for i := range sites {
		sites[i] = &restorable{site: site{id: id(strings.Repeat("s", i+1))}}
		sites[i].load(t, &Text{})
		for _, o := range sites[:i] {
			o.stability.Join(sites[i].id)
			sites[i].stability.Join(o.id)
		}
	}
	var keeper Text
	var deltas []Delta
	for range 500 {
		s, o := sites[rng.IntN(len(sites))], sites[rng.IntN(len(sites))]
		var err error
		switch what := rng.IntN(40); {
		case what < 5:
			s.text.Plain(!s.text.Version().Covers(s.lost))
			if d := drawEdit(t, rng, &s.site); !d.IsEmpty() {
				require.NoError(t, keeper.Merge(d))
				deltas, s.backup = append(deltas, d), s.text.Clone() // an older backup would repeat its numbers
			}
		case what < 7 && s != sites[0] && s.backup != nil:
			s.load(t, s.backup)
		case what < 12 && len(deltas) > 0:
			err = s.text.Merge(recode(t, deltas[max(len(deltas)-1-rng.IntN(4), 0)]))
		default:
			err = s.pull(t, &o.text)
			s.stability.AckStable(o.id, o.text.Version(), o.text.frontier)
			s.collect()
		}
		if err != nil {
			require.ErrorIs(t, err, ErrBehind)
			rejections++
		}
		require.NoError(t, s.text.check())
		require.Equal(t, s.text.String(), string(s.editor))
		for _, x := range sites {
			if x.text.Version().Compare(s.text.Version()) == clock.Equal {
				require.Equal(t, x.text.String(), s.text.String())
			}
		}
	}
	for range 3 {
		for _, s := range sites {
			for _, o := range sites {
				_ = s.pull(t, &o.text) // a rejected text merges in the next round
			}
		}
	}
	for _, s := range sites {
		require.Equal(t, keeper.Version(), s.text.Version())
		require.Equal(t, keeper.String(), s.text.String())
	}
	return rejections
}
