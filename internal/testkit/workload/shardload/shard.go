// Package shardload holds the shared benchmark work of hashring/shard.
package shardload

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/coterie-go/coterie/hashring/shard"
)

// Ranges is a map of 10,000 ranges at owner a, with keys of 4 bytes.
type Ranges struct {
	Bounds []string
	Keys   [1024]string // random; no key is a bound
	shards *shard.Map
}

// NewRanges returns the same ranges and keys in each call.
func NewRanges(b *testing.B) *Ranges {
	b.Helper()
	const ranges, width = 10_000, 400_000
	key := func(n uint32) string { return string(binary.BigEndian.AppendUint32(nil, n)) }
	r, random := new(Ranges), rand.New(rand.NewPCG(1, 1))
	for i := uint32(1); i < ranges; i++ {
		r.Bounds = append(r.Bounds, key(i*width))
	}
	for i := range r.Keys {
		r.Keys[i] = key(random.Uint32N(ranges*width) | 1)
	}
	m, err := shard.NewRanges("a")
	if err == nil {
		r.shards, err = m.Split(r.Bounds...)
	}
	if err != nil {
		b.Fatal(err)
	}
	return r
}

// Locate finds the shards of the keys.
func (r *Ranges) Locate(b *testing.B) {
	b.Helper()
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		r.shards.Locate(r.Keys[i%len(r.Keys)])
	}
}

// Check accepts requests for the keys.
func (r *Ranges) Check(b *testing.B) {
	b.Helper()
	var refs [len(r.Keys)]shard.Ref
	for i, key := range r.Keys {
		refs[i] = r.shards.Locate(key).Ref
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if err := r.shards.Check("a", refs[i%len(refs)], r.Keys[i%len(refs)]); err != nil {
			b.Fatal(err)
		}
	}
}

// Split divides one range.
func (r *Ranges) Split(b *testing.B) {
	b.Helper()
	for i := 0; b.Loop(); i++ {
		if _, err := r.shards.Split(r.Keys[i%len(r.Keys)]); err != nil {
			b.Fatal(err)
		}
	}
}
