package shard

import (
	"math/bits"
	"slices"
	"sort"

	"github.com/coterie-go/coterie"
)

// segment gives a shard the keys from start to the next segment.
type segment struct {
	start string
	shard *Shard
}

// table is an immutable, sorted list of segments, from the empty key on. It holds pointers, so that a change copies little.
type table []*segment

func (t table) find(key string) int {
	return sort.Search(len(t), func(i int) bool { return t[i].start > key }) - 1
}

func (t table) locate(key string) *Shard { return t[t.find(key)].shard }

func (t table) compact() table {
	return slices.CompactFunc(t, func(a, b *segment) bool { return a.shard == b.shard })
}

// span is a range of keys of one shard.
type span struct {
	segment
	end string
}

// spans returns the keys of the shards as sorted ranges. A value of a list is a range with one key.
func spans(shards []*Shard) (all []span) {
	for _, s := range shards {
		for _, v := range s.Values {
			all = append(all, span{segment{v, s}, v + "\x00"})
		}
		start := s.Start
		for _, v := range s.Except {
			if start < v {
				all = append(all, span{segment{start, s}, v})
			}
			start = v + "\x00"
		}
		if s.Values == nil {
			all = append(all, span{segment{start, s}, s.End})
		}
	}
	sort.Slice(all, func(i, j int) bool { return all[i].start < all[j].start })
	return all
}

// with returns a table in which the shards replace older shards, key by key. The rest of an older shard stays,
// because its owner can name the successor.
func (t table) with(shards []*Shard) (next table, changed bool) {
	added, starts := spans(shards), []string{}
	from, to := t.find(added[0].start), 0
	for _, s := range added {
		if s.end == "" {
			starts, to = append(starts, s.start), len(t)
		} else {
			starts, to = append(starts, s.start, s.end), max(to, t.find(s.end)+1)
		}
	}
	for _, p := range t[from:to] {
		starts = append(starts, p.start)
	}
	for _, start := range set(starts) {
		next = append(next, &segment{start, t[from:to].locate(start)})
	}
	for _, s := range added {
		for i := next.find(s.start); i < len(next) && below(next[i].start, s.end); i++ {
			if s.shard.newer(next[i].shard.Ref) {
				next[i].shard, changed = s.shard, true
			}
		}
	}
	return slices.Concat(t[:from], next.compact(), t[to:]), changed
}

// index is a hash table of shards by ID, at most half full. A Go map would cost Check two more cache misses.
type index []slot

// slot repeats the fields that most requests need, which spares them the cache misses of the whole shard.
type slot struct {
	id         ID
	epoch      uint64
	start, end string
	owner      coterie.NodeID // the first owner of a range that serves; otherwise empty
	shard      *Shard
}

func (at *slot) serves(self coterie.NodeID, key string) bool {
	if at.owner == self && self != "" {
		return at.start <= key && below(key, at.end)
	}
	return at.shard != nil && at.shard.State != Sealed && slices.Contains(at.shard.Owners, self) && at.shard.Contains(key)
}

func newIndex(t table) index {
	x := make(index, 2<<bits.Len(uint(len(t))))
	for _, p := range t {
		s, at := p.shard, x.slot(p.shard.ID)
		if *at = (slot{s.ID, s.Epoch, s.Start, s.End, "", s}); s.State != Sealed && s.Values == nil && s.Except == nil {
			at.owner = s.Owners[0]
		}
	}
	return x
}

// slot returns the place of a shard, or a free place. The golden ratio spreads consecutive IDs evenly.
func (x index) slot(id ID) *slot {
	for i, _ := bits.Mul64(uint64(id)*0x9e3779b97f4a7c15, uint64(len(x))); ; i++ {
		if s := &x[i&uint64(len(x)-1)]; s.id == id || s.shard == nil {
			return s
		}
	}
}
