package crdt_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
)

// checkClone changes a value and its clone in turn. Each call of change gets a new n, and must alter the value's text.
func checkClone[T interface{ Clone() T }](t *testing.T, change func(value *T, by coterie.NodeID, n int)) {
	t.Helper()
	var original T
	change(&original, "a", 1)
	change(&original, "b", 2)
	clone, before := original.Clone(), fmt.Sprint(original)

	change(&original, "a", 3)
	after := fmt.Sprint(original)
	require.NotEqual(t, before, after, "%T", original)
	require.Equal(t, before, fmt.Sprint(clone), "%T", original)

	change(&clone, "b", 4)
	require.Equal(t, after, fmt.Sprint(original), "%T", original)
}

func TestCloneIsIndependent(t *testing.T) {
	at := func(n int) clock.Timestamp { return clock.Timestamp{Time: uint64(n)} }
	checkClone(t, func(c *crdt.GCounter, by id, _ int) { c.Inc(by, 1) })
	checkClone(t, func(c *crdt.PNCounter, by id, _ int) { c.Dec(by, 1) })
	checkClone(t, func(c *crdt.CausalCounter, by id, _ int) { c.Add(by, 1) })
	checkClone(t, func(c *crdt.BoundedCounter, by id, _ int) { c.Inc(by, 1) })
	checkClone(t, func(s *crdt.GSet[int], _ id, n int) { s.Add(n) })
	checkClone(t, func(s *crdt.TwoPhaseSet[int], _ id, n int) { s.Add(n) })
	checkClone(t, func(s *crdt.LWWSet[int], _ id, n int) { s.Add(at(n), n) })
	checkClone(t, func(s *crdt.ORSet[int], by id, n int) { s.Add(by, n) })
	checkClone(t, func(s *crdt.RWSet[int], by id, n int) { s.Add(by, n) })
	checkClone(t, func(r *crdt.LWWRegister[int], _ id, n int) { r.Set(at(n), n) })
	checkClone(t, func(r *crdt.MVRegister[int], by id, n int) { r.Set(by, n) })
	checkClone(t, func(m *crdt.LWWMap[string, int], _ id, n int) { m.Put(at(n), "k", n) })
	checkClone(t, func(l *crdt.List[int], by id, n int) { l.Insert(by, 0, n) })
	checkClone(t, func(m *crdt.ORMap[string, cart], by id, n int) {
		m.Update("k", func(c *cart) cart { return c.Add(by, strconv.Itoa(n)) })
	})
	checkClone(t, func(r *crdt.Record[priced[crdt.CausalCounter]], by id, _ int) {
		r.Edit(func(p *priced[crdt.CausalCounter]) { p.Price.Add(by, 1) })
	})
	checkClone(t, func(f *crdt.EWFlag, by id, n int) {
		f.Enable(by)
		if n%2 == 1 {
			f.Disable()
		}
	})
	checkClone(t, func(f *crdt.DWFlag, by id, n int) {
		f.Enable(by)
		if n%2 == 1 {
			f.Disable(by)
		}
	})
}
