package benchmarks

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/coterie-go/coterie/internal/testkit/workload/merkleload"
	"github.com/coterie-go/coterie/replication/merkle"
)

// merkleKeys is how many keys a tree of these benchmarks has: each of 16 bytes, with a version of 8.
const merkleKeys = 1_000_000

// BenchmarkMerkleBuild builds a tree of a million keys; impl=hash only hashes each key and version, by the standard
// library, and keeps nothing.
func BenchmarkMerkleBuild(b *testing.B) {
	keys, versions := merkleload.MerkleData(merkleKeys)
	perLeaf := func(b *testing.B) {
		b.Helper()
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/merkleKeys, "ns/leaf")
	}
	for _, hash := range []merkle.Hash{merkle.XXHash, merkle.SHA256} {
		b.Run(fmt.Sprintf("n=%d/hash=%v/impl=coterie", merkleKeys, hash), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				merkleload.MerkleTree(b, hash, keys, versions)
			}
			perLeaf(b)
		})
	}
	b.Run(fmt.Sprintf("n=%d/hash=%v/impl=hash", merkleKeys, merkle.SHA256), func(b *testing.B) {
		b.ReportAllocs()
		var block [64]byte
		for b.Loop() {
			for i, key := range keys {
				block = sha256Block(block, key, versions[i])
			}
		}
		perLeaf(b)
	})
}

// sha256Block hashes one key and version; the result goes into the next block, so that none is optimized away.
func sha256Block(block [64]byte, key string, version []byte) [64]byte {
	n := copy(block[8:], key)
	n += copy(block[8+n:], version)
	sum := sha256.Sum256(block[:8+n])
	copy(block[:8], sum[:8])
	return block
}

// BenchmarkMerkleUpdate gives one of a million keys another version.
func BenchmarkMerkleUpdate(b *testing.B) {
	keys, versions := merkleload.MerkleData(merkleKeys)
	for _, hash := range []merkle.Hash{merkle.XXHash, merkle.SHA256} {
		tree := merkleload.MerkleTree(b, hash, keys, versions)
		b.Run(fmt.Sprintf("n=%d/hash=%v/impl=coterie", merkleKeys, hash), func(b *testing.B) {
			merkleload.UpdateTree(b, tree, keys)
		})
	}
}

// BenchmarkReconcile finds d keys in which two trees of a million differ, a third of them on either side only and a
// third in version. Both ends run in turn, so that the time is that of both, without a network; wire-B is the payload
// bytes both ways.
func BenchmarkReconcile(b *testing.B) {
	keys, versions := merkleload.MerkleData(merkleKeys)
	for _, d := range []int{0, 1, 1000, 10_000} {
		b.Run(fmt.Sprintf("d=%d/impl=coterie", d), func(b *testing.B) { merkleload.Reconcile(b, keys, versions, d) })
	}
}
