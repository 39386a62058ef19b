package clock

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// check runs a property 200 times, 100,000 times in the soak.
func check(t *testing.T, prop func(*rapid.T)) {
	t.Helper()
	testsize.Checks(t, 200, 100_000)
	rapid.Check(t, prop)
}

// counts is a vector as the definition has it: a function from ids to numbers, zeros allowed.
type counts = map[coterie.NodeID]uint64

// drawCounts draws few ids and small numbers, so that ids are shared, disjoint, missing and explicitly zero.
func drawCounts(t *rapid.T, label string) counts {
	return rapid.MapOfN(rapid.SampledFrom([]coterie.NodeID{"", "a", "aa", "b", "c", "d", "node-1", "node-2", "z"}),
		rapid.Uint64Range(0, 3), 0, 9).Draw(t, label)
}

// compareCounts is the definition: a <= b if no entry of a is greater.
func compareCounts(a, b counts) Ordering {
	atMost := func(a, b counts) bool {
		for id, n := range a {
			if n > b[id] {
				return false
			}
		}
		return true
	}
	switch ab, ba := atMost(a, b), atMost(b, a); {
	case ab && ba:
		return Equal
	case ab:
		return Before
	case ba:
		return After
	}
	return Concurrent
}

func mergeCounts(a, b counts) counts {
	m := counts{}
	for id, n := range a {
		m[id] = max(m[id], n)
	}
	for id, n := range b {
		m[id] = max(m[id], n)
	}
	return m
}

// requireCounts checks a vector against its definition, and the invariants of its form.
func requireCounts(t require.TestingT, want counts, got Vector) {
	seen := counts{}
	var ids []coterie.NodeID
	for id, n := range got.All() {
		require.NotZero(t, n)
		seen[id], ids = n, append(ids, id)
	}
	require.True(t, slices.IsSorted(ids))
	require.Len(t, seen, len(ids), "an id stands twice")
	nonzero := counts{}
	for id, n := range want {
		require.Equal(t, n, got.Get(id))
		if n > 0 {
			nonzero[id] = n
		}
	}
	require.Equal(t, nonzero, seen)
	require.Equal(t, len(nonzero), got.Len())
}

// dotModel is a DotSet as the definition has it.
type dotModel map[Dot]bool

func (m dotModel) sorted() []Dot { return slices.SortedFunc(maps.Keys(m), Dot.Compare) }

func (m dotModel) covers(o dotModel) bool {
	for d := range o {
		if !m[d] {
			return false
		}
	}
	return true
}

var anyDot = rapid.Custom(func(t *rapid.T) Dot {
	return Dot{rapid.SampledFrom([]coterie.NodeID{"a", "b", "c", "dd", ""}).Draw(t, "node"), rapid.Uint64Range(1, 14).Draw(t, "seq")}
})

// drawDots also draws sets with over 4 runs or over 16 nodes, for which Merge has other paths.
func drawDots(t *rapid.T, label string) (DotSet, dotModel) {
	dots := rapid.SliceOfN(anyDot, 0, 30).Draw(t, label)
	switch rapid.SampledFrom([]string{"plain", "many runs", "many nodes"}).Draw(t, "shape") {
	case "many runs":
		stride := rapid.Uint64Range(2, 5).Draw(t, "stride")
		for i := range uint64(7) {
			dots = append(dots, Dot{"a", 2 + i*stride})
		}
	case "many nodes":
		for i := range 17 {
			dots = append(dots, Dot{coterie.NodeID(fmt.Sprint("b", i)), 1})
		}
	}
	var s DotSet
	m := dotModel{}
	for _, d := range dots {
		require.Equal(t, !m[d], s.Add(d))
		m[d] = true
	}
	return s, m
}

// requireDots checks a set against its definition, and the invariants of its form.
func requireDots(t require.TestingT, want dotModel, got DotSet) {
	require.Equal(t, want.sorted(), slices.Collect(got.All()))
	require.Equal(t, uint64(len(want)), got.Len())
	require.Equal(t, len(want) == 0, got.IsEmpty())
	for i, d := range got.nodes.Get() {
		require.NotZero(t, d.last(), "a node without events")
		require.True(t, i == 0 || got.nodes.Get()[i-1].id < d.id)
		end := d.upto
		for _, r := range d.runs {
			require.Greater(t, r.from, end+1, "runs touch")
			require.GreaterOrEqual(t, r.to, r.from)
			end = r.to
		}
	}
	for _, id := range []coterie.NodeID{"a", "b", "c", "dd", "none"} {
		n := uint64(0)
		for want[Dot{id, n + 1}] {
			n++
		}
		require.Equal(t, n, got.Contiguous(id))
		require.Equal(t, n, got.Vector().Get(id))
		for seq := range uint64(20) {
			has := want[Dot{id, seq}]
			if has != got.Contains(Dot{id, seq}) || has && got.Max(id) < seq {
				require.Fail(t, "wrong membership", "%d of %q in %v", seq, id, got)
			}
		}
	}
}

// history is a replica of a key by the definition: all writes it knows, those of them replaced, and the values.
type history struct {
	known, gone dotModel
	values      map[Dot][]byte
}

func newHistory() *history { return &history{dotModel{}, dotModel{}, map[Dot][]byte{}} }

func (h *history) discard(context Vector) {
	for d := range DotSetOf(context).All() {
		h.known[d], h.gone[d] = true, true
	}
}

func (h *history) merge(o *history) {
	maps.Copy(h.known, o.known)
	maps.Copy(h.gone, o.gone)
	maps.Copy(h.values, o.values)
}

func (h *history) siblings() map[Dot][]byte {
	s := map[Dot][]byte{}
	for d := range h.known {
		if !h.gone[d] {
			s[d] = h.values[d]
		}
	}
	return s
}

func (h *history) within(o *history) bool {
	for d := range h.known {
		if !o.known[d] || h.gone[d] && !o.gone[d] {
			return false
		}
	}
	return true
}

// hybrid is the common part of HLC and WideHLC.
type hybrid interface {
	fmt.Stringer
	Now() WideTimestamp
	Update(remote WideTimestamp) (WideTimestamp, error)
	Err() error
}

// packedHybrid puts the packed times of an HLC into WideTimestamp.Wall.
type packedHybrid struct{ *HLC }

func (h packedHybrid) Now() WideTimestamp { return WideTimestamp{Wall: int64(h.HLC.Now().Time)} }

func (h packedHybrid) Update(remote WideTimestamp) (WideTimestamp, error) {
	ts, err := h.HLC.Update(Timestamp{Time: uint64(remote.Wall)})
	return WideTimestamp{Wall: int64(ts.Time)}, err
}
