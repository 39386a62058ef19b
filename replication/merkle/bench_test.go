package merkle_test

import (
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/merkleload"
	"github.com/coterie-go/coterie/replication/merkle"
)

// One operation gives one key of a tree another version.
func BenchmarkSet(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprintf("keys=%d", n), func(b *testing.B) {
			keys, versions := merkleload.MerkleData(n)
			merkleload.UpdateTree(b, merkleload.MerkleTree(b, merkle.XXHash, keys, versions), keys)
		})
	}
}

// One operation finds all differences of two trees of 100,000 keys, with the work of both ends and no network.
func BenchmarkExchange(b *testing.B) {
	keys, versions := merkleload.MerkleData(100_000)
	for _, n := range []int{1, 1000} {
		b.Run(fmt.Sprintf("differences=%d", n), func(b *testing.B) { merkleload.Reconcile(b, keys, versions, n) })
	}
}
