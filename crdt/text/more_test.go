package text

import (
	"bytes"
	"compress/flate"
	"encoding/hex"
	"flag"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

var update = flag.Bool("update", false, "write the golden files again")

func insert(t require.TestingT, x *Text, by id, pos int, s string) Delta {
	d, err := x.Insert(by, pos, s)
	require.NoError(t, err)
	return d
}

// Every way in which three replicas make four edits of a text of two characters, each edit after any of the earlier
// ones came, with or without what those build on, ends as the tree says (reearth/ygo#160, y-crdt/y-octo#53,
// automerge/automerge-classic#34).
func TestAllInterleavingsOfFourEdits(t *testing.T) {
	type state struct {
		texts  [3]*Text
		models [3]*oracle
	}
	var base Text
	model := newOracle()
	first := insert(t, &base, "base", 0, "xy")
	model.insert("base", 0, "xy")
	edits := []func(x *Text, o *oracle, by id) (Delta, error){
		func(x *Text, o *oracle, by id) (Delta, error) {
			o.insert(by, 1, "12")
			return x.Insert(by, 1, "12")
		},
		func(x *Text, o *oracle, by id) (Delta, error) {
			o.remove(by, 0, 1)
			return x.Delete(by, 0, 1)
		},
	}
	count, skip := 0, testsize.N(3, 1)
	if testsize.Reduced() {
		skip = 97
	}
	var descend func(s state, deltas []Delta, made []*oracle, used int)
	descend = func(s state, deltas []Delta, made []*oracle, used int) {
		n := len(deltas)
		if n == 4 {
			if count++; count%skip != 0 {
				return
			}
			all := newOracle()
			for i := range s.models {
				all.merge(s.models[i])
			}
			for i := range s.texts {
				x := s.texts[i].Clone()
				mergeWaiting(t, x, s.texts[i])
				for j := range deltas {
					require.NoError(t, x.Merge(deltas[3-j]))
				}
				require.Zero(t, x.Pending())
				require.Equal(t, all.text(), x.String())
			}
			return
		}
		for by := range min(used+1, 3) {
			for mask := range 1 << n {
				for _, edit := range edits {
					next := s
					x, o := s.texts[by].Clone(), newOracle()
					mergeWaiting(t, x, s.texts[by])
					o.merge(s.models[by])
					before := x.Version()
					for m := range n {
						if mask>>m&1 == 1 {
							require.NoError(t, x.Merge(deltas[m]))
						}
					}
					if mask > 0 && x.Version().Compare(before) == clock.Equal {
						continue // nothing new
					}
					// The model has what the text has taken: an edit that waits for another is not there.
					for m := range n {
						if x.Version().Contains(clock.Dot{Node: deltas[m].op.id, Seq: uint64(deltas[m].op.last())}) {
							o.merge(made[m])
						}
					}
					known := newOracle()
					known.merge(o)
					d, err := edit(x, o, ids[by])
					if err != nil {
						continue
					}
					require.Equal(t, o.text(), x.String())
					next.texts[by], next.models[by] = x, o
					descend(next, append(deltas[:n:n], d), append(made[:n:n], o.since(known)), max(used, by+1))
				}
			}
		}
	}
	var s state
	for i := range s.texts {
		s.texts[i], s.models[i] = &Text{}, newOracle()
		require.NoError(t, s.texts[i].Merge(first))
		s.models[i].merge(model)
	}
	descend(s, nil, nil, 0)
	t.Logf("%d histories", count)
}

// Runs typed at one place at once stay in one piece, forwards, backwards and both (Fugue, Definition 4).
func TestRunsStayTogether(t *testing.T) {
	type way func(x *Text, by id, word string) []Delta
	forwards := func(x *Text, by id, word string) (ds []Delta) {
		for i, r := range word {
			ds = append(ds, insert(t, x, by, 3+i, string(r)))
		}
		return ds
	}
	backwards := func(x *Text, by id, word string) (ds []Delta) {
		for i := len(word) - 1; i >= 0; i-- {
			ds = append(ds, insert(t, x, by, 3, word[i:i+1]))
		}
		return ds
	}
	for _, first := range []way{forwards, backwards} {
		for _, second := range []way{forwards, backwards} {
			var base Text
			start := insert(t, &base, "base", 0, "in out")
			words := []string{"alpha", "bravo", "charlie"}
			var all []Delta
			for i, w := range words {
				var x Text
				require.NoError(t, x.Merge(start))
				if i == 0 {
					all = append(all, first(&x, ids[i], w)...)
				} else {
					all = append(all, second(&x, ids[i], w)...)
				}
			}
			for _, d := range all {
				require.NoError(t, base.Merge(d))
			}
			for _, w := range words {
				require.Contains(t, base.String(), w)
			}
		}
	}
}

func TestAnchorsMoveWithTheText(t *testing.T) {
	var x, y Text
	require.NoError(t, y.Merge(insert(t, &x, "a", 0, "hello world")))
	before, after := x.Anchor(6, false), x.Anchor(6, true)
	end, start := x.Anchor(11, false), x.Anchor(0, true)
	position := func(text *Text, a Anchor) int {
		p, err := text.Position(a)
		require.NoError(t, err)
		return p
	}
	require.NoError(t, x.Merge(insert(t, &y, "b", 6, "big ")))
	require.Equal(t, 10, position(&x, before))
	require.Equal(t, 6, position(&x, after))
	require.Equal(t, 15, position(&x, end))
	require.Equal(t, 0, position(&x, start))
	_, err := x.Delete("a", 3, 12)
	require.NoError(t, err)
	for _, a := range []Anchor{before, after, end} {
		require.Equal(t, 3, position(&x, a))
	}
	_, err = x.Position(Anchor{Char: clock.Dot{Node: "nobody", Seq: 1}})
	require.ErrorIs(t, err, ErrRange)
}

// Undoing everything leaves what others wrote; doing it again brings one's own back.
func TestUndoLeavesTheOthers(t *testing.T) {
	var x, y Text
	h := NewHistory(&x, "a")
	sync := func() {
		d, err := x.Since(y.Version())
		require.NoError(t, err)
		require.NoError(t, y.Merge(d))
		d, err = y.Since(x.Version())
		require.NoError(t, err)
		require.NoError(t, x.Merge(d))
		require.Equal(t, x.String(), y.String())
	}
	_, err := h.Insert(0, "one two three")
	require.NoError(t, err)
	h.Commit()
	sync()
	insert(t, &y, "b", 7, " [b's]")
	_, err = h.Delete(4, 9)
	require.NoError(t, err)
	_, err = h.Insert(4, "2")
	require.NoError(t, err)
	sync()
	require.Equal(t, "one 2 [b's]", x.String())
	_, ok, err := h.Undo()
	require.True(t, ok)
	require.NoError(t, err)
	sync()
	require.Equal(t, "one two [b's] three", x.String(), "b typed after the two")
	_, _, err = h.Undo()
	require.NoError(t, err)
	sync()
	require.NotContains(t, x.String(), "one")
	require.Contains(t, x.String(), "[b's]")
	for range 2 {
		_, ok, err = h.Redo()
		require.True(t, ok)
		require.NoError(t, err)
	}
	sync()
	require.Contains(t, x.String(), "[b's]")
	require.Contains(t, x.String(), "one 2")
	require.NotContains(t, x.String(), "two")
	_, ok, _ = h.Redo()
	require.False(t, ok)
}

// Deleted text is dropped in two steps, and not while a replica may still hang something on it. One that knows less than
// what was collected is rejected.
func TestStableDropsWhatIsDeletedEverywhere(t *testing.T) {
	var a, b, late Text
	start := insert(t, &a, "a", 0, "keep these words")
	require.NoError(t, b.Merge(start))
	require.NoError(t, late.Merge(start))
	d, err := a.Delete("a", 10, 6)
	require.NoError(t, err)
	insert(t, &b, "b", 4, "!")
	news, err := b.Since(a.Version())
	require.NoError(t, err)
	require.Zero(t, b.Stable(a.Version(), a.Version()), "b has not seen the deletion")
	require.NoError(t, b.Merge(d))
	require.NoError(t, a.Merge(news))
	all := a.Version()
	require.Zero(t, a.Stable(all, clock.Vector{}))
	insert(t, &a, "a", 11, "?") // beside what is deleted everywhere
	n := a.Stable(all, all)
	require.NotZero(t, n)
	require.NoError(t, a.check())
	require.Equal(t, "keep! these?", a.String())
	require.Zero(t, b.Stable(all, clock.Vector{}))
	news, err = a.Since(b.Version())
	require.NoError(t, err)
	require.NoError(t, b.Merge(news))
	require.NotZero(t, b.Stable(all, all))
	require.NoError(t, b.check())
	require.Equal(t, a.String(), b.String())

	_, err = a.Since(late.Version())
	require.ErrorIs(t, err, ErrBehind)
	require.Equal(t, "keep these words", late.String())
	whole, err := a.MarshalBinary()
	require.NoError(t, err)
	require.NoError(t, late.UnmarshalBinary(whole))
	require.Equal(t, a.String(), late.String())
	_, err = late.Since(start.version())
	require.ErrorIs(t, err, ErrBehind, "what was collected is known with the state")
}

func (d Delta) version() (v clock.Vector) {
	v.Set(d.op.id, uint64(d.op.last()))
	return v
}

func TestBadInputIsRejected(t *testing.T) {
	var x Text
	for _, f := range []func() (Delta, error){
		func() (Delta, error) { return x.Insert("a", 1, "x") },
		func() (Delta, error) { return x.Insert("a", -1, "x") },
		func() (Delta, error) { return x.Insert("a", 0, "\xff") },
		func() (Delta, error) { return x.Delete("a", 0, 1) },
		func() (Delta, error) { return x.Delete("a", 0, -1) },
	} {
		_, err := f()
		require.ErrorIs(t, err, ErrRange)
	}
	require.Zero(t, x.Len())
	require.Empty(t, x.String())
	insert(t, &x, "a", 0, "x")
	require.Error(t, x.Merge(Delta{op: op{id: "b", seq: 1, n: 1, text: "y", left: true}}))
	require.Equal(t, "x", x.String())
}

func TestTypingSeldomAllocates(t *testing.T) {
	if testsize.Race() {
		t.Skip("the race detector allocates")
	}
	var x Text
	pos := 0
	require.Less(t, testing.AllocsPerRun(10_000, func() {
		kept, _ = x.Insert("a", pos, "x")
		if pos++; pos%5 == 0 {
			kept, _ = x.Delete("a", pos-1, 1)
			pos--
		}
	}), 0.3)
}

var kept Delta

func goldenDeltas(t require.TestingT) map[string]Delta {
	var x, y Text
	first := insert(t, &x, "a", 0, "hellö world")
	require.NoError(t, y.Merge(first))
	deletion, err := x.Delete("a", 2, 5)
	require.NoError(t, err)
	require.NoError(t, x.Merge(insert(t, &y, "b", 5, ",")))
	whole, err := x.Since(clock.Vector{})
	require.NoError(t, err)
	part, err := x.Since(y.Version())
	require.NoError(t, err)
	h := NewHistory(&x, "a")
	_, err = h.Delete(0, 3)
	require.NoError(t, err)
	returned := undo(t, h)
	again, err := x.Since(clock.Vector{})
	require.NoError(t, err)
	_, err = h.Delete(0, 2)
	require.NoError(t, err)
	x.Stable(x.Version(), clock.Vector{})
	return map[string]Delta{
		"copied":    undo(t, h),
		"insertion": first, "deletion": deletion, "joined": first.Join(deletion), "whole": whole, "part": part,
		"returned": returned, "whole-returned": again,
	}
}

// What formats 1 and 2 wrote must be read forever: the files pin it byte by byte.
func TestGoldenFormat(t *testing.T) {
	for name, d := range goldenDeltas(t) {
		b, err := d.MarshalBinary()
		require.NoError(t, err)
		path := filepath.Join("testdata", "golden", name+".hex")
		if *update {
			require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
			require.NoError(t, os.WriteFile(path, []byte(hex.EncodeToString(b)+"\n"), 0o644))
		}
		want, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, strings.TrimSpace(string(want)), hex.EncodeToString(b), name)
		var format *coterie.FormatError
		read := d
		require.ErrorAs(t, read.UnmarshalBinary(append([]byte{3}, b[1:]...)), &format)
		for n := range b {
			require.Error(t, read.UnmarshalBinary(b[:n]), "%s, %d of %d bytes", name, n, len(b))
		}
		require.Equal(t, d, read)
	}
}

