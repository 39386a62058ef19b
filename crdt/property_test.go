package crdt_test

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/internal/crdtview"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// The machine in machine_test.go treats each type as a map from keys to values. The elements of a set are keys with the
// value "in". Flags and registers have one key. The other types have machines of their own, at the end of this file.

func in(contained bool) []string { return valueIf(contained, []byte("in")) }

func valueIf(found bool, value []byte) []string {
	if !found {
		return nil
	}
	return []string{string(value)}
}

// The rules below take the writes of a key that no known write has replaced.

func isPut(w *write) bool    { return !w.removes }
func isRemove(w *write) bool { return w.removes }

func addWins(writes []*write) []string    { return in(slices.ContainsFunc(writes, isPut)) }
func removeWins(writes []*write) []string { return in(!slices.ContainsFunc(writes, isRemove)) }

func latest(writes []*write) *write {
	return slices.MaxFunc(writes, func(a, b *write) int { return a.at.Compare(b.at) })
}

func lastWins(writes []*write) []string { return allValues([]*write{latest(writes)}) }

func allValues(writes []*write) (values []string) {
	for _, w := range writes {
		values = append(values, valueIf(isPut(w), []byte(w.value))...)
	}
	return values
}

func TestPropertyORSet(t *testing.T) {
	type set = crdt.ORSet[string]
	runMachine(t, subject[set]{
		rule: addWins, keys: set.All, length: set.Len,
		put:    func(s *set, w *write) set { return s.Add(w.by, w.key) },
		remove: func(s *set, w *write) set { return s.Remove(w.key) },
		get:    func(s set, key string) []string { return in(s.Contains(key)) },
	})
}

func TestPropertyRWSet(t *testing.T) {
	type set = crdt.RWSet[string]
	runMachine(t, subject[set]{
		rule: removeWins, keys: set.All, length: set.Len,
		put:     func(s *set, w *write) set { return s.Add(w.by, w.key) },
		remove:  func(s *set, w *write) set { return s.Remove(w.by, w.key) },
		get:     func(s set, key string) []string { return in(s.Contains(key)) },
		collect: func(s *set) { s.Stable(s.Context().Vector()) },
	})
}

func TestPropertyGSet(t *testing.T) {
	type set = crdt.GSet[string]
	runMachine(t, subject[set]{
		rule: addWins, keys: set.All, length: set.Len,
		put: func(s *set, w *write) set { return s.Add(w.key) },
		get: func(s set, key string) []string { return in(s.Contains(key)) },
	})
}

func TestPropertyTwoPhaseSet(t *testing.T) {
	type set = crdt.TwoPhaseSet[string]
	runMachine(t, subject[set]{
		rule: removeWins, keys: set.All, length: set.Len,
		put: func(s *set, w *write) set {
			w.replaces = nil // a remove is forever
			return s.Add(w.key)
		},
		remove: func(s *set, w *write) set { return s.Remove(w.key) },
		get:    func(s set, key string) []string { return in(s.Contains(key)) },
	})
}

func TestPropertyLWWSet(t *testing.T) {
	type set = crdt.LWWSet[string]
	runMachine(t, subject[set]{
		rule: func(writes []*write) []string { return in(isPut(latest(writes))) }, keys: set.All, length: set.Len,
		put:     func(s *set, w *write) set { return s.Add(w.stamp(s.NextTime), w.key) },
		remove:  func(s *set, w *write) set { return s.Remove(w.stamp(s.NextTime), w.key) },
		get:     func(s set, key string) []string { return in(s.Contains(key)) },
		collect: func(s *set) { s.Stable(s.Context()) },
	})
}

