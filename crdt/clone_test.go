package crdt_test

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/crdttest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// step is one change of a state, with its arguments.
type step struct {
	change int // an index into the changes of the type
	by     id
	key    int
	at     clock.Timestamp
	merged bool // a peer makes the change, and the state merges the peer
}

func (s step) element() older { return older{A: s.key} }

// newerElement is the element as a later version of the program encodes it. A state keeps such bytes in separate memory.
func (s step) newerElement() string { return fmt.Sprintf(`{"A":%d,"B":%d}`, s.key, s.at.Time) }

// change is one way to change a state.
type change[T any] struct {
	do      func(*rapid.T, *T, step)
	isEvent bool
}

// recorded is a change that the Context must show.
func recorded[T any](do func(*T, step)) change[T] {
	return change[T]{isEvent: true, do: func(_ *rapid.T, state *T, s step) { do(state, s) }}
}

// dropping is a change that only drops earlier events, so the Context stays as it is.
func dropping[T any](do func(*T, step)) change[T] {
	return change[T]{do: recorded(do).do}
}

// byNewerProgram is a change by a program in which the state has the type N. The older program must pass on all its bytes.
func byNewerProgram[T, N any, PT crdttest.State[T], PN crdttest.State[N]](do func(*N, step)) change[T] {
	return change[T]{isEvent: true, do: func(t *rapid.T, state *T, s step) {
		newer, received, relay := PN(new(N)), PT(new(T)), PT(new(T))
		require.NoError(t, newer.UnmarshalBinary(encoded(t, PT(state))))
		do(newer, s)
		require.NoError(t, received.UnmarshalBinary(encoded(t, newer)))
		relay.Merge(*received)
		require.Equal(t, encoded(t, newer), encoded(t, relay), "a merge has changed the bytes of the newer program")
		PT(state).Merge(*received)
	}}
}

func encoded(t require.TestingT, state encoding.BinaryAppender) []byte {
	b, err := state.AppendBinary(nil)
	require.NoError(t, err)
	return b
}

// drawSteps returns the steps before a copy is taken, and the steps afterwards.
func drawSteps(t *rapid.T, changes int) (before, after []step) {
	writers := rapid.SampledFrom([]int{0, 2, 17}).Draw(t, "writers") // a state changes its layout at 2 and at 17 ids
	for i := range writers {
		before = append(before, step{by: id(fmt.Sprint(i)), key: i})
	}
	anyStep := rapid.Custom(func(t *rapid.T) step {
		return step{
			change: rapid.IntRange(0, changes-1).Draw(t, "change"),
			by:     id(fmt.Sprint(rapid.IntRange(0, writers+1).Draw(t, "by"))),
			key:    rapid.IntRange(0, 3).Draw(t, "key"),
			merged: rapid.Bool().Draw(t, "merged"),
		}
	})
	// A plain SliceOf is too short for two collections of tombstones, and a fixed length would not shrink.
	runs := rapid.SliceOfN(rapid.SliceOfN(anyStep, 1, 4), 1, 8)
	before = append(before, slices.Concat(runs.Draw(t, "before")...)...)
	steps := slices.Concat(before, slices.Concat(runs.Draw(t, "after")...))
	for i := range steps {
		steps[i].at = clock.Timestamp{Time: uint64(i + 1), Node: steps[i].by}
	}
	return steps[:len(before)], steps[len(before):]
}

// contextOf returns the Context of a state, or nil if the type has none.
func contextOf(state any) any {
	switch s := state.(type) {
	case interface{ Context() clock.Vector }:
		return new(s.Context())
	case interface{ Context() clock.DotSet }:
		return new(s.Context())
	}
	return nil
}

// versionOf returns the counts of a Context in memory of its own.
func versionOf(context any) clock.Vector {
	if dots, ok := context.(*clock.DotSet); ok {
		return dots.Vector()
	}
	return context.(*clock.Vector).Clone()
}

// advance adds an event to a Context.
func advance(context any, by id) {
	switch c := context.(type) {
	case *clock.Vector:
		c.Tick(by)
	case *clock.DotSet:
		c.Next(by)
	}
}

// memoryOf describes the memory that a value reaches. An encoding would omit some fields.
func memoryOf(value any) string { return describe(reflect.ValueOf(value)) }

func describe(v reflect.Value) string {
	var parts []string
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return describe(v.Elem())
	case reflect.Struct:
		if v.Type().Name() == "schema" { // all records of one type share it, and it has a cache
			return ""
		}
		for _, field := range v.Fields() {
			parts = append(parts, describe(field))
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			parts = append(parts, describe(v.Index(i)))
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			parts = append(parts, describe(key)+":"+describe(value))
		}
		slices.Sort(parts)
	default:
		return fmt.Sprint(v)
	}
	return "{" + strings.Join(parts, " ") + "}"
}

