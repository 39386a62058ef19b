package crdt_test

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt/crdttest"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// write is a put or a remove of one key.
type write struct {
	number     int
	by         id
	key, value string
	removes    bool
	buffer     []byte // the value; overwritten after the call
	wall       time.Time
	at         clock.Timestamp
	replaces   []*write // the current writes of the key at the writing replica
	delta      any
}

func (w *write) stamp(nextTime func(id, time.Time) clock.Timestamp) clock.Timestamp {
	w.at = nextTime(w.by, w.wall)
	return w.at
}

// subject describes a type to the machine.
type subject[T any] struct {
	rule        func(current []*write) (values []string)
	put, remove func(*T, *write) (delta T) // remove is nil if the type only grows
	get         func(state T, key string) (values []string)
	keys        func(T) iter.Seq[string] // nil if the type has one key
	length      func(T) int
	collect     func(*T) // calls Stable for all known writes; may be nil
}

// replica hides the type of a state, so that the machine is compiled once.
type replica struct {
	apply   func(*write)
	merge   func(stateOrDelta any)
	state   func() any
	restart func(*rapid.T)
	collect func()
	get     func(key string) []string
	keys    func() (all iter.Seq[string], length int)

	mergeIntoDelta func(*rapid.T, *write) // leaves the state unchanged

	id      id
	wall    time.Time
	known   map[*write]bool
	current map[string][]*write // the known writes that no known write has replaced
}

func recoded[T any, P crdttest.State[T]](t *rapid.T, state P) (decoded T) {
	b, err := state.AppendBinary(nil)
	require.NoError(t, err)
	require.NoError(t, P(&decoded).UnmarshalBinary(b))
	habittest.Reuse(b)
	return decoded
}

func runMachine[T any, P crdttest.State[T]](t *testing.T, s subject[T]) {
	t.Helper()
	m := machine{rule: s.rule, removes: s.remove != nil, keyed: s.keys != nil, collects: s.collect != nil}
	m.run(t, func() *replica {
		state := P(new(T))
		return &replica{
			apply: func(w *write) {
				if w.removes {
					w.delta = s.remove(state, w)
				} else {
					w.delta = s.put(state, w)
				}
			},
			merge:   func(other any) { state.Merge(other.(T)) },
			state:   func() any { return *state },
			restart: func(t *rapid.T) { *state = recoded(t, P(new(state.Clone()))) },
			collect: func() { s.collect(state) },
			get:     func(key string) []string { return s.get(*state, key) },
			keys:    func() (iter.Seq[string], int) { return s.keys(*state), s.length(*state) },
			mergeIntoDelta: func(t *rapid.T, w *write) {
				delta := P(new(s.put(new(state.Clone()), w)))
				before, assigned := encoded(t, delta), P(new(*delta))
				assigned.Merge(*state)
				require.Contains(t, [][]byte{before, encoded(t, assigned)}, encoded(t, delta), "the delta has seen a part of the merge")
			},
		}
	})
}

// machine runs three replicas, each beside the list of the writes that it knows.
type machine struct {
	rule                     func([]*write) []string
	removes, keyed, collects bool

	replicas []*replica
	writes   []*write
	ids      int
	size     int // the number of keys
}

func (m *machine) run(t *testing.T, create func() *replica) {
	t.Helper()
	testsize.Checks(t, 25, 3000)
	rapid.Check(t, func(t *rapid.T) {
		m.replicas, m.writes, m.ids, m.size = nil, nil, 0, 1
		if m.keyed { // a set gets an index above 8 dots, and a second chunk above 256
			m.size = rapid.SampledFrom([]int{4, 8, 9, 2, 14, 28, 3, 260, 7}).Draw(t, "size")
		}
		for range 3 {
			r := create()
			r.wall, r.known, r.current = time.Unix(1e9, 0), map[*write]bool{}, map[string][]*write{}
			m.rename(r)
			m.replicas = append(m.replicas, r)
		}
		t.Repeat(rapid.StateMachineActions(m))
	})
}

func (m *machine) draw(t *rapid.T) *replica {
	return m.replicas[rapid.IntRange(0, 2).Draw(t, "replica")]
}

func (m *machine) rename(r *replica) {
	m.ids++
	r.id = id(fmt.Sprint("pod-", m.ids))
}

