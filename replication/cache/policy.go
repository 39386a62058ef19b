package cache

import (
	"cmp"
	"fmt"
	"iter"
	"math/rand/v2"

	"github.com/coterie-go/coterie/replication/cache/internal/evict"
)

// Policy chooses the entries that a full cache evicts. The empty Policy is TinyLFU.
type Policy string

// The policies. [Simulate] compares them on a trace.
const (
	TinyLFU Policy = "w-tinylfu" // admits keys by frequency or a quick return, behind an adaptive LRU window; resists scans
	LRU     Policy = "lru"       // evicts the least recently used entry
	LFU     Policy = "lfu"       // evicts the entry with the fewest hits, counted up to 254
	FIFO    Policy = "fifo"      // evicts the oldest entry
	Random  Policy = "random"    // evicts any entry
	ARC     Policy = "arc"       // balances recency and frequency by a history of evicted keys
	S3FIFO  Policy = "s3-fifo"   // evicts entries without a hit early
	SIEVE   Policy = "sieve"     // FIFO in which entries with a hit keep their place
)

// Policies lists all policies, the default first.
func Policies() []Policy { return []Policy{TinyLFU, LRU, LFU, FIFO, Random, ARC, S3FIFO, SIEVE} }

// Simulate returns the hit ratio, from 0 to 1, of a cache of size entries that starts empty and loads each missing key.
// The same input gives the same result. An empty trace gives 0. The memory grows with the number of different keys.
func Simulate[K comparable](policy Policy, size int, trace iter.Seq[K]) (float64, error) {
	if size <= 0 {
		return 0, fmt.Errorf("cache: the size is %d; it must be positive", size)
	}
	type node = evict.Node[bool] // the item says whether the key is cached
	p := evict.New(string(cmp.Or(policy, TinyLFU)), int64(size), func(n *node) { n.Item = false })
	if p == nil {
		return 0, fmt.Errorf("cache: the policy is %q, not one of %v", policy, Policies())
	}
	nodes, hashes := map[K]*node{}, rand.NewPCG(1, 1)
	var hits, requests float64
	for key := range trace {
		requests++
		n := nodes[key]
		if n == nil {
			n = &node{Hash: uint32(hashes.Uint64()), Weight: 1}
			nodes[key] = n
		}
		if n.Item {
			hits++
			p.Touch(n)
		} else {
			n.Item = true
			p.Add(n)
		}
	}
	return hits / max(requests, 1), nil
}
