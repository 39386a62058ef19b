package crdt_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/cputime"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// quick fails the test if f takes more processor time than any machine needs for linear work.
func quick(t *testing.T, what string, f func()) {
	t.Helper()
	began := cputime.Used()
	f()
	require.Less(t, cputime.Since(began), 5*time.Second, what)
}

func replicaID(i int) coterie.NodeID { return coterie.NodeID(fmt.Sprintf("replica-%08d", i)) }

// A state of many replicas, such as the devices of an application's users, is merged in one walk, and so is each delta.
func TestManyReplicas(t *testing.T) {
	n := testsize.N(20_000, 20_000)
	var a, b crdt.ORSet[int]
	quick(t, "changes of many replicas", func() {
		for i := range n {
			b.Merge(a.Add(replicaID(i*7919%n), i))
		}
	})
	quick(t, "merge of their state", func() {
		var c crdt.ORSet[int]
		c.Merge(a)
		c.Merge(b)
		require.Equal(t, n, c.Len())
	})
	var c crdt.BoundedCounter
	quick(t, "rights of many replicas", func() {
		for i := range n {
			c.Inc(replicaID(i), 1)
		}
		_, err := c.MarshalJSON()
		require.NoError(t, err)
	})
}

// A map's value may be large: to change it, or to remove its key, does not go through all of it for each of its parts.
func TestLargeValueInAMap(t *testing.T) {
	n := testsize.N(30_000, 30_000)
	var a, b crdt.ORMap[string, crdt.ORSet[int]]
	quick(t, "changes of one value", func() {
		for i := range n {
			b.Merge(a.Update("k", func(v *crdt.ORSet[int]) crdt.ORSet[int] { return v.Add("a", i) }))
		}
	})
	quick(t, "removal of its key", func() { b.Merge(a.Remove("k")) })
	require.Zero(t, b.Len())
	require.Zero(t, lanesOf(b).Index(0).FieldByName("chunks").Len(), "the map keeps no live dot")
}

// Acknowledgements come one by one, and the log of a peer that is away is full.
func TestLongDeltaLog(t *testing.T) {
	n := testsize.N(200_000, 200_000)
	var l crdt.DeltaLog
	l.Add("b")
	quick(t, "a full log", func() {
		for range n {
			l.Append(make([]byte, 8))
		}
	})
	quick(t, "acknowledgements", func() {
		for i := range n {
			l.Ack("b", uint64(i+1))
		}
	})
	_, deltas, complete := l.Since("b")
	require.Empty(t, deltas)
	require.True(t, complete)
}

// The version of a last-writer-wins map is made of the writes that are left in it, and so falls when one is overwritten. A
// frontier waited for what it had told before, forever if that node wrote no more.
func TestLWWMapCollectsAfterAnOverwrite(t *testing.T) {
	at := func(time uint64, node coterie.NodeID) clock.Timestamp { return clock.Timestamp{Time: time, Node: node} }
	var m crdt.LWWMap[string, int]
	var s crdt.Stability
	s.Join("b")
	m.Put(at(1, "c"), "k", 1)
	s.Ack("b", m.Context())
	s.Frontier(m.Context())
	m.Put(at(2, "a"), "k", 2) // nothing is left of c's
	m.Delete(at(3, "a"), "k")
	s.Ack("b", m.Context())
	require.Equal(t, 1, m.Stable(s.Frontier(m.Context())))
}