// copyLaws has the changes of one type, and checks its Clone and its Context with them.
type copyLaws[T any, P crdttest.State[T]] []change[T]

func checkCopies[T any, P crdttest.State[T]](t *testing.T, name string, changes ...change[T]) {
	t.Helper()
	laws := copyLaws[T, P](changes)
	t.Run(name, func(t *testing.T) {
		testsize.Checks(t, 100, 5000)
		rapid.Check(t, func(t *rapid.T) {
			before, after := drawSteps(t, len(changes))
			laws.copiesStay(t, before, after)
			laws.originalStays(t, before, after)
			laws.contextCovers(t, slices.Concat(before, after))
		})
	})
}

func (l copyLaws[T, P]) apply(t *rapid.T, state P, steps ...step) {
	for _, s := range steps {
		if !s.merged {
			l[s.change].do(t, state, s)
			continue
		}
		peer := state.Clone()
		l[s.change].do(t, &peer, s)
		state.Merge(peer)
	}
}

func (l copyLaws[T, P]) copiesStay(t *rapid.T, before, after []step) {
	state := P(new(T))
	l.apply(t, state, before...)
	clone, context := P(new(state.Clone())), contextOf(state)
	require.Equal(t, encoded(t, state), encoded(t, clone), "the Clone differs from its original")
	require.Equal(t, fmt.Sprint(context), fmt.Sprint(contextOf(clone)), "the Clone has another Context")
	wantClone, wantContext := memoryOf(clone), memoryOf(context)
	l.apply(t, state, after...)
	require.Equal(t, wantClone, memoryOf(clone), "a change of the original has reached its Clone")
	require.Equal(t, wantContext, memoryOf(context), "a change of the original has reached its Context")
}

func (l copyLaws[T, P]) originalStays(t *rapid.T, before, after []step) {
	state := P(new(T))
	l.apply(t, state, before...)
	clone, context := P(new(state.Clone())), contextOf(state)
	want := memoryOf(state)
	l.apply(t, clone, after...)
	require.Equal(t, want, memoryOf(state), "a change of a Clone has reached the original")
	advance(context, after[0].by)
	require.Equal(t, want, memoryOf(state), "a change of a Context has reached the original")
}

// contextCovers demands that each event raises the count of its writer, and that no other count moves.
func (l copyLaws[T, P]) contextCovers(t *rapid.T, steps []step) {
	state := P(new(T))
	if contextOf(state) == nil {
		return
	}
	for _, s := range steps {
		old, want := encoded(t, state), versionOf(contextOf(state))
		l.apply(t, state, s)
		got := versionOf(contextOf(state))
		if l[s.change].isEvent && !slices.Equal(old, encoded(t, state)) {
			require.Greater(t, got.Get(s.by), want.Get(s.by), "the Context misses %+v", s)
			want.Set(s.by, got.Get(s.by))
		}
		require.Equal(t, clock.Equal, got.Compare(want), "the Context is %v after %+v, want %v", got, s, want)
	}
}

func TestPropertyCopiesOfCounters(t *testing.T) {
	checkCopies(t, "GCounter", recorded(func(c *crdt.GCounter, s step) { c.Inc(s.by, 1) }))
	checkCopies(t, "PNCounter",
		recorded(func(c *crdt.PNCounter, s step) { c.Inc(s.by, 1) }),
		recorded(func(c *crdt.PNCounter, s step) { c.Dec(s.by, 1) }))
	checkCopies(t, "CausalCounter",
		recorded(func(c *crdt.CausalCounter, s step) { c.Add(s.by, 1) }),
		dropping(func(c *crdt.CausalCounter, _ step) { c.Reset() }))
	checkCopies(t, "BoundedCounter", // a change without the rights for it fails, and leaves the state as it is
		recorded(func(c *crdt.BoundedCounter, s step) { c.Inc(s.by, 3) }),
		recorded(func(c *crdt.BoundedCounter, s step) { _, _ = c.Dec(s.by, 1) }),
		recorded(func(c *crdt.BoundedCounter, s step) { _, _ = c.Transfer(s.by, "0", 1) }))
}

