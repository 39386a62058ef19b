package gossip_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/crdt/text"
)

// textDocument is a text with the history of its editor.
type textDocument struct {
	text.Text
	history   *text.History
	kept      map[clock.Dot]bool // of all nodes: the characters that were inserted and never deleted
	checked   clock.Vector       // the version at the latest check of kept
	rejection error              // of MergeBinary, since the latest check
}

// textDocuments returns a function that makes the replicas of one text.
func textDocuments() func() document {
	kept := map[clock.Dot]bool{}
	return func() document { return &textDocument{kept: kept} }
}

func (d *textDocument) replicated() gossip.Replicated { return d }
func (d *textDocument) version() string               { return d.Version().String() }
func (d *textDocument) value() string                 { return d.String() }

func (d *textDocument) MergeBinary(b []byte) error {
	err := d.Text.MergeBinary(b)
	d.rejection = errors.Join(d.rejection, err)
	return err
}

// chars returns the names of the visible characters.
func (d *textDocument) chars() map[clock.Dot]bool {
	chars := make(map[clock.Dot]bool, d.Len())
	for pos := range d.Len() {
		chars[d.CharAt(pos)] = true
	}
	return chars
}

func (d *textDocument) check(id) (err error) {
	if version := d.Version(); !d.checked.Covers(version) {
		d.checked = version
		visible := d.chars()
		for c := range d.kept {
			if version.Contains(c) && !visible[c] {
				return fmt.Errorf("character %v is lost", c)
			}
		}
	}
	err, d.rejection = d.rejection, nil
	return err
}

func (d *textDocument) edit(t *testing.T, rng *rand.Rand, by id) []byte {
	before, own := d.chars(), d.Version().Get(by)
	delta := d.draw(t, rng, by)
	after := d.chars()
	isNew := func(c clock.Dot) bool { return c.Node == by && c.Seq > own }
	maps.DeleteFunc(d.kept, func(c clock.Dot, _ bool) bool {
		return (before[c] && !after[c]) || isNew(c) // deleted now, or lost in a crash before it was durable
	})
	for c := range after {
		if isNew(c) {
			d.kept[c] = true
		}
	}
	return delta
}

func (d *textDocument) draw(t *testing.T, rng *rand.Rand, by id) []byte {
	if d.history == nil {
		d.history = text.NewHistory(&d.Text, by)
	}
	var delta text.Delta
	var err error
	pos := min(rng.IntN(4), d.Len()) // all at one spot
	switch what := rng.IntN(10); {
	case what < 2:
		delta, _, err = d.history.Undo()
	case what == 2:
		delta, _, err = d.history.Redo()
	case what < 6 && pos < d.Len():
		delta, err = d.history.Delete(pos, min(1+rng.IntN(3), d.Len()-pos))
	default:
		delta, err = d.history.Insert(pos, string(rune('a'+rng.IntN(26))))
	}
	if rng.IntN(3) == 0 {
		d.history.Commit()
	}
	require.NoError(t, err)
	if delta.IsEmpty() {
		return nil
	}
	return encode(t, delta)
}

