package kv

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestItemHoldsItsKV(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		k := KV{
			Key: rapid.String().Draw(t, "key"), Value: append([]byte(nil), rapid.String().Draw(t, "value")...),
			Create: rapid.Uint64().Draw(t, "create"), Mod: rapid.Uint64().Draw(t, "mod"),
			Version: rapid.Uint64().Draw(t, "version"), Lease: rapid.Uint64().Draw(t, "lease"),
		}
		it := newItem(&k)
		_ = append(it.kv().Value, "must not reach the item"...)
		require.Equal(t, k, it.kv())
		require.Equal(t, k.size(), it.size())
		require.Equal(t, k.hash(), it.hash)
	})
}

// numbered is the key of a number. 0 is the empty key.
func numbered(i int) string {
	if i == 0 {
		return ""
	}
	return fmt.Sprintf("%05d", i)
}

// drawEvenly draws from 0 to n-1. The ranges of rapid prefer small numbers, which would spare most nodes of a tree.
func drawEvenly(t *rapid.T, n int, label string) int {
	return int(rapid.Uint32().Draw(t, label)*2654435761) % n
}

func drawNumberedSpan(t *rapid.T, keys int) Span {
	from := drawEvenly(t, keys, "from")
	return rapid.SampledFrom([]Span{
		{From: numbered(from), To: numbered(from + rapid.IntRange(0, keys).Draw(t, "length"))},
		{From: numbered(from), To: numbered(drawEvenly(t, keys, "to"))},
		Key(numbered(from)), {From: numbered(from)}, {To: numbered(from)},
	}).Draw(t, "span")
}

// sortedItems is the slow and obvious definition of a tree.
type sortedItems []*item

func (m sortedItems) find(key string) (int, bool) {
	return slices.BinarySearchFunc(m, key, func(it *item, key string) int { return strings.Compare(it.key(), key) })
}

func (m sortedItems) without(drop func(*item) bool) sortedItems {
	return slices.DeleteFunc(slices.Clone(m), drop)
}

func (m sortedItems) in(s Span) sortedItems {
	return m.without(func(it *item) bool { return !s.Contains(it.key()) })
}

func (m sortedItems) sum() (sum uint64) {
	for _, it := range m {
		k := it.kv()
		sum += k.hash()
	}
	return sum
}

// requireSound checks the invariants of a tree, and that it has these items.
func requireSound(t require.TestingT, root *node, want sortedItems) {
	var check func(n *node, height int)
	check = func(n *node, height int) {
		fresh := (&node{items: n.items, children: n.children}).summarize()
		require.True(t, fresh.summary == n.summary && fresh.first == n.first, "summary")
		require.True(t, n.width() <= maxWidth && (n.width() >= minWidth || n == root && len(n.children) != 1), "width")
		require.True(t, n.leaf() == (height == 0), "depth")
		for _, child := range n.children {
			check(child, height-1)
		}
	}
	if root != nil {
		check(root, root.height())
	}
	require.True(t, slices.Equal(want, slices.Collect(root.all(Span{}, false))), "items")
}

func requireSameReads(t *rapid.T, root *node, m sortedItems, span Span) {
	want := m.in(span)
	require.Equal(t, len(want), root.count(span))
	require.Equal(t, want.sum(), root.sum(span))
	rank, found := m.find(span.From)
	require.Equal(t, rank, root.rank(span.From))
	require.Equal(t, found, root.get(span.From) != nil)
	if found {
		require.Same(t, m[rank], root.get(span.From))
		require.Same(t, m[rank], root.nth(rank))
	}
	s := scan{span, rapid.Uint64Range(0, 9).Draw(t, "after"), rapid.Uint64Range(0, 20).Draw(t, "through"), rapid.Bool().Draw(t, "descending")}
	want = want.without(func(it *item) bool { return it.mod <= s.after || it.mod > s.through })
	if s.descending {
		slices.Reverse(want)
	}
	require.True(t, slices.Equal(want, slices.Collect(func(yield func(*item) bool) { root.walk(s, yield) })), "scan")
}

// The trees have up to three levels. A finished tree must stay as it is, whatever happens to its successors.
func TestTreeAgreesWithASortedList(t *testing.T) {
	const keys = 3000
	testsize.Checks(t, 100, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		var m sortedItems
		for i := range drawEvenly(t, keys/2, "built") {
			m = append(m, newItem(&KV{Key: numbered(2 * i), Mod: 1}))
		}
		root, e, finished := build(m), edition(1), map[*node]sortedItems{}
		for range 15 {
			span := drawNumberedSpan(t, keys)
			switch stride := rapid.IntRange(1, 7).Draw(t, "stride"); rapid.SampledFrom([]string{"put", "remove", "cut", "finish"}).Draw(t, "act") {
			case "put":
				from, mod := drawEvenly(t, keys, "first"), rapid.Uint64Range(1, 20).Draw(t, "mod")
				for i := range drawEvenly(t, 600, "puts") {
					var old *item
					it := newItem(&KV{Key: numbered((from + i*stride) % keys), Value: make([]byte, stride), Mod: mod})
					root, old = e.put(root, it)
					if at, found := m.find(it.key()); found {
						require.Same(t, m[at], old)
						m[at] = it
					} else {
						require.Nil(t, old)
						m = slices.Insert(m, at, it)
					}
				}
			case "remove":
				for i, it := range m.in(span) {
					if at, _ := m.find(it.key()); i%stride == 0 {
						root, m = e.remove(root, it), slices.Delete(m, at, at+1)
					}
				}
			case "cut":
				var inside *node
				root, inside = root.cut(span)
				finished[inside], m = m.in(span), m.without(func(it *item) bool { return span.Contains(it.key()) })
			case "finish":
				finished[root], e = slices.Clone(m), e+1
			}
			requireSound(t, root, m)
			requireSameReads(t, root, m, drawNumberedSpan(t, keys))
		}
		for tree, want := range finished {
			requireSound(t, tree, want)
		}
	})
}

