package released

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/lock/deadlock"
)

// A value is data that programs marshal and keep by themselves.
type value interface {
	encoding.BinaryAppender
	encoding.BinaryUnmarshaler
}

// empty has an empty value of each type, by the name of its file.
func empty(t *testing.T) map[string]value {
	values := map[string]value{
		"gcounter": new(crdt.GCounter), "pncounter": new(crdt.PNCounter), "bounded": new(crdt.BoundedCounter),
		"causalcounter": new(crdt.CausalCounter), "gset": new(crdt.GSet[string]), "twophaseset": new(crdt.TwoPhaseSet[string]),
		"lwwset": new(crdt.LWWSet[string]), "orset": new(crdt.ORSet[string]), "rwset": new(crdt.RWSet[string]),
		"ewflag": new(crdt.EWFlag), "dwflag": new(crdt.DWFlag), "lwwregister": new(crdt.LWWRegister[string]),
		"mvregister": new(crdt.MVRegister[string]), "lwwmap": new(crdt.LWWMap[string, string]),
		"ormap": new(crdt.ORMap[string, crdt.CausalCounter]), "list": new(crdt.List[string]), "text": new(text.Text),
		"collected": new(text.Text), "delta": new(text.Delta), "vector": new(clock.Vector), "dotset": new(clock.DotSet),
		"timestamp": new(clock.Timestamp), "graph": new(deadlock.Graph),
	}
	for name, scheme := range schemes(t) {
		values["hashring-"+name] = scheme.(value)
	}
	return values
}

func schemes(t *testing.T, nodes ...string) map[string]hashring.Locator[string] {
	cfg := hashring.Config[string]{Partitions: 64, VirtualNodes: 16, TableSize: 251, Capacity: 8}
	all := map[string]hashring.Locator[string]{}
	add := func(name string, l hashring.Locator[string], err error) {
		require.NoError(t, err)
		all[name] = l
	}
	table, err := hashring.NewTable(cfg, nodes...)
	add("table", table, err)
	ring, err := hashring.NewRing(cfg, nodes...)
	add("ring", ring, err)
	rendezvous, err := hashring.NewRendezvous(cfg, nodes...)
	add("rendezvous", rendezvous, err)
	maglev, err := hashring.NewMaglev(cfg, nodes...)
	add("maglev", maglev, err)
	anchor, err := hashring.NewAnchor(cfg, nodes...)
	add("anchor", anchor, err)
	jump, err := hashring.NewJump(cfg, nodes...)
	add("jump", jump, err)
	return all
}

// filled holds the values that a release keeps. Two replicas, a and b, have changed each CRDT.
func filled(t *testing.T) map[string]value {
	values := empty(t)
	at := func(logical int, id coterie.NodeID) clock.Timestamp {
		hlc, err := clock.NewHLC(clock.HLCConfig{Node: id, Now: func() time.Time { return time.Unix(1_700_000_000+int64(logical), 0) }})
		require.NoError(t, err)
		return hlc.Now()
	}
	fillCounters(t, values)
	values["gset"].(*crdt.GSet[string]).Add("x")
	twoPhase := values["twophaseset"].(*crdt.TwoPhaseSet[string])
	twoPhase.Add("x")
	twoPhase.Add("y")
	twoPhase.Remove("y")
	lww := values["lwwset"].(*crdt.LWWSet[string])
	lww.Add(at(1, "a"), "x")
	lww.Add(at(2, "a"), "y")
	lww.Remove(at(3, "b"), "y")
	or, rw := values["orset"].(*crdt.ORSet[string]), values["rwset"].(*crdt.RWSet[string])
	for i := range 20 {
		or.Add("a", fmt.Sprintf("x%d", i))
		rw.Add("a", fmt.Sprintf("x%d", i))
	}
	or.Remove("x8")
	rw.Remove("b", "x8")
	values["ewflag"].(*crdt.EWFlag).Enable("a")
	values["dwflag"].(*crdt.DWFlag).Enable("a")
	values["lwwregister"].(*crdt.LWWRegister[string]).Set(at(1, "a"), "x")
	register := values["mvregister"].(*crdt.MVRegister[string])
	other := register.Clone()
	other.Set("b", "y")
	register.Set("a", "x")
	register.Merge(other)
	m := values["lwwmap"].(*crdt.LWWMap[string, string])
	m.Put(at(1, "a"), "x", "1")
	m.Put(at(2, "a"), "y", "2")
	m.Delete(at(3, "b"), "y")
	values["ormap"].(*crdt.ORMap[string, crdt.CausalCounter]).Update("x", func(c *crdt.CausalCounter) crdt.CausalCounter { return c.Add("a", 4) })
	list := values["list"].(*crdt.List[string])
	list.Insert("a", 0, "x")
	list.Insert("b", 1, "y")
	list.Insert("a", 1, "z")
	list.Delete(0)
	fillTexts(t, values)
	*values["vector"].(*clock.Vector) = clock.VectorOf(map[coterie.NodeID]uint64{"a": 3, "b": 4})
	dots := values["dotset"].(*clock.DotSet)
	dots.Add(clock.Dot{Node: "a", Seq: 1})
	dots.Add(clock.Dot{Node: "a", Seq: 3})
	*values["timestamp"].(*clock.Timestamp) = at(5, "a")
	values["graph"].(*deadlock.Graph).Add(deadlock.Edge{Waiter: deadlock.Process{Node: "a", Name: "p"}, Holder: deadlock.Process{Node: "b", Name: "q"}, Version: 1})
	for name, scheme := range schemes(t, "a", "b", "c") {
		if err := scheme.SetWeight("b", 2); !errors.Is(err, hashring.ErrWeight) {
			require.NoError(t, err, name)
		}
		require.NoError(t, errors.Join(scheme.Add("d"), scheme.Remove("d"), scheme.Add("e")), name)
		values["hashring-"+name] = scheme.(value)
	}
	return values
}