// FuzzDelta: whatever the bytes, the decoder gives an error or a Delta that encodes again, and a Text takes that or
// rejects it, and is whole in either case.
func FuzzDelta(f *testing.F) {
	for _, d := range goldenDeltas(f) {
		b, err := d.MarshalBinary()
		require.NoError(f, err)
		f.Add(b)
	}
	cleared, old := collectedWithout(f)
	insert(f, old, "old", 8, "!")
	for _, x := range []*Text{old, cleared} {
		require.NoError(f, old.Merge(whole(f, x)))
		b, err := old.MarshalBinary()
		require.NoError(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var d Delta
		if d.UnmarshalBinary(b) != nil {
			return
		}
		again, err := d.MarshalBinary()
		require.NoError(t, err)
		var read Delta
		require.NoError(t, read.UnmarshalBinary(again))
		var x Text
		insert(t, &x, "a", 0, "hello")
		for _, into := range []*Text{&x, cleared.Clone()} {
			requireMergedOrUnchanged(t, into, d)
		}
	})
}

func requireMergedOrUnchanged(t *testing.T, x *Text, d Delta) {
	t.Helper()
	before := x.String()
	if err := x.Merge(d); err != nil && d.isState() {
		require.Equal(t, before, x.String())
	}
	for _, n := range x.Version().All() {
		if n > 1000 { // the check visits each character
			return
		}
	}
	require.NoError(t, x.check())
	require.Equal(t, x.Len(), len([]rune(x.String())))
}