func TestPropertyLWWMap(t *testing.T) {
	type lww = crdt.LWWMap[string, []byte]
	runMachine(t, subject[lww]{
		rule: lastWins, length: lww.Len,
		keys:    func(m lww) iter.Seq[string] { return habittest.Keys(m.All()) },
		put:     func(m *lww, w *write) lww { return m.Put(w.stamp(m.NextTime), w.key, w.buffer) },
		remove:  func(m *lww, w *write) lww { return m.Delete(w.stamp(m.NextTime), w.key) },
		collect: func(m *lww) { m.Stable(m.Context()) },
		get: func(m lww, key string) []string {
			value, found := m.Get(key)
			return valueIf(found, value)
		},
	})
}

func TestPropertyLWWRegister(t *testing.T) {
	type register = crdt.LWWRegister[[]byte]
	runMachine(t, subject[register]{
		rule: lastWins,
		put:  func(r *register, w *write) register { return r.Set(w.stamp(r.NextTime), w.buffer) },
		get: func(r register, _ string) []string {
			value, _, found := r.Get()
			return valueIf(found, value)
		},
	})
}

func TestPropertyMVRegister(t *testing.T) {
	type register = crdt.MVRegister[[]byte]
	runMachine(t, subject[register]{
		rule:   allValues,
		put:    func(r *register, w *write) register { return r.Set(w.by, w.buffer) },
		remove: func(r *register, _ *write) register { return r.Clear() },
		get: func(r register, _ string) (values []string) {
			for value := range r.All() {
				values = append(values, string(value))
			}
			return values
		},
	})
}

func TestPropertyEWFlag(t *testing.T) {
	runMachine(t, subject[crdt.EWFlag]{
		rule:   addWins,
		put:    func(f *crdt.EWFlag, w *write) crdt.EWFlag { return f.Enable(w.by) },
		remove: func(f *crdt.EWFlag, _ *write) crdt.EWFlag { return f.Disable() },
		get:    func(f crdt.EWFlag, _ string) []string { return in(f.Enabled()) },
	})
}

func TestPropertyDWFlag(t *testing.T) {
	runMachine(t, subject[crdt.DWFlag]{
		rule:    removeWins,
		put:     func(f *crdt.DWFlag, w *write) crdt.DWFlag { return f.Enable(w.by) },
		remove:  func(f *crdt.DWFlag, w *write) crdt.DWFlag { return f.Disable(w.by) },
		get:     func(f crdt.DWFlag, _ string) []string { return in(f.Enabled()) },
		collect: func(f *crdt.DWFlag) { f.Stable(f.Context().Vector()) },
	})
}

// refill replaces the elements of a nested set by the value of a write.
func refill(c *cart, w *write) cart {
	for e := range c.All() {
		c.Remove(e)
	}
	if isPut(w) {
		c.Add(w.by, w.value)
		c.Add(w.by, w.value)
	}
	return *c
}

func TestPropertyORMap(t *testing.T) {
	type carts = crdt.ORMap[string, cart]
	runMachine(t, subject[carts]{
		rule: allValues, length: carts.Len,
		keys:   func(m carts) iter.Seq[string] { return habittest.Keys(m.All()) },
		remove: func(m *carts, w *write) carts { return m.Remove(w.key) },
		put: func(m *carts, w *write) carts {
			before, _ := m.Get(w.key)
			return m.Update(w.key, func(c *cart) cart {
				switch w.number % 4 { // the styles that the godoc permits
				case 1:
					*c = c.Clone()
				case 2:
					if m.Contains(w.key) {
						*c, _ = m.Get(w.key)
					}
				case 3:
					c.Merge(before)
				}
				return refill(c, w)
			})
		},
		get: func(m carts, key string) []string {
			c, _ := m.Get(key)
			return slices.Collect(c.All())
		},
	})
}

func TestPropertyRecord(t *testing.T) {
	type fields = priced[crdt.ORMap[string, cart]]
	type record = crdt.Record[fields]
	view := func(r record) (m crdt.ORMap[string, cart]) {
		r.View(func(f fields) { m = f.Price })
		return m
	}
	edit := func(r *record, w *write) record {
		return r.Edit(func(f *fields) { f.Price.Update(w.key, func(c *cart) cart { return refill(c, w) }) })
	}
	runMachine(t, subject[record]{
		rule: allValues, put: edit, remove: edit,
		keys:   func(r record) iter.Seq[string] { return habittest.Keys(view(r).All()) },
		length: func(r record) int { return r.Value().Price.Len() },
		get: func(r record, key string) []string {
			c, _ := view(r).Get(key)
			return slices.Collect(c.All())
		},
	})
}