func fillCounters(t *testing.T, values map[string]value) {
	values["gcounter"].(*crdt.GCounter).Inc("a", 5)
	pn := values["pncounter"].(*crdt.PNCounter)
	pn.Add("a", 5)
	pn.Add("b", -2)
	bounded := values["bounded"].(*crdt.BoundedCounter)
	bounded.Inc("a", 7)
	_, err := bounded.Transfer("a", "b", 3)
	require.NoError(t, err)
	_, err = bounded.Dec("b", 1)
	require.NoError(t, err)
	values["causalcounter"].(*crdt.CausalCounter).Add("a", 4)
}

// fillTexts makes a text with deletions, one whose deletions were collected, and a delta.
func fillTexts(t *testing.T, values map[string]value) {
	for _, name := range []string{"text", "collected"} {
		doc := values[name].(*text.Text)
		_, err := doc.Insert("a", 0, "hello cruel world!")
		require.NoError(t, err)
		_, err = doc.Insert("b", 5, ",")
		require.NoError(t, err)
		_, err = doc.Delete("b", 14, 5)
		require.NoError(t, err)
		if name == "collected" {
			require.NotZero(t, doc.Stable(doc.Version(), doc.Version()), "characters that were dropped")
		}
		delta, err := doc.Since(clock.Vector{})
		require.NoError(t, err)
		*values["delta"].(*text.Delta) = delta
	}
}

// show gives a value as people see it, which is the same in every version.
func show(t *testing.T, v value) string {
	switch v := v.(type) {
	case hashring.Locator[string]:
		var b strings.Builder
		for node := range v.Nodes() {
			fmt.Fprintf(&b, "%s=%v ", node, v.Weight(node))
		}
		for i := range 50 {
			b.WriteString(v.Locate(fmt.Sprint(i)))
		}
		return b.String()
	case *deadlock.Graph:
		var b strings.Builder
		for e := range v.Edges() {
			fmt.Fprintf(&b, "%v ", e)
		}
		return b.String()
	case *text.Delta:
		doc := new(text.Text)
		require.NoError(t, doc.Merge(*v))
		return doc.String()
	case json.Marshaler:
		b, err := v.MarshalJSON()
		require.NoError(t, err)
		return string(b)
	}
	return fmt.Sprint(v)
}

func writeValues(t *testing.T, dir string) {
	for name, v := range filled(t) {
		b, err := v.AppendBinary(nil)
		require.NoError(t, err, name)
		writeFile(t, dir, name, b)
		writeFile(t, dir, name+".txt", []byte(show(t, v)))
	}
}

func checkValues(t *testing.T, dir string) {
	for name, v := range empty(t) {
		require.NoError(t, v.UnmarshalBinary(readFile(t, dir, name)), name)
		require.Equal(t, string(readFile(t, dir, name+".txt")), show(t, v), name)
	}
}
