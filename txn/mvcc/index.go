package mvcc

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"
)

// record is one key with its versions, newest first. Its fields after next are guarded by Store.mu.
type record struct {
	key  string
	head atomic.Pointer[version]
	next []atomic.Pointer[record] // the skip list's tower

	prepared *Tx    // a prepared transaction that will write the key
	waiting  int    // how many prepared transactions have read the key
	readers  marks  // the newest serializable transactions that read it and ended
	cut      uint64 // versions that no transaction can see since this time are removed
	versions int    // the approximate number of versions
	sparse   int    // with more versions, the invisible ones are searched

	earlier, later *record // the neighbours in Store.overwritten

	mark uint64 // in the index of gaps: the mark of the range that begins at the key
}

// version is a value as of a commit. Only next ever changes: it is cut when no transaction can see the older versions.
type version struct {
	time     uint64
	stamp    uint64 // the commit time that all stores of the transaction share; at most time
	value    []byte
	deleted  bool
	writers  writers // the writers of the key, up to this version
	precedes uint64  // the earliest commit that overwrote a read of this version's writer; 0 if none
	next     atomic.Pointer[version]
}

// at returns the version that a snapshot sees, nil if there is none.
func (r *record) at(snapshot uint64) *version {
	for v := r.head.Load(); v != nil; v = v.next.Load() {
		if v.time <= snapshot {
			if v.deleted {
				return nil
			}
			return v
		}
	}
	return nil
}

// after returns the first kept version after a time, nil if there is none.
func (r *record) after(time uint64) (first *version) {
	for v := r.head.Load(); v != nil && v.time > time; v = v.next.Load() {
		first = v
	}
	return first
}

// index finds records by key, and in order. Readers take no lock; changes are made under Store.mu.
type index struct {
	seed   maphash.Seed
	shards [shards]shard
	first  record // before all keys; its tower is the highest
	count  int
}

const (
	shards    = 256
	maxHeight = 16
)

// shard is a hash table of its own, so that growing one takes little time.
type shard struct {
	table atomic.Pointer[table]
	count int
}

type table struct{ buckets []atomic.Pointer[link] }

// link is one record in a bucket. It never changes.
type link struct {
	hash   uint64
	record *record
	next   *link
}

func (x *index) init() {
	x.seed = maphash.MakeSeed()
	for i := range x.shards {
		x.shards[i].table.Store(&table{make([]atomic.Pointer[link], 4)})
	}
	x.first.next = make([]atomic.Pointer[record], maxHeight)
}

func (t *table) bucket(hash uint64) *atomic.Pointer[link] {
	return &t.buckets[hash>>8&uint64(len(t.buckets)-1)]
}

// find returns a key's record, nil if there is none.
func (x *index) find(key string) *record {
	hash := maphash.String(x.seed, key)
	for l := x.shards[hash%shards].table.Load().bucket(hash).Load(); l != nil; l = l.next {
		if l.hash == hash && l.record.key == key {
			return l.record
		}
	}
	return nil
}

// insert returns a key's record, and makes it if there is none.
func (x *index) insert(key string) *record {
	if r := x.find(key); r != nil {
		return r
	}
	before := x.before(key)
	return x.insertAfter(&before, key)
}

// loader prepares an empty index for n keys, and returns the function that adds them in ascending order.
func (x *index) loader(n int) func(key string) *record {
	for i := range x.shards {
		x.shards[i].table.Store(&table{make([]atomic.Pointer[link], 4<<bits.Len(uint(n/shards/3)))})
	}
	last := x.before("")
	return func(key string) *record {
		r := x.insertAfter(&last, key)
		for level := range r.next {
			last[level] = r
		}
		return r
	}
}

// insertAfter adds a new key, given the last record below it on each level.
func (x *index) insertAfter(before *[maxHeight]*record, key string) *record {
	hash := maphash.String(x.seed, key)
	height := min(1+bits.TrailingZeros64(hash>>32|1<<40)/2, maxHeight) // a quarter of each level stands on the next
	r := &record{key: key, next: make([]atomic.Pointer[record], height)}
	for level := range height {
		r.next[level].Store(before[level].next[level].Load())
	}
	for level := range height { // the lowest first: an element of a level is also on the levels below
		before[level].next[level].Store(r)
	}
	s := &x.shards[hash%shards]
	if s.count++; s.count > len(s.table.Load().buckets) {
		s.grow()
	}
	b := s.table.Load().bucket(hash)
	b.Store(&link{hash, r, b.Load()})
	x.count++
	return r
}

func (s *shard) grow() {
	old := s.table.Load()
	grown := &table{make([]atomic.Pointer[link], 2*len(old.buckets))}
	for i := range old.buckets {
		for l := old.buckets[i].Load(); l != nil; l = l.next {
			b := grown.bucket(l.hash)
			b.Store(&link{l.hash, l.record, b.Load()})
		}
	}
	s.table.Store(grown)
}

// remove takes a record out, if it is still there. Readers at this element continue from it.
func (x *index) remove(r *record) {
	if x.find(r.key) != r {
		return
	}
	hash := maphash.String(x.seed, r.key)
	s := &x.shards[hash%shards]
	b := s.table.Load().bucket(hash)
	var rest *link
	for l := b.Load(); l != nil; l = l.next {
		if l.record != r {
			rest = &link{l.hash, l.record, rest}
		}
	}
	b.Store(rest)
	s.count--
	x.count--
	before := x.before(r.key)
	for level := len(r.next) - 1; level >= 0; level-- {
		before[level].next[level].Store(r.next[level].Load())
	}
}

// before returns the last record below a key on each level.
func (x *index) before(key string) (last [maxHeight]*record) {
	at := &x.first
	for level := maxHeight - 1; level >= 0; level-- {
		for {
			next := at.next[level].Load()
			if next == nil || next.key >= key {
				break
			}
			at = next
		}
		last[level] = at
	}
	return last
}

// seek returns the first record at or above a key, nil if there is none.
func (x *index) seek(key string) *record {
	at := &x.first
	for level := maxHeight - 1; level >= 0; level-- {
		for {
			next := at.next[level].Load()
			if next == nil || next.key >= key {
				break
			}
			at = next
		}
	}
	return at.next[0].Load()
}