// mapDocuments makes a map of each type that an ORMap can hold, and an LWWMap.
var mapDocuments = []func() document{
	mapOf((*crdt.ORSet[string]).Add, func(v *crdt.ORSet[string], _ id, e string) crdt.ORSet[string] { return v.Remove(e) }, crdt.ORSet[string].Contains),
	mapOf((*crdt.RWSet[string]).Add, (*crdt.RWSet[string]).Remove, crdt.RWSet[string].Contains),
	mapOf(func(v *crdt.EWFlag, by id, _ string) crdt.EWFlag { return v.Enable(by) },
		func(v *crdt.EWFlag, _ id, _ string) crdt.EWFlag { return v.Disable() },
		func(v crdt.EWFlag, _ string) bool { return v.Enabled() }),
	mapOf(func(v *crdt.DWFlag, by id, _ string) crdt.DWFlag { return v.Enable(by) },
		func(v *crdt.DWFlag, by id, _ string) crdt.DWFlag { return v.Disable(by) },
		func(v crdt.DWFlag, _ string) bool { return v.Enabled() }),
	mapOf((*crdt.MVRegister[string]).Set,
		func(v *crdt.MVRegister[string], _ id, _ string) crdt.MVRegister[string] { return v.Clear() },
		func(v crdt.MVRegister[string], e string) bool { return len(v.Values()) == 1 && v.Values()[0] == e }),
	mapOf(func(v *crdt.CausalCounter, by id, _ string) crdt.CausalCounter { return v.Add(by, 1) },
		func(v *crdt.CausalCounter, _ id, _ string) crdt.CausalCounter { return v.Reset() },
		func(v crdt.CausalCounter, _ string) bool { return v.Value() > 0 }),
	mapOf(func(v *inner, by id, e string) inner {
		return v.Update("in", func(s *crdt.RWSet[string]) crdt.RWSet[string] { return s.Add(by, e) })
	}, func(v *inner, by id, e string) inner {
		return v.Update("in", func(s *crdt.RWSet[string]) crdt.RWSet[string] { return s.Remove(by, e) })
	}, func(v inner, e string) bool { s, _ := v.Get("in"); return s.Contains(e) }),
	func() document { return &lwwDocument{} },
}

type inner = crdt.ORMap[string, crdt.RWSet[string]]

// mapDocument is a map with keys that everybody changes, and one for each node that it alone changes.
type mapDocument[V crdt.Causal[V]] struct {
	state   crdt.ORMap[string, V]
	on, off func(v *V, by id, e string) V
	holds   func(v V, e string) bool
	mine    string // what is to be under the own key; empty for nothing
}

func mapOf[V crdt.Causal[V]](on, off func(*V, id, string) V, holds func(V, string) bool) func() document {
	return func() document { return &mapDocument[V]{on: on, off: off, holds: holds} }
}

func (d *mapDocument[V]) replicated() gossip.Replicated { return gossip.State(&d.state) }

func (d *mapDocument[V]) version() string {
	b, err := d.state.AppendDigest(nil)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

func (d *mapDocument[V]) value() string {
	b, err := d.state.MarshalJSON()
	return fmt.Sprint(string(b), err)
}

func (d *mapDocument[V]) edit(t *testing.T, rng *rand.Rand, by id) []byte {
	key, e := fmt.Sprint("key", rng.IntN(3)), fmt.Sprint("e", rng.IntN(3))
	own := rng.IntN(3) == 0
	if own {
		key, e = string(by), "mine"
	}
	var delta crdt.ORMap[string, V]
	switch what := rng.IntN(10); {
	case what == 0 && !own:
		delta = d.state.Remove(key)
	case what < 5:
		delta = d.state.Update(key, func(v *V) V { return d.off(v, by, e) })
		if own {
			d.mine = ""
		}
	default:
		delta = d.state.Update(key, func(v *V) V { return d.on(v, by, e) })
		if own {
			d.mine = e
		}
	}
	return encode(t, delta)
}

func (d *mapDocument[V]) check(by id) error {
	if v, found := d.state.Get(string(by)); d.mine != "" && (!found || !d.holds(v, d.mine)) {
		return errors.New("what only this node changes is lost")
	}
	return nil
}

// lwwDocument is an LWWMap whose times are later than all that the node has seen.
type lwwDocument struct{ crdt.LWWMap[string, int] }

func (d *lwwDocument) replicated() gossip.Replicated { return gossip.State(&d.LWWMap) }
func (d *lwwDocument) version() string               { return d.value() }
func (d *lwwDocument) check(id) error                { return nil }

func (d *lwwDocument) value() string {
	b, err := d.MarshalBinary()
	return fmt.Sprint(string(b), err)
}

func (d *lwwDocument) edit(t *testing.T, rng *rand.Rand, by id) []byte {
	at := clock.Timestamp{Time: 1, Node: by}
	for _, n := range d.Context().All() {
		at.Time = max(at.Time, n+1)
	}
	key := fmt.Sprint("key", rng.IntN(5))
	if rng.IntN(3) == 0 {
		return encode(t, d.Delete(at, key))
	}
	return encode(t, d.Put(at, key, rng.IntN(100)))
}
