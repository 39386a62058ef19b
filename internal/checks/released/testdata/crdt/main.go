// Crdt is one replica of each CRDT. It must compile with release 7. It reads requests as JSON, and answers each.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
)

type request struct {
	Reset string // begins an empty replica of this type
	Merge []byte
	Op    int // from 1; a type repeats its operations for greater numbers
	Key   string
	At    clock.Timestamp
}

type answer struct {
	State, Delta []byte
	Shown        string
}

type (
	person struct{ Name string }
	set    = crdt.ORSet[string]
	task   struct {
		Done  crdt.EWFlag
		Owner crdt.MVRegister[person]
		Steps crdt.ORMap[string, crdt.Record[task]]
	}
	tasks = crdt.ORMap[string, crdt.Record[task]]
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// replica returns the handler of a type whose state is behind s.
func replica[T any, P interface {
	*T
	Merge(T)
	MarshalBinary() ([]byte, error)
	UnmarshalBinary([]byte) error
}](s P, r *request, ops ...func() T) func() answer {
	return func() (a answer) {
		var delta T
		if r.Op > 0 {
			delta = ops[(r.Op-1)%len(ops)]()
		} else if r.Merge != nil {
			check(P(&delta).UnmarshalBinary(r.Merge))
			s.Merge(delta)
		}
		var err error
		a.State, err = s.MarshalBinary()
		check(err)
		a.Delta, err = P(&delta).MarshalBinary()
		check(err)
		a.Shown = fmt.Sprint(*s)
		return a
	}
}

func start(r *request, id coterie.NodeID) func() answer {
	switch r.Reset {
	case "PNCounter":
		type T = crdt.PNCounter
		s := new(T)
		return replica(s, r, func() T { return s.Add(id, 3) }, func() T { return s.Add(id, -1) })
	case "CausalCounter":
		type T = crdt.CausalCounter
		s := new(T)
		return replica(s, r, func() T { return s.Add(id, 3) }, func() T { return s.Reset() })
	case "BoundedCounter":
		type T = crdt.BoundedCounter
		s := new(T)
		return replica(s, r, func() T { return s.Inc(id, 3) }, func() T { d, _ := s.Dec(id, 1); return d })
	case "TwoPhaseSet":
		type T = crdt.TwoPhaseSet[string]
		s := new(T)
		return replica(s, r, func() T { return s.Add(r.Key) }, func() T { return s.Remove(r.Key) })
	case "RWSet":
		type T = crdt.RWSet[string]
		s := new(T)
		return replica(s, r, func() T { return s.Add(id, r.Key) }, func() T { return s.Remove(id, r.Key) })
	case "LWWMap":
		type T = crdt.LWWMap[string, person]
		s := new(T)
		return replica(s, r, func() T { return s.Put(r.At, r.Key, person{string(id)}) }, func() T { return s.Delete(r.At, r.Key) })
	case "List":
		type T = crdt.List[person]
		s := new(T)
		return replica(s, r, func() T { return s.Insert(id, 1, person{r.Key}) }, func() T { return s.Delete(0) })
	case "ORMap":
		type T = crdt.ORMap[string, set]
		s := new(T)
		return replica(s, r,
			func() T { return s.Update(r.Key, func(v *set) set { return v.Add(id, "x") }) },
			func() T { return s.Update(r.Key, func(v *set) set { *v = v.Clone(); return v.Add(id, "y") }) },
			func() T { return s.Update(r.Key, func(v *set) set { return v.Remove("x") }) },
			func() T { return s.Remove(r.Key) })
	case "Record":
		return startTasks(r, id)
	}
	panic("unknown type " + r.Reset)
}

func startTasks(r *request, id coterie.NodeID) func() answer {
	s := new(tasks)
	edit := func(change func(*task)) func() tasks {
		return func() tasks { return s.Update(r.Key, crdt.Edit(change)) }
	}
	tick := func(t *task) { t.Done.Enable(id) }
	untick := func(t *task) { t.Done.Disable() }
	return replica(s, r, edit(tick), edit(untick), func() tasks { return s.Remove(r.Key) },
		edit(func(t *task) { t.Steps.Update("step", crdt.Edit(tick)) }),
		edit(func(t *task) { t.Steps.Update("step", crdt.Edit(untick)) }),
		edit(func(t *task) { t.Steps.Remove("step") }),
		edit(func(t *task) { t.Owner.Set(id, person{string(id)}) }))
}

func main() {
	var r request
	var handle func() answer
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for in.Decode(&r) == nil {
		if r.Reset != "" {
			handle = start(&r, coterie.NodeID(os.Args[1]))
		}
		check(out.Encode(handle()))
		r = request{}
	}
}