// mergeWaiting gives x what waits at another text.
func mergeWaiting(t *testing.T, x, of *Text) {
	t.Helper()
	for _, waiting := range of.pending.lacking {
		for _, e := range waiting {
			require.NoError(t, x.Merge(*e.d))
		}
	}
}

// Changes that come last first, each many times over, wait in no more memory than once, and take no time that grows with
// the square of their number.
func TestPending(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	const n = 20_000
	var a, b, c Text
	deltas := make([]Delta, n)
	for i := range deltas {
		var err error
		deltas[i], err = a.Insert("a", i, "x")
		require.NoError(t, err)
	}
	for i := n - 1; i > 0; i-- {
		require.NoError(t, b.Merge(deltas[i]))
		require.NoError(t, b.Merge(deltas[i]))
	}
	require.Equal(t, n-1, b.Pending())
	waiting := b.pending.bytes
	require.NoError(t, b.Merge(deltas[n-1]))
	require.Equal(t, waiting, b.pending.bytes)
	require.NoError(t, b.Merge(deltas[0]))
	require.Equal(t, a.String(), b.String())
	require.Zero(t, b.pending.count+b.pending.bytes+len(b.pending.lacking)+len(b.ripe))

	big, err := a.Insert("a", 0, strings.Repeat("x", maxPendingBytes))
	require.NoError(t, err)
	require.ErrorIs(t, c.Merge(big), ErrTooLarge)
	require.NoError(t, c.Merge(deltas[1]))
	require.Equal(t, 1, c.Pending())
}

