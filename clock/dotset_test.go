package clock

import (
	"encoding/binary"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestDotSetMergeIsASemilatticeJoin(t *testing.T) {
	check(t, func(t *rapid.T) {
		a, _ := drawDots(t, "a")
		b, _ := drawDots(t, "b")
		c, _ := drawDots(t, "c")
		join := func(sets ...DotSet) (j DotSet) {
			for _, s := range sets {
				j.Merge(s)
			}
			return j
		}
		require.Equal(t, Equal, join(a, a).Compare(a))
		require.Equal(t, Equal, join(a, b).Compare(join(b, a)))
		require.Equal(t, Equal, join(join(a, b), c).Compare(join(a, join(b, c))))
	})
}

func TestDotSetCompacts(t *testing.T) {
	var s DotSet
	for seq := uint64(1000); seq > 1; seq -= 2 {
		s.Add(Dot{"a", seq})
	}
	require.False(t, s.IsContiguous())
	require.Len(t, s.nodes.Get()[0].runs, 500)
	for seq := uint64(999); seq >= 1 && seq < 1000; seq -= 2 {
		s.Add(Dot{"a", seq})
	}
	require.True(t, s.IsContiguous())
	require.Equal(t, "{a:1-1000}", s.String())
	require.Equal(t, Equal, s.Compare(DotSetOf(VectorOf(counts{"a": 1000}))))
	require.False(t, s.Add(Dot{"a", 0}))
	s.Reset()
	require.True(t, s.IsEmpty())
}

func TestDotSetAtTheEndOf64Bits(t *testing.T) {
	var s DotSet
	s.AddRun(Dot{"a", 5}, math.MaxUint64)
	s.AddRun(Dot{"a", 2}, math.MaxUint64-1)
	require.Equal(t, "{a:2-18446744073709551615}", s.String())
	require.Panics(t, func() { s.Next("a") })
	s.Add(Dot{"a", 1})
	require.Equal(t, uint64(math.MaxUint64), s.Contiguous("a"))
	s.Merge(s)
	s.Subtract(s.Clone())
	require.True(t, s.IsEmpty())
}

func TestDotSetMalformedChangesNothing(t *testing.T) {
	huge := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f}
	for name, b := range map[string][]byte{
		"empty":      {},
		"newer":      {2, 0},
		"no event":   {1, 1, 1, 'a', 0, 0},
		"unsorted":   {1, 2, 1, 'b', 1, 0, 1, 'a', 1, 0},
		"repeated":   {1, 2, 1, 'a', 1, 0, 1, 'a', 1, 0},
		"left over":  {1, 1, 1, 'a', 1, 0, 0},
		"short":      {1, 1, 1, 'a', 1, 1, 0},
		"huge upto":  append(append([]byte{1, 1, 1, 'a'}, huge...), 0),
		"huge gap":   append(append([]byte{1, 1, 1, 'a', 1, 1}, huge...), 0),
		"huge run":   append([]byte{1, 1, 1, 'a', 1, 1, 0}, huge...),
		"gap wraps":  append(binary.AppendUvarint([]byte{1, 1, 1, 'a', 1, 1}, math.MaxUint64), 0),
		"run wraps":  binary.AppendUvarint([]byte{1, 1, 1, 'a', 1, 1, 0}, math.MaxUint64),
		"huge sum":   append(binary.AppendUvarint([]byte{1, 1, 1, 'a'}, MaxTime-1), 1, 0, 0),
		"huge count": {1, 0xff, 0xff, 0xff, 0x0f},
	} {
		t.Run(name, func(t *testing.T) {
			var s DotSet
			s.Add(Dot{"a", 3})
			require.Error(t, s.UnmarshalBinary(b))
			require.Equal(t, "{a:3}", s.String())
		})
	}
	var s DotSet
	for _, j := range []string{`{"a":[[0,1]]}`, `{"a":[[2,1]]}`, `{"a":[[1,9223372036854775807]]}`, `[]`} {
		require.Error(t, s.UnmarshalJSON([]byte(j)), j)
	}
	require.NoError(t, s.UnmarshalJSON([]byte(`{"a":[[7,7],[1,2],[3,5]],"":[[2,2]]}`)))
	require.Equal(t, "{:2 a:1-5,7}", s.String())
}

func TestDotSetSteadyStateDoesNotAllocate(t *testing.T) {
	a, b := vectorsOf(100)
	s, o := DotSetOf(a), DotSetOf(b)
	o.Add(Dot{"node-aaa", 500})
	for seq := uint64(0); seq < 40; seq += 2 {
		o.Add(Dot{"node-aaa", 1000 + seq})
	}
	merged := s.Clone()
	merged.Merge(o)
	buf := make([]byte, 0, 8192)
	for name, f := range map[string]func(){
		"Next":         func() { s.Next("node-aaa") },
		"Contains":     func() { o.Contains(Dot{"node-aaa", 1010}) },
		"Compare":      func() { s.Compare(o) },
		"Covers":       func() { merged.Covers(o) },
		"Merge":        func() { merged.Merge(o) },
		"AppendBinary": func() { buf, _ = o.AppendBinary(buf[:0]) },
		"All": func() {
			for d := range o.All() {
				o.Contains(d)
			}
		},
		"Runs": func() {
			for d := range o.Runs() {
				o.Contains(d)
			}
		},
	} {
		require.Zero(t, testing.AllocsPerRun(100, f), name)
	}
}

func FuzzDotSetUnmarshal(f *testing.F) {
	f.Add([]byte{1, 0})
	f.Add([]byte{1, 1, 1, 'a', 3, 2, 0, 0, 1, 5})
	f.Add([]byte{1, 2, 0, 0, 1, 0, 0, 1, 'b', 9, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		var s DotSet
		s.Add(Dot{"q", 2})
		if s.UnmarshalBinary(b) != nil {
			require.Equal(t, "{q:2}", s.String())
			return
		}
		again, err := s.MarshalBinary()
		require.NoError(t, err)
		var o DotSet
		require.NoError(t, o.UnmarshalBinary(again))
		require.Equal(t, Equal, s.Compare(o))
		for first, last := range s.Runs() {
			require.LessOrEqual(t, first.Seq, last)
			require.NotZero(t, first.Seq)
		}
	})
}
