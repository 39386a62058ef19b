package kv

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// A revision names a state only within one store. So a watch also carries the digest of its span, and each replica compares
// that digest with its own. If they are equal, the later events fit the keys that the watcher has, whichever store answers.
//
// The digest is derived from the keys, so it needs no place in the log or in a snapshot. A stored random number would need
// one, and it would stay the same when a cluster returns to an older copy of its directories.

// digest identifies the keys of a span, with their values and revisions. 0 is unknown. All versions must compute it alike.
type digest uint64

// digestOf makes a digest of the sum of the keys' hashes.
func digestOf(sum uint64) digest { return digest(sum | 1) }

// hash covers all fields.
func (k *KV) hash() uint64 {
	var b [6 * 8]byte
	for i, v := range [...]uint64{xxhash.Sum64String(k.Key), xxhash.Sum64(k.Value), k.Create, k.Mod, k.Version, k.Lease} {
		binary.LittleEndian.PutUint64(b[8*i:], v)
	}
	return xxhash.Sum64(b[:])
}

// sumBelow is the sum of the hashes of the items below a key.
func (n *node) sumBelow(key string) (sum uint64) {
	for {
		i, _ := n.below(key)
		if n.leaf() {
			for _, it := range n.items[:i] {
				sum += it.hash
			}
		}
		if i == 0 || n.leaf() {
			return sum
		}
		for _, child := range n.children[:i-1] {
			sum += child.hashes
		}
		n = n.children[i-1]
	}
}

// sum is the sum of the hashes of the items of a span.
func (n *node) sum(s Span) uint64 {
	switch n = n.narrow(s); {
	case n == nil:
		return 0
	case s.To == "":
		return n.hashes - n.sumBelow(s.From)
	}
	return n.sumBelow(max(s.From, s.To)) - n.sumBelow(s.From)
}

func (p *past) digest(s Span) digest {
	focused := *p
	focused.focus(s)
	return digestOf(total(&focused, s, (*node).sum, func(it *item) uint64 { return it.hash }))
}

// digestBefore returns the digest of a span before the revision of a position. It is unknown if this replica has not come so
// far, or has forgotten that state.
func (s *Store) digestBefore(span Span, at position) digest {
	if at.revision > s.revision+1 {
		return 0
	}
	if at.revision <= s.oldest() {
		late, next, err := s.resume(span, at)
		switch {
		case err != nil:
			return 0
		case late != nil:
			return late.before.digest(span)
		}
		at = next
	}
	p := s.past(at.revision - 1)
	return p.digest(span)
}
