package crdt_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/crdttest"
)

// everything has each kind of field.
type everything struct {
	Count  crdt.CausalCounter
	Tags   crdt.ORSet[string]
	Rights crdt.RWSet[string]
	On     crdt.EWFlag
	Off    crdt.DWFlag
	Note   crdt.MVRegister[int]
	Votes  crdt.ORMap[string, crdt.CausalCounter]
	Inner  crdt.Record[newItem]
}

func (e *everything) merge(o everything) {
	e.Count.Merge(o.Count)
	e.Tags.Merge(o.Tags)
	e.Rights.Merge(o.Rights)
	e.On.Merge(o.On)
	e.Off.Merge(o.Off)
	e.Note.Merge(o.Note)
	e.Votes.Merge(o.Votes)
	e.Inner.Merge(o.Inner)
}

// changes work on the fields of a record, and also on fields that stand alone. Those put their deltas into d.
var changes = map[string]func(e, d *everything, by id, n int){
	"add": func(e, d *everything, by id, n int) {
		d.Count, d.Tags, d.Rights = e.Count.Add(by, int64(n)), e.Tags.Add(by, "x"), e.Rights.Add(by, "x")
	},
	"remove": func(e, d *everything, by id, _ int) {
		d.Count, d.Tags, d.Rights = e.Count.Reset(), e.Tags.Remove("x"), e.Rights.Remove(by, "x")
	},
	"on": func(e, d *everything, by id, n int) {
		d.On, d.Off, d.Note = e.On.Enable(by), e.Off.Enable(by), e.Note.Set(by, n)
	},
	"off": func(e, d *everything, by id, _ int) {
		d.On, d.Off, d.Note = e.On.Disable(), e.Off.Disable(by), e.Note.Clear()
	},
	"vote": func(e, d *everything, by id, _ int) {
		d.Votes = e.Votes.Update("k", func(c *crdt.CausalCounter) crdt.CausalCounter { return c.Add(by, 1) })
		d.Inner = e.Inner.Edit(func(i *newItem) { i.Buyers.Add(by, "x") })
	},
	"withdraw": func(e, d *everything, by id, _ int) {
		d.Votes = e.Votes.Remove("k")
		d.Inner = e.Inner.Edit(func(i *newItem) { i.Buyers.Remove(by, "x") })
	},
	"start again": func(e, d *everything, by id, _ int) {
		d.Tags = e.Tags.Add(by, "y")
		d.Tags.Merge(e.Tags.Clear())
		d.Tags.Merge(e.Tags.Add(by, "z"))
	},
}

// alone replays a history on fields that stand alone, each with its own context.
func alone(history []event, deltas map[int]*everything) (state everything) {
	for _, e := range history {
		if deltas[e.N] == nil {
			past := alone(e.Past, deltas)
			deltas[e.N] = new(everything)
			changes[e.Op](&past, deltas[e.N], e.By, e.N)
		}
		state.merge(*deltas[e.N])
	}
	return state
}

func TestLawsRecordAgreesWithTheTypeOfEachField(t *testing.T) {
	type record = crdt.Record[everything]
	suite := crdttest.Suite[record]{
		Value: func(r record) any { return fmt.Sprint(r.Value()) },
		Model: func(h []event) any { return fmt.Sprint(alone(h, map[int]*everything{})) },
		Small: 1,
	}
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		suite.Ops = append(suite.Ops, op(name, func(r *record, by id, n int) record {
			return r.Edit(func(e *everything) { changes[name](e, new(everything), by, n) })
		}))
	}
	crdttest.Run(t, suite)
}

// directory contains itself. In the tests the name of a directory is one letter, and a path is a string of them.
type directory struct {
	Owner   crdt.MVRegister[int]
	Folders crdt.ORMap[string, crdt.Record[directory]]
}

func (f *directory) in(path string, change func(*directory)) {
	if path == "" {
		change(f)
		return
	}
	f.Folders.Update(path[:1], crdt.Edit(func(f *directory) { f.in(path[1:], change) }))
}

func (f *directory) owners(path string, all map[int]string) map[int]string {
	for n := range f.Owner.All() {
		all[n] = path
	}
	for name, r := range f.Folders.All() {
		r.View(func(f directory) { f.owners(path+name, all) })
	}
	return all
}

func TestLawsNestedRecords(t *testing.T) {
	type root = crdt.Record[directory]
	set := func(path string) crdttest.Op[root] {
		return op("="+path, func(r *root, by id, n int) root {
			return r.Edit(func(f *directory) { f.in(path, func(f *directory) { f.Owner.Set(by, n) }) })
		})
	}
	remove := func(path, name string) crdttest.Op[root] {
		return op("-"+path+name, func(r *root, _ id, _ int) root {
			return r.Edit(func(f *directory) { f.in(path, func(f *directory) { f.Folders.Remove(name) }) })
		})
	}
	kills := func(by, victim event) bool {
		return by.Op == victim.Op || by.Op[0] == '-' && strings.HasPrefix(victim.Op[1:], by.Op[1:])
	}
	crdttest.Run(t, crdttest.Suite[root]{
		Ops:   []crdttest.Op[root]{set("kl"), remove("", "k"), set("k"), set("kk"), set("l"), remove("k", "l")},
		Small: 2,
		Value: func(r root) any { return new(r.Value()).owners("", map[int]string{}) },
		Model: func(h []event) any {
			owners := map[int]string{}
			for _, e := range crdttest.Alive(h, kills) {
				if e.Op[0] == '=' {
					owners[e.N] = e.Op[1:]
				}
			}
			return owners
		},
	})
}