// The View of a revision was the newest tree once, so it does not depend on undo.
func TestPastAgreesWithTheViewsOfItsTime(t *testing.T) {
	const keys = 300
	testsize.Checks(t, 100, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		l := newLog(t, Config{HistorySize: rapid.IntRange(1, 40).Draw(t, "history")})
		l.s.bulk, l.s.segment = rapid.IntRange(1, 60).Draw(t, "bulk"), rapid.IntRange(1, 200).Draw(t, "segment")
		views := map[uint64]View{0: l.s.View()}
		for range 30 {
			var ops []Op
			for range rapid.IntRange(1, 3).Draw(t, "acts") {
				switch rapid.IntRange(0, 5).Draw(t, "act") {
				case 4:
					ops = append(ops, Delete{Span: drawNumberedSpan(t, keys)})
				case 5:
					if l.s.revision > 0 {
						ops = append(ops, Rollback{drawNumberedSpan(t, keys), rapid.Uint64Range(max(l.s.oldest(), 1), l.s.revision).Draw(t, "to")})
					}
				default:
					from, stride := drawEvenly(t, keys, "first"), rapid.IntRange(0, 7).Draw(t, "stride")
					for i := range rapid.IntRange(1, 80).Draw(t, "puts") {
						ops = append(ops, Put{Key: numbered((from + i*stride) % keys), Value: []byte{byte(i)}})
					}
				}
			}
			l.do(ops...)
			views[l.s.revision] = l.s.View()
			if rapid.IntRange(0, 15).Draw(t, "restore") == 15 {
				require.NoError(t, l.s.Restore(bytes.NewReader(l.snapshot())))
			}
			number := rapid.Uint64Range(l.s.oldest(), l.s.revision).Draw(t, "revision")
			p, span, touched := l.s.past(number), drawNumberedSpan(t, keys), false
			for later := number + 1; later <= l.s.revision; later++ {
				touched = touched || len(slices.Collect(l.s.history.of(later).all(later, span, 0))) > 0
			}
			require.Equal(t, touched, p.touched(span))
			requirePast(t, p, views[number], span)
		}
		for _, late := range l.s.late {
			requirePast(t, late.before, views[late.number-1], drawNumberedSpan(t, keys))
		}
	})
}

func requirePast(t *rapid.T, p past, v View, span Span) {
	require.Equal(t, v.root.size(), p.size())
	since, want := rapid.Uint64Range(1, v.revision+1).Draw(t, "since"), slices.Collect(v.All(span))
	require.Equal(t, slices.ContainsFunc(want, func(k KV) bool { return k.Mod >= since }), p.changedSince(span, since))
	require.Equal(t, slowDigest(v, span), p.digest(span))
	get := Get{Span: span, Limit: rapid.IntRange(0, 50).Draw(t, "limit"), Descending: rapid.Bool().Draw(t, "descending")}
	res := Result{Count: len(want), KVs: want, More: get.Limit > 0 && len(want) > get.Limit}
	if get.Descending {
		slices.Reverse(want)
	}
	if res.More {
		res.KVs = want[:get.Limit]
	}
	require.Equal(t, res, p.read(&get, new(math.MaxInt)))
}

// A read of an old revision must not pass all later events, however the revisions have divided them.
func TestReadOfThePastScansFewEvents(t *testing.T) {
	l := newLog(t, Config{HistorySize: 1 << 20})
	l.s.segment = 64
	events := 0
	for i := range 300 {
		n := []int{1, 1, 7, 1, 30, 500}[i%6]
		l.fill(n, 0)
		events += n
	}
	for number := range l.s.revision {
		p, singles, trees := l.s.past(number), 0, 0
		p.undo(Span{}, func(*node, bool) { trees++ }, func(_ *item, added bool) {
			if added {
				singles++
			}
		})
		require.Less(t, singles, 3*l.s.segment)
		require.Less(t, trees, 4*events/l.s.segment)
	}
}

func TestReadOfThePastSearchesFewTreesOfDeletions(t *testing.T) {
	l := newLog(t, Config{})
	l.s.segment, l.s.bulk = 400, 4
	for range 200 {
		l.fill(4, 0)
		l.do(Delete{})
	}
	p, trees := l.s.past(0), 0
	p.undo(Span{}, func(*node, bool) { trees++ }, func(*item, bool) {})
	require.Less(t, trees, 60)
}