// A few bytes must not inflate to gigabytes; what compresses so well is written plain, and read.
func TestInflationIsBounded(t *testing.T) {
	testsize.OneGoroutine(t)
	var a, b Text
	insert(t, &a, "a", 0, strings.Repeat("x", 8<<20))
	whole, err := a.MarshalBinary()
	require.NoError(t, err)
	require.Equal(t, byte(plain), whole[1])
	require.NoError(t, b.UnmarshalBinary(whole))
	require.Equal(t, a.Len(), b.Len())

	out := bytes.NewBuffer([]byte{format, deflate})
	z, err := flate.NewWriter(out, flate.BestCompression)
	require.NoError(t, err)
	_, err = z.Write(whole[2:])
	require.NoError(t, err)
	require.NoError(t, z.Close())
	require.ErrorContains(t, new(Delta).UnmarshalBinary(out.Bytes()), "inflates")
}

// An author who never calls Commit has one group of all that was ever typed. Taking it back once copied, for each edit, all
// that came before: 10,000 edits took more than a minute and hundreds of gigabytes.
func TestUndoOfALongGroup(t *testing.T) {
	const n = 2000
	var x, y Text
	h := NewHistory(&x, "a")
	for i := range n {
		d, err := h.Insert(0, string(rune('a'+i%26))) // at the front, so that each edit is one to take back by itself
		require.NoError(t, err)
		require.NoError(t, y.Merge(d))
	}
	typed := x.String()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, revert := range []func() (Delta, bool, error){h.Undo, h.Redo, h.Undo, h.Redo} {
		d, ok, err := revert()
		require.True(t, ok)
		require.NoError(t, err)
		require.NoError(t, y.Merge(d))
		require.Equal(t, x.String(), y.String())
	}
	runtime.ReadMemStats(&after)
	require.Equal(t, typed, x.String())
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(4*n*5000), "bytes allocated")
}

func TestReplicaWithAnEmptyIDIsNotTheBeginningOfTheText(t *testing.T) {
	var nameless, named, late Text
	one, two := insert(t, &nameless, "", 0, "one"), insert(t, &named, "b", 0, "two")
	require.NoError(t, nameless.Merge(two))
	require.NoError(t, named.Merge(one))
	require.NoError(t, late.Merge(whole(t, &named)))
	for _, x := range []*Text{&nameless, &named, &late} {
		require.NoError(t, x.check())
		require.Equal(t, "onetwo", x.String())
	}
}