func TestPropertyCopiesOfSets(t *testing.T) {
	checkCopies(t, "GSet",
		recorded(func(set *crdt.GSet[older], s step) { set.Add(s.element()) }),
		byNewerProgram[crdt.GSet[older]](func(set *crdt.GSet[string], s step) { set.Add(s.newerElement()) }))
	checkCopies(t, "TwoPhaseSet",
		recorded(func(set *crdt.TwoPhaseSet[string], s step) { set.Add(fmt.Sprint(s.key)) }),
		recorded(func(set *crdt.TwoPhaseSet[string], s step) { set.Remove(fmt.Sprint(s.key)) }))
	checkCopies(t, "LWWSet",
		recorded(func(set *crdt.LWWSet[string], s step) { set.Add(s.at, fmt.Sprint(s.key)) }),
		recorded(func(set *crdt.LWWSet[string], s step) { set.Remove(s.at, fmt.Sprint(s.key)) }),
		dropping(func(set *crdt.LWWSet[string], _ step) { set.Stable(set.Context()) }))
	checkCopies(t, "ORSet",
		recorded(func(set *crdt.ORSet[older], s step) { set.Add(s.by, s.element()) }),
		dropping(func(set *crdt.ORSet[older], s step) { set.Remove(s.element()) }),
		byNewerProgram[crdt.ORSet[older]](func(set *crdt.ORSet[string], s step) { set.Add(s.by, s.newerElement()) }))
	checkCopies(t, "RWSet",
		recorded(func(set *crdt.RWSet[string], s step) { set.Add(s.by, fmt.Sprint(s.key)) }),
		recorded(func(set *crdt.RWSet[string], s step) { set.Remove(s.by, fmt.Sprint(s.key)) }),
		dropping(func(set *crdt.RWSet[string], _ step) { set.Stable(set.Context().Vector()) }))
}

func TestPropertyCopiesOfRegistersAndFlags(t *testing.T) {
	checkCopies(t, "LWWRegister", recorded(func(r *crdt.LWWRegister[int], s step) { r.Set(s.at, s.key) }))
	checkCopies(t, "MVRegister",
		recorded(func(r *crdt.MVRegister[int], s step) { r.Set(s.by, s.key) }),
		dropping(func(r *crdt.MVRegister[int], _ step) { r.Clear() }))
	checkCopies(t, "EWFlag",
		recorded(func(f *crdt.EWFlag, s step) { f.Enable(s.by) }),
		dropping(func(f *crdt.EWFlag, _ step) { f.Disable() }))
	checkCopies(t, "DWFlag",
		recorded(func(f *crdt.DWFlag, s step) { f.Enable(s.by) }),
		recorded(func(f *crdt.DWFlag, s step) { f.Disable(s.by) }))
}

func TestPropertyCopiesOfContainers(t *testing.T) {
	type lww = crdt.LWWMap[older, older]
	checkCopies(t, "LWWMap",
		recorded(func(m *lww, s step) { m.Put(s.at, s.element(), s.element()) }),
		change[lww]{isEvent: true, do: func(t *rapid.T, m *lww, s step) {
			peer := m.Clone()
			peer.Merge(m.Delete(s.at, s.element()))
			require.Equal(t, encoded(t, m), encoded(t, peer), "the delta must delete each variant of the key")
		}},
		dropping(func(m *lww, _ step) { m.Stable(m.Context()) }),
		byNewerProgram[lww](func(m *crdt.LWWMap[string, string], s step) { m.Put(s.at, s.newerElement(), s.newerElement()) }))
	checkCopies(t, "List",
		recorded(func(l *crdt.List[int], s step) { l.Insert(s.by, s.key, s.key) }),
		dropping(func(l *crdt.List[int], s step) { l.Delete(s.key) }))
	type carts = crdt.ORMap[string, cart]
	checkCopies(t, "ORMap",
		recorded(func(m *carts, s step) {
			m.Update(fmt.Sprint(s.key), func(c *cart) cart { return c.Add(s.by, s.at.String()) })
		}),
		dropping(func(m *carts, s step) { m.Remove(fmt.Sprint(s.key)) }))
	type fields = priced[crdt.CausalCounter]
	checkCopies(t, "Record",
		recorded(func(r *crdt.Record[fields], s step) { r.Edit(func(f *fields) { f.Price.Add(s.by, 1) }) }),
		dropping(func(r *crdt.Record[fields], _ step) { r.Edit(func(f *fields) { f.Price.Reset() }) }))
}

func TestPropertyCopiesOfDocuments(t *testing.T) {
	type extended = struct{ A, B int }
	type document = crdt.ORMap[string, crdt.Record[registerOf[older]]]
	checkCopies(t, "ORMap of records",
		recorded(func(d *document, s step) {
			d.Update(fmt.Sprint(s.key), crdt.Edit(func(f *registerOf[older]) { f.Price.Set(s.by, s.element()) }))
		}),
		dropping(func(d *document, s step) { d.Remove(fmt.Sprint(s.key)) }),
		byNewerProgram[document](func(d *crdt.ORMap[string, crdt.Record[registerOf[extended]]], s step) {
			d.Update(fmt.Sprint(s.key), crdt.Edit(func(f *registerOf[extended]) { f.Price.Set(s.by, extended{s.key, 1}) }))
		}))
}
