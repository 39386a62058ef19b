// Package crdtload holds the shared benchmark work of counters and sets.
package crdtload

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// CRDTReplicas returns the ids of n replicas.
func CRDTReplicas(n int) []coterie.NodeID {
	ids := make([]coterie.NodeID, n)
	for i := range ids {
		ids[i] = coterie.NodeID(fmt.Sprintf("replica-%02d", i))
	}
	return ids
}

// SetKeys returns n keys of 16 bytes.
func SetKeys(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("key:%012d", i)
	}
	return keys
}

// The deltas escape to these variables, as they do when a program sends them.
var (
	counterDelta crdt.GCounter
	setDelta     crdt.ORSet[string]
)

// IncCounter counts at one of a counter's replicas, and takes the delta.
func IncCounter(b *testing.B, replicas int) {
	b.Helper()
	ids := CRDTReplicas(replicas)
	var c crdt.GCounter
	for _, id := range ids {
		c.Inc(id, 1)
	}
	b.ReportAllocs()
	for b.Loop() {
		counterDelta = c.Inc(ids[replicas/2], 1)
	}
	runtime.KeepAlive(counterDelta)
}

// AddToSet adds one key after the other to a set, and takes the deltas. After the last key it starts with an empty set.
func AddToSet(b *testing.B, keys []string) {
	b.Helper()
	var s crdt.ORSet[string]
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if i == len(keys) {
			s, i = crdt.ORSet[string]{}, 0
		}
		setDelta = s.Add("a", keys[i])
	}
	runtime.KeepAlive(setDelta)
}

// MergeSets merges the full state of an equal set, to which three replicas have added the keys.
func MergeSets(b *testing.B, keys []string) {
	b.Helper()
	var s, o crdt.ORSet[string]
	for i, k := range keys {
		s.Add(CRDTReplicas(3)[i%3], k)
	}
	o.Merge(s)
	b.ReportAllocs()
	for b.Loop() {
		s.Merge(o)
	}
	workload.ReportEach(b, len(keys), "ns/elem")
}