func (m *machine) write(r *replica, key string, removes bool) {
	w := &write{number: len(m.writes), by: r.id, key: key, removes: removes, wall: r.wall, replaces: slices.Clone(r.current[key])}
	w.value = fmt.Sprint("v", w.number)
	w.buffer = []byte(w.value)
	r.apply(w)
	habittest.Reuse(w.buffer)
	m.writes = append(m.writes, w)
	r.learn(w)
}

// learn needs the writes in causal order.
func (r *replica) learn(w *write) {
	r.known[w] = true
	concurrent := slices.DeleteFunc(r.current[w.key], func(old *write) bool { return slices.Contains(w.replaces, old) })
	r.current[w.key] = append(concurrent, w)
}

func (m *machine) present(r *replica) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.current)), func(key string) bool { return m.rule(r.current[key]) == nil })
}

func (m *machine) Put(t *rapid.T) {
	r := m.draw(t)
	deploys := m.size < 100 && rapid.Bool().Draw(t, "an id for each key") // a state changes its layout above 16 ids
	for key := rapid.IntRange(0, m.size-1).Draw(t, "first key"); key < m.size; key++ {
		m.write(r, fmt.Sprint("k", key), false)
		if deploys {
			m.rename(r)
		}
	}
}

func (m *machine) Range(t *rapid.T) {
	r := m.draw(t)
	loop := habittest.Loop[string]{Keys: m.present(r), Update: func(key string) { m.write(r, key, false) }}
	loop.All = slices.Values(loop.Keys)
	if m.keyed {
		loop.All, _ = r.keys()
	}
	if m.removes {
		loop.Remove = func(key string) { m.write(r, key, true) }
	}
	habittest.Range(t, loop)
}

func (m *machine) MergeState(t *rapid.T) { m.mergeState(m.draw(t), m.draw(t)) }

func (m *machine) mergeState(to, from *replica) {
	m.transfer(to, from)
	to.merge(from.state())
}

func (m *machine) MergeDeltas(t *rapid.T) {
	to := m.draw(t)
	missing := m.transfer(to, m.draw(t))
	if rapid.Bool().Draw(t, "newest first") {
		slices.Reverse(missing)
	}
	for _, w := range missing {
		to.merge(w.delta)
	}
}

// MergeIntoDelta merges a state into an assigned copy of a delta. The delta must see all of that merge or nothing.
func (m *machine) MergeIntoDelta(t *rapid.T) {
	r := m.draw(t)
	r.mergeIntoDelta(t, &write{by: r.id, key: "spare", wall: r.wall})
}

// transfer merges the models, and returns the writes that were missing.
func (m *machine) transfer(to, from *replica) (missing []*write) {
	for _, w := range m.writes {
		if from.known[w] && !to.known[w] {
			to.learn(w)
			missing = append(missing, w)
		}
	}
	return missing
}

func (m *machine) Restart(t *rapid.T) {
	r := m.draw(t)
	r.restart(t)
	if rapid.Bool().Draw(t, "new id") {
		m.rename(r)
	}
}

// DaysPass lets the replicas meet and collect their tombstones. Afterwards their clocks differ.
func (m *machine) DaysPass(t *rapid.T) {
	for i := range 5 {
		m.mergeState(m.replicas[(i+1)%3], m.replicas[i%3])
	}
	today := m.replicas[0].wall.Add(48 * time.Hour)
	for _, r := range m.replicas {
		r.wall = today.Add(time.Duration(rapid.IntRange(0, 2).Draw(t, "skew")) * time.Hour)
		if m.collects {
			r.collect()
		}
	}
}

func (m *machine) Check(t *rapid.T) {
	for i, r := range m.replicas {
		present := map[string]bool{}
		for key, writes := range r.current {
			want, got := m.rule(writes), r.get(key)
			slices.Sort(want)
			slices.Sort(got)
			if !slices.Equal(want, got) {
				t.Fatalf("replica %d has %q under %q, want %q", i, got, key, want)
			}
			if want != nil {
				present[key] = true
			}
		}
		if !m.keyed {
			continue
		}
		all, length := r.keys()
		require.Equal(t, len(present), length)
		for key := range all {
			if !present[key] {
				t.Fatalf("replica %d yields %q", i, key)
			}
			delete(present, key)
		}
		require.Empty(t, present)
	}
}