// counters has one counter of each type. All count up together, and all but the first count down.
type counters struct {
	grow    crdt.GCounter
	signed  crdt.PNCounter
	causal  crdt.CausalCounter
	bounded crdt.BoundedCounter
}

func TestPropertyCounters(t *testing.T) {
	testsize.Checks(t, 50, 5000)
	anyID := rapid.Map(rapid.IntRange(0, 20), func(i int) id { return id(fmt.Sprint(i)) })
	rapid.Check(t, func(t *rapid.T) {
		var c, peer counters
		up, rights, total := map[id]uint64{}, map[id]uint64{}, uint64(0)
		increment := func(by id) {
			peer.grow.Merge(c.grow.Inc(by, 2))
			peer.signed.Merge(c.signed.Inc(by, 2))
			peer.causal.Merge(c.causal.Add(by, 2))
			peer.bounded.Merge(c.bounded.Inc(by, 2))
			up[by] += 2
			rights[by] += 2
			total += 2
		}
		t.Repeat(map[string]func(*rapid.T){
			"Inc": func(t *rapid.T) { increment(anyID.Draw(t, "by")) },
			"Transfer and Dec": func(t *rapid.T) {
				from, by := anyID.Draw(t, "from"), anyID.Draw(t, "by")
				moved, err := c.bounded.Transfer(from, by, 3)
				if rights[from] < 3 {
					require.ErrorIs(t, err, crdt.ErrRights)
					return
				}
				used, err := c.bounded.Dec(by, 1)
				require.NoError(t, err)
				peer.bounded.Merge(used)
				peer.bounded.Merge(moved)
				peer.signed.Merge(c.signed.Dec(by, 1))
				peer.causal.Merge(c.causal.Add(by, -1))
				rights[from] -= 3
				rights[by] += 2
				total--
			},
			"range": func(t *rapid.T) {
				first := id(fmt.Sprint("-", 9999-len(up))) // a new id that sorts before the others
				habittest.Range(t, habittest.Loop[id]{
					Keys: slices.Sorted(maps.Keys(up)), All: habittest.Keys(c.grow.All()),
					Update: func(by id) { increment(by); increment(first) },
				})
			},
			"restart": func(t *rapid.T) {
				c, peer = peer, counters{recoded(t, &c.grow), recoded(t, &c.signed), recoded(t, &c.causal), recoded(t, &c.bounded)}
			},
			"": func(t *rapid.T) {
				for _, r := range []counters{c, peer} {
					require.Equal(t, up, maps.Collect(r.grow.All()))
					view, _ := crdtview.Of(&r.grow)
					require.Equal(t, r.grow.Value(), view.Changes("0")+view.ChangesExcept("0"))
					require.Equal(t, []uint64{total, total, total}, []uint64{uint64(r.signed.Value()), uint64(r.causal.Value()), r.bounded.Value()})
					for by, n := range rights {
						require.True(t, n == r.bounded.Rights(by) && up[by] == r.grow.Get(by), by)
					}
				}
			},
		})
	})
}

