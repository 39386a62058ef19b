// Package merkleload holds the shared benchmark work of replication/merkle.
package merkleload

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/replication/merkle"
)

// MerkleData returns n keys of 16 bytes, each with a version of 8 bytes.
func MerkleData(n int) (keys []string, versions [][]byte) {
	keys, versions = make([]string, n), make([][]byte, n)
	all := make([]byte, 0, 8*n)
	for i := range keys {
		keys[i] = fmt.Sprintf("key-%012d", i)
		all = fmt.Appendf(all, "%08d", i%97)
		versions[i] = all[8*i : 8*i+8 : 8*i+8]
	}
	return keys, versions
}

// MerkleTree builds a tree of the keys.
func MerkleTree(b *testing.B, hash merkle.Hash, keys []string, versions [][]byte) *merkle.Tree {
	b.Helper()
	tree, err := merkle.Build(merkle.Config{Hash: hash}, func(yield func(string, []byte) bool) {
		for i := range keys {
			if !yield(keys[i], versions[i]) {
				return
			}
		}
	})
	workload.Check(b, err)
	if tree.Len() != len(keys) {
		b.Fatalf("the tree has %d of %d keys", tree.Len(), len(keys))
	}
	return tree
}

// UpdateTree gives one of the tree's keys another version in each operation.
func UpdateTree(b *testing.B, tree *merkle.Tree, keys []string) {
	b.Helper()
	b.ReportAllocs()
	version := make([]byte, 8)
	i, at := 0, 0
	for b.Loop() {
		i, at = i+1, (at+7_368_787)%len(keys)
		version[0], version[1], version[2] = byte(i), byte(i>>8), byte(i>>16)
		tree.Set(keys[at], version)
	}
}

// Reconcile finds the d keys in which two trees differ; d is at most a hundredth of the keys. A third of them is missing
// on each side, and a third differs in its version. Both ends run in turn, without a network.
func Reconcile(b *testing.B, keys []string, versions [][]byte, d int) {
	b.Helper()
	left, right := MerkleTree(b, merkle.XXHash, keys, versions), MerkleTree(b, merkle.XXHash, keys, versions)
	for i := range d {
		switch i % 3 {
		case 0:
			right.Set(keys[i*97], []byte("another"))
		case 1:
			right.Delete(keys[i*97])
		case 2:
			left.Delete(keys[i*97])
		}
	}
	var stats merkle.Stats
	b.ReportAllocs()
	for id := uint64(0); b.Loop(); id++ {
		exchange := merkle.NewExchange(left, id)
		for !exchange.Done() {
			reply, err := merkle.Answer(right, exchange.Request())
			workload.Check(b, err)
			_, err = exchange.Receive(reply)
			workload.Check(b, err)
			for range exchange.Differences() { // the iteration is part of the measured work
			}
		}
		stats = exchange.Stats()
	}
	if stats.Differences != d {
		b.Fatalf("%d differences found, not %d", stats.Differences, d)
	}
	b.ReportMetric(float64(stats.BytesSent+stats.BytesReceived), "wire-B")
	b.ReportMetric(float64(stats.Rounds), "rounds")
}
