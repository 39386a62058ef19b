package crdttest_test

import (
	"encoding"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/crdttest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

type id = coterie.NodeID

// Two versions of a program have these structs.
type (
	person    struct{ Name, Email string }
	oldPerson struct{ Name string }
)

// someone returns four persons, which are two persons for the old program.
func someone(n int) person { return person{fmt.Sprint("n", n%2), fmt.Sprint("e", n/2%2)} }

func at(n int, by id) clock.Timestamp { return clock.Timestamp{Time: uint64(n + 1), Node: by} }

func habits[T any, P crdttest.State[T]](t *testing.T, h crdttest.Habits[T], ops ...func(s *T, by id, n int) T) {
	t.Helper()
	testsize.OneGoroutine(t)
	suite := crdttest.Suite[T]{Value: func(s T) any {
		if sized, ok := any(s).(interface{ Len() int }); ok {
			return fmt.Sprint(s, sized.Len())
		}
		return fmt.Sprint(s)
	}}
	for i, do := range ops {
		suite.Ops = append(suite.Ops, crdttest.Op[T]{Name: fmt.Sprint("op ", i), Do: do})
	}
	crdttest.RunHabits[T, P](t, suite, h)
}

// relay takes the states through each way in which a replica passes data on: Merge, Clone and Diff.
func relay[T any, P crdttest.State[T]](received ...[]byte) ([]byte, error) {
	var state T
	for _, b := range received {
		var other T
		if err := P(&other).UnmarshalBinary(b); err != nil {
			return nil, err
		}
		P(&state).Merge(other)
	}
	state = P(&state).Clone()
	if differ, ok := any(state).(interface{ Diff([]byte) (T, error) }); ok {
		nothing, _ := crdt.EWFlag{}.AppendDigest(nil) // it never fails
		var err error
		if state, err = differ.Diff(nothing); err != nil {
			return nil, err
		}
	}
	return P(&state).AppendBinary(nil)
}

func TestHabitsVector(t *testing.T) {
	type T = clock.Vector
	habits(t, crdttest.Habits[T]{Shares: true},
		func(s *T, by id, _ int) T { s.Tick(by); return s.Clone() },
		func(s *T, _ id, n int) T { s.Set(id(fmt.Sprint(n)), 1); return s.Clone() },
		func(s *T, by id, _ int) T { s.CopyFrom(s.Ticked(by + "x")); return s.Clone() })
}

func TestHabitsDotSet(t *testing.T) {
	type T = clock.DotSet
	habits(t, crdttest.Habits[T]{Shares: true},
		func(s *T, by id, _ int) T { s.Next(by); return s.Clone() },
		func(s *T, _ id, n int) T {
			s.Add(clock.Dot{Node: id(fmt.Sprint(n % 3)), Seq: uint64(n)})
			return s.Clone()
		})
}

// siblings is a DVVSet that travels as JSON.
type siblings[V any] struct{ clock.DVVSet[V] }

func (s *siblings[V]) Merge(o siblings[V])                 { s.DVVSet.Merge(o.DVVSet) }
func (s *siblings[V]) Clone() siblings[V]                  { return siblings[V]{s.DVVSet.Clone()} }
func (s *siblings[V]) AppendBinary([]byte) ([]byte, error) { return json.Marshal(s) }
func (s *siblings[V]) UnmarshalBinary(b []byte) error      { return json.Unmarshal(b, s) }

func TestHabitsDVVSet(t *testing.T) {
	type T = siblings[person]
	habits(t, crdttest.Habits[T]{Shares: true, Relay: relay[siblings[oldPerson]]},
		func(s *T, by id, n int) T { s.Write(by, clock.Vector{}, someone(n)); return s.Clone() },
		func(s *T, by id, n int) T { s.Write(by, s.Context(), someone(n)); return s.Clone() })
}

func TestHabitsGCounter(t *testing.T) {
	type T = crdt.GCounter
	habits(t, crdttest.Habits[T]{Total: func(s T) int64 { return int64(s.Value()) }},
		func(s *T, by id, _ int) T { return s.Inc(by, 1) })
}

func TestHabitsPNCounter(t *testing.T) {
	type T = crdt.PNCounter
	habits(t, crdttest.Habits[T]{Total: T.Value},
		func(s *T, by id, _ int) T { return s.Add(by, 3) },
		func(s *T, by id, _ int) T { return s.Add(by, -1) })
}

func TestHabitsBoundedCounter(t *testing.T) {
	type T = crdt.BoundedCounter
	habits(t, crdttest.Habits[T]{Shares: true, Total: func(s T) int64 { return int64(s.Value()) }},
		func(s *T, by id, _ int) T { return s.Inc(by, 3) },
		func(s *T, by id, _ int) T { d, _ := s.Dec(by, 1); return d },
		func(s *T, by id, _ int) T { d, _ := s.Transfer(by, "b", 1); return d })
}

func TestHabitsCausalCounter(t *testing.T) {
	type T = crdt.CausalCounter
	habits(t, crdttest.Habits[T]{Shares: true, Total: T.Value},
		func(s *T, by id, _ int) T { return s.Add(by, 1000) },
		func(s *T, by id, _ int) T { return s.Add(by, -1) },
		func(s *T, _ id, _ int) T { return s.Reset() })
}

func TestHabitsEWFlag(t *testing.T) {
	type T = crdt.EWFlag
	habits(t, crdttest.Habits[T]{Shares: true},
		func(s *T, by id, _ int) T { return s.Enable(by) },
		func(s *T, _ id, _ int) T { return s.Disable() })
}

func TestHabitsDWFlag(t *testing.T) {
	type T = crdt.DWFlag
	habits(t, crdttest.Habits[T]{Shares: true},
		func(s *T, by id, _ int) T { return s.Enable(by) },
		func(s *T, by id, _ int) T { return s.Disable(by) })
}

func TestHabitsGSet(t *testing.T) {
	type T = crdt.GSet[person]
	habits(t, crdttest.Habits[T]{Shares: true, Relay: relay[crdt.GSet[oldPerson]]},
		func(s *T, _ id, n int) T { return s.Add(someone(n)) })
}

func TestHabitsTwoPhaseSet(t *testing.T) {
	type T = crdt.TwoPhaseSet[person]
	habits(t, crdttest.Habits[T]{Shares: true, Relay: relay[crdt.TwoPhaseSet[oldPerson]]},
		func(s *T, _ id, n int) T { return s.Add(someone(n)) },
		func(s *T, _ id, n int) T { return s.Remove(someone(n / 2)) })
}

func TestHabitsLWWSet(t *testing.T) {
	type T = crdt.LWWSet[person]
	habits(t, crdttest.Habits[T]{Shares: true, Relay: relay[crdt.LWWSet[oldPerson]]},
		func(s *T, by id, n int) T { return s.Add(at(n, by), someone(n)) },
		func(s *T, by id, n int) T { return s.Remove(at(n, by), someone(n/2)) })
}

func TestHabitsORSet(t *testing.T) {
	type T = crdt.ORSet[person]
	habits(t, crdttest.Habits[T]{Shares: true, Relay: relay[crdt.ORSet[oldPerson]]},
		func(s *T, by id, n int) T { return s.Add(by, someone(n)) },
		func(s *T, _ id, n int) T { return s.Remove(someone(n / 2)) })
}

func TestHabitsRWSet(t *testing.T) {
	type T = crdt.RWSet[person]
	habits(t, crdttest.Habits[T]{Shares: true, Relay: relay[crdt.RWSet[oldPerson]]},
		func(s *T, by id, n int) T { return s.Add(by, someone(n)) },
		func(s *T, by id, n int) T { return s.Remove(by, someone(n/2)) })
}

func TestHabitsLWWRegister(t *testing.T) {
	type T = crdt.LWWRegister[person]
	habits(t, crdttest.Habits[T]{Relay: relay[crdt.LWWRegister[oldPerson]]},
		func(s *T, by id, n int) T { return s.Set(at(n, by), someone(n)) })
}

func TestHabitsMVRegister(t *testing.T) {
	type T = crdt.MVRegister[person]
	habits(t, crdttest.Habits[T]{Shares: true, Relay: relay[crdt.MVRegister[oldPerson]]},
		func(s *T, by id, n int) T { return s.Set(by, someone(n)) },
		func(s *T, _ id, _ int) T { return s.Clear() })
}

func TestHabitsLWWMap(t *testing.T) {
	type T = crdt.LWWMap[person, person]
	habits(t, crdttest.Habits[T]{Shares: true, Relay: relay[crdt.LWWMap[oldPerson, oldPerson]]},
		func(s *T, by id, n int) T { return s.Put(at(n, by), someone(n), someone(n/3)) },
		func(s *T, by id, n int) T { return s.Delete(at(n, by), someone(n/2)) })
}

func TestHabitsList(t *testing.T) {
	type T = crdt.List[person]
	habits(t, crdttest.Habits[T]{Shares: true, Relay: relay[crdt.List[oldPerson]]},
		func(s *T, by id, n int) T { return s.Insert(by, n%3, someone(n)) },
		func(s *T, _ id, _ int) T { return s.Delete(0) })
}

func valuesOf[K comparable, V crdt.Causal[V]](m crdt.ORMap[K, V]) (parts []encoding.BinaryMarshaler) {
	for key := range m.All() {
		v, _ := m.Get(key)
		parts = append(parts, any(v).(encoding.BinaryMarshaler))
	}
	return parts
}

type people = crdt.ORSet[person]

func TestHabitsORMap(t *testing.T) {
	type T = crdt.ORMap[person, people]
	habits(t, crdttest.Habits[T]{Shares: true, Parts: valuesOf[person, people], Relay: relay[crdt.ORMap[oldPerson, crdt.ORSet[oldPerson]]]},
		func(s *T, by id, n int) T {
			return s.Update(someone(n), func(v *people) people { return v.Add(by, someone(n/3)) })
		},
		func(s *T, _ id, n int) T { return s.Remove(someone(n / 2)) })
}

// callbacks runs the laws on a map whose callbacks make two changes, and return or assign various values.
func callbacks[V crdt.Causal[V], P crdttest.State[V]](t *testing.T, change func(v *V, by id, n int) V) {
	t.Helper()
	type T = crdt.ORMap[int, V]
	var ops []func(*T, id, int) T
	for _, callback := range []func(v *V, by id, n int) V{
		func(v *V, by id, n int) V { change(v, by, n); return *v },
		change, // the result lacks the first change
		func(v *V, by id, n int) V { *v = P(v).Clone(); return change(v, by, n) },
		func(v *V, by id, n int) V { P(v).Merge(change(new(P(v).Clone()), by, n)); return *v },
		func(v *V, _ id, _ int) (zero V) { *v = zero; return zero },
	} {
		ops = append(ops, func(s *T, by id, n int) T {
			return s.Update(n%2, func(v *V) V { change(v, by, n+1); return callback(v, by, n) })
		})
	}
	habits(t, crdttest.Habits[T]{Shares: true, Parts: valuesOf[int, V]}, ops...)
}

func TestHabitsOfCallbacks(t *testing.T) {
	callbacks(t, func(v *people, by id, n int) people { return v.Add(by, someone(n)) })
	callbacks(t, func(v *crdt.RWSet[person], by id, n int) crdt.RWSet[person] { return v.Remove(by, someone(n)) })
	callbacks(t, func(v *crdt.MVRegister[person], by id, n int) crdt.MVRegister[person] { return v.Set(by, someone(n)) })
	callbacks(t, func(v *crdt.CausalCounter, by id, _ int) crdt.CausalCounter { return v.Add(by, 1) })
	callbacks(t, func(v *crdt.EWFlag, by id, _ int) crdt.EWFlag { return v.Enable(by) })
	callbacks(t, func(v *crdt.DWFlag, by id, _ int) crdt.DWFlag { return v.Disable(by) })
	callbacks(t, func(v *crdt.ORMap[int, people], by id, n int) crdt.ORMap[int, people] {
		return v.Update(n%3, func(v *people) people { v.Add(by, someone(n)); v.Add(by, someone(n)); return *v })
	})
}

type team[P any] struct {
	Score crdt.CausalCounter
	Owner crdt.MVRegister[P]
	Seats crdt.ORMap[int, crdt.MVRegister[P]]
}

func TestHabitsRecord(t *testing.T) {
	type T = crdt.Record[team[person]]
	type register = crdt.MVRegister[person]
	habits(t, crdttest.Habits[T]{
		Shares: true,
		Relay:  relay[crdt.Record[team[oldPerson]]],
		Total:  func(s T) int64 { return s.Value().Score.Value() },
		Parts:  func(s T) []encoding.BinaryMarshaler { return append(valuesOf(s.Value().Seats), s.Value().Owner) },
	},
		func(s *T, by id, _ int) T { return s.Edit(func(t *team[person]) { t.Score.Add(by, 1) }) },
		func(s *T, by id, n int) T {
			return s.Edit(func(t *team[person]) {
				t.Owner.Set(by, someone(n))
				t.Seats.Update(n%2, func(r *register) register { return r.Set(by, someone(n)) })
			})
		})
}