func TestPropertyList(t *testing.T) {
	testsize.Checks(t, 50, 5000)
	rapid.Check(t, func(t *rapid.T) {
		var list, peer crdt.List[[]byte]
		model := [][]byte{}
		t.Repeat(map[string]func(*rapid.T){
			"Insert": func(t *rapid.T) {
				for _, b := range rapid.SliceOf(rapid.Byte()).Draw(t, "values") {
					pos, buffer := rapid.IntRange(0, len(model)+1).Draw(t, "position"), []byte{b}
					peer.Merge(list.Insert(id(fmt.Sprint(b%3)), pos, buffer))
					habittest.Reuse(buffer)
					model = slices.Insert(model, min(pos, len(model)), []byte{b})
				}
			},
			"Delete in a loop": func(t *rapid.T) {
				limit := rapid.Byte().Draw(t, "limit")
				for pos, value := range slices.Backward(list.Values()) {
					if value[0] < limit {
						peer.Merge(list.Delete(pos))
					}
				}
				model = slices.DeleteFunc(model, func(value []byte) bool { return value[0] < limit })
			},
			"restart": func(t *rapid.T) { list, peer = peer, recoded(t, &list) },
			"": func(t *rapid.T) {
				for _, l := range []crdt.List[[]byte]{list, peer} {
					require.Equal(t, len(model), l.Len())
					require.Equal(t, model, l.Values())
				}
			},
		})
	})
}

func TestPropertyDeltaLog(t *testing.T) {
	testsize.Checks(t, 50, 5000)
	anyPeer := rapid.SampledFrom([]id{"a", "b"})
	rapid.Check(t, func(t *rapid.T) {
		const kept = 4
		log := crdt.DeltaLog{MaxBytes: kept}
		var model []byte // each delta is one byte
		acked, dropped := map[id]int{}, 0
		t.Repeat(map[string]func(*rapid.T){
			"Append": func(t *rapid.T) {
				for _, b := range rapid.SliceOf(rapid.Byte()).Draw(t, "deltas") {
					buffer := []byte{b}
					model = append(model, b)
					require.EqualValues(t, len(model), log.Append(buffer))
					habittest.Reuse(buffer)
				}
			},
			"Add and Ack": func(t *rapid.T) {
				peer, upto := anyPeer.Draw(t, "peer"), len(model)-rapid.IntRange(0, len(model)).Draw(t, "behind")
				log.Add(peer)
				log.Ack(peer, uint64(upto))
				log.Ack(peer, uint64(len(model)+1))
				acked[peer] = max(acked[peer], upto)
			},
			"Remove": func(t *rapid.T) {
				peer := anyPeer.Draw(t, "peer")
				log.Remove(peer)
				delete(acked, peer)
			},
			"": func(t *rapid.T) {
				dropped = max(dropped, len(model)-kept, slices.Min(slices.AppendSeq([]int{len(model)}, maps.Values(acked))))
				for _, peer := range []id{"a", "b"} {
					first, deltas, complete := log.Since(peer)
					require.EqualValues(t, acked[peer]+1, first)
					require.Equal(t, acked[peer] >= dropped, complete)
					require.True(t, !complete || slices.Equal(model[acked[peer]:], slices.Concat(deltas...)))
				}
			},
		})
	})
}

// A peer's reports run ahead of the local state. The frontier must keep moving, although the newest report may never apply.
func TestPropertyStability(t *testing.T) {
	testsize.Checks(t, 50, 5000)
	version := func(n uint64) clock.Vector { return clock.VectorOf(map[id]uint64{"peer": n}) }
	rapid.Check(t, func(t *rapid.T) {
		var s crdt.Stability
		s.Join("peer")
		var own, reported, stable uint64
		var waiting []uint64 // the reports that do not apply yet; only the first and the last are remembered
		t.Repeat(map[string]func(*rapid.T){
			"AckStable": func(*rapid.T) {
				s.Ack("peer", version(reported/2)) // a stale report
				reported += 2
				s.AckStable("peer", version(reported), version(reported/2))
				waiting = append(waiting, reported)
			},
			"Frontier": func(t *rapid.T) {
				own = rapid.Uint64Range(own, reported).Draw(t, "own")
				switch {
				case own == reported:
					stable, waiting = own, nil
				case own >= waiting[0]:
					stable, waiting = waiting[0], []uint64{reported}
				}
				frontier := s.Frontier(version(own))
				require.Equal(t, stable, frontier.Get("peer"))
				require.Equal(t, stable/2, s.Settled(frontier).Get("peer"))
			},
		})
	})
}
