package gossip_test

import (
	"encoding"
	"fmt"
	"math"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
)

// yearOfWriters is the result of daily deploys of 20 pods.
const yearOfWriters = 7300

type (
	change    = encoding.BinaryMarshaler
	registers = crdt.ORMap[string, crdt.MVRegister[int64]]
)

// writable is a state with one kind of change.
type writable struct {
	state gossip.Replicated
	write func(writer id) change
}

func put(m *registers, writer id, key string) change {
	return m.Update(key, func(r *crdt.MVRegister[int64]) crdt.MVRegister[int64] { return r.Set(writer, 1) })
}

// withWriters returns an empty state of each type whose version lists the writers.
func withWriters() map[string]writable {
	type fields struct {
		On crdt.EWFlag `crdt:"on"`
	}
	var (
		grow     crdt.GCounter
		signed   crdt.PNCounter
		bounded  crdt.BoundedCounter
		causal   crdt.CausalCounter
		enable   crdt.EWFlag
		disable  crdt.DWFlag
		register crdt.MVRegister[int64]
		adds     crdt.ORSet[string]
		removes  crdt.RWSet[string]
		list     crdt.List[string]
		record   crdt.Record[fields]
		keys     registers
		document text.Text
	)
	return map[string]writable{
		"GCounter":       {gossip.State(&grow), func(w id) change { return grow.Inc(w, 1) }},
		"PNCounter":      {gossip.State(&signed), func(w id) change { return signed.Add(w, -1) }},
		"BoundedCounter": {gossip.State(&bounded), func(w id) change { return bounded.Inc(w, 1) }},
		"CausalCounter":  {gossip.State(&causal), func(w id) change { return causal.Add(w, 1) }},
		"EWFlag":         {gossip.State(&enable), func(w id) change { return enable.Enable(w) }},
		"DWFlag":         {gossip.State(&disable), func(w id) change { return disable.Disable(w) }},
		"MVRegister":     {gossip.State(&register), func(w id) change { return register.Set(w, 1) }},
		"ORSet":          {gossip.State(&adds), func(w id) change { return adds.Add(w, "x") }},
		"RWSet":          {gossip.State(&removes), func(w id) change { return removes.Add(w, "x") }},
		"List":           {gossip.State(&list), func(w id) change { return list.Insert(w, 1, "x") }},
		"Record":         {gossip.State(&record), func(w id) change { return record.Edit(func(f *fields) { f.On.Enable(w) }) }},
		"ORMap":          {gossip.State(&keys), func(w id) change { return put(&keys, w, "k") }},
		"Text": {&document, func(w id) change {
			delta, _ := document.Insert(w, 0, "x") // position 0 always exists
			return delta
		}},
	}
}

// bytesOfAWrite includes the merge at a peer, and its acknowledgement. It is the least of some samples, because slices grow rarely.
func bytesOfAWrite(t *testing.T, name string, pastWriters int) uint64 {
	const writes = 20
	least := uint64(math.MaxUint64)
	withPods(t, func(t *testing.T, g *pods) {
		g.limit = math.MaxInt
		value := withWriters()[name]
		for i := range pastWriters {
			value.write(pastWriter(i))
		}
		a := g.start(gossip.Config{ID: "a", Peers: []id{"b"}, State: value.state, Group: "test", Dynamic: true})
		b := g.start(gossip.Config{ID: "b", Peers: []id{"a"}, State: withWriters()[name].state, Group: "test", Dynamic: true})
		require.NoError(t, b.CatchUp(minute(t)))
		for range 3 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for range writes {
				require.NoError(t, a.Update(t.Context(), func() (change, error) { return value.write(a.Writer()), nil }))
				synctest.Wait()
			}
			runtime.ReadMemStats(&after)
			least = min(least, (after.TotalAlloc-before.TotalAlloc)/writes)
		}
		require.ErrorContains(t, a.Update(t.Context(), func() (change, error) { return value.write(pastWriter(0)), nil }), "Node.Writer")
	})
	return least
}

func TestWriteCopiesNoPastWriters(t *testing.T) {
	for name := range withWriters() {
		t.Run(name, func(t *testing.T) {
			young, old := bytesOfAWrite(t, name, 0), bytesOfAWrite(t, name, testsize.N(500, yearOfWriters))
			t.Logf("%d B without past writers, %d B with them", young, old)
			require.LessOrEqual(t, old, 2*young)
		})
	}
}

// Some delta is always in flight, so each comparison meets unequal states. The writes replace values of past writers.
func TestBusyMapSendsNoPastWriters(t *testing.T) {
	testsize.Long(t)
	const writes, keys = 1500, 1000
	cost := func(pastWriters int) (bytes int64) {
		withPods(t, func(t *testing.T, g *pods) {
			g.delay = 5 * time.Millisecond
			var x registers
			for i := range max(pastWriters, keys) {
				put(&x, pastWriter(i%pastWriters), fmt.Sprint(i%keys))
			}
			y := x.Clone()
			a := g.start(gossip.Config{ID: "a", Peers: []id{"b"}, State: gossip.State(&x), Group: "test", Dynamic: true})
			g.start(gossip.Config{ID: "b", Peers: []id{"a"}, State: gossip.State(&y), Group: "test", Dynamic: true})
			require.NoError(t, a.CatchUp(minute(t)))
			for i := range writes {
				require.NoError(t, a.Update(t.Context(), func() (change, error) { return put(&x, a.Writer(), fmt.Sprint(i%keys)), nil }))
				time.Sleep(2 * time.Millisecond)
			}
			bytes = g.bytes.Load() / writes
		})
		return bytes
	}
	young, old := cost(1), cost(yearOfWriters)
	t.Logf("%d B for each write with one past writer, %d B after a year", young, old)
	require.Less(t, old, 2*young)
}

// reloadCounter counts how often a node undoes a change.
type reloadCounter struct {
	crdt.GCounter
	reloads int
}

func (c *reloadCounter) Merge(o reloadCounter) { c.GCounter.Merge(o.GCounter) }

func (c *reloadCounter) UnmarshalBinary(b []byte) error {
	c.reloads++
	return c.GCounter.UnmarshalBinary(b)
}

func TestDeclinedChangeReloadsNothing(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		var c reloadCounter
		a := g.start(gossip.Config{ID: "a", State: gossip.State(&c), Group: "test", Dynamic: true})
		for reloads, result := range []error{nil, crdt.ErrRights} {
			require.ErrorIs(t, a.Update(t.Context(), func() (change, error) { return nil, result }), result)
			require.Equal(t, reloads, c.reloads)
		}
	})
}

func BenchmarkWriteAfterPastWriters(b *testing.B) {
	for _, pastWriters := range []int{0, yearOfWriters} {
		b.Run(fmt.Sprint(pastWriters), func(b *testing.B) {
			var m registers
			for i := range pastWriters {
				put(&m, pastWriter(i), "k")
			}
			link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
			defer link.Close()
			node, err := gossip.Start(gossip.Config{ID: "a", State: gossip.State(&m), Group: "test", Dynamic: true, Transport: link})
			require.NoError(b, err)
			defer node.Close()
			b.ReportAllocs()
			for b.Loop() {
				require.NoError(b, node.Update(b.Context(), func() (change, error) { return put(&m, node.Writer(), "k"), nil }))
			}
		})
	}
}
