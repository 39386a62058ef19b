package cache

import (
	"math/bits"
	"sync/atomic"
)

const (
	bucketSlots = 7
	lowBits     = 0x0001010101010101 // the lowest bit in the byte of each slot
	highBits    = lowBits << 7
	passedShift = 56
	maxPassed   = 255 // this count stays until the next resize
)

// bucket fills one cache line. Each of the low 7 bytes of marks is 0 for a free slot, or a part of the entry's hash. The
// top byte counts the entries that passed this bucket because it was full.
type bucket[K comparable, V any] struct {
	marks atomic.Uint64
	slots [bucketSlots]atomic.Pointer[entry[K, V]]
}

// table is a hash table for one writer, and for readers without a lock. An entry never moves within an array of buckets,
// so a reader cannot miss it. A resize fills a new array and leaves the old array to its readers.
type table[K comparable, V any] struct {
	buckets atomic.Pointer[[]bucket[K, V]]
	_       [56]byte // keeps the writer's count out of the readers' cache line
	count   int
}

func markOf(hash uint32) uint64 { return uint64(hash>>25) | 0x80 }

func (t *table[K, V]) get(key K, hash uint32) *entry[K, V] {
	buckets := *t.buckets.Load()
	for i := range uint32(len(buckets)) {
		b := &buckets[(hash+i)&uint32(len(buckets)-1)]
		marks := b.marks.Load()
		diff := marks ^ markOf(hash)*lowBits
		for matches := (diff - lowBits) &^ diff & highBits; matches != 0; matches &= matches - 1 {
			if e := b.slots[bits.TrailingZeros64(matches)/8].Load(); e != nil && e.Item.key == key {
				return e
			}
		}
		if marks>>passedShift == 0 {
			break
		}
	}
	return nil
}

// add inserts an entry whose key is not in the table.
func (t *table[K, V]) add(e *entry[K, V]) {
	if size := len(*t.buckets.Load()); t.count >= 5*size {
		t.resize(2 * size)
	}
	t.count++
	swapSlot(*t.buckets.Load(), e.Hash, nil, e)
}

func (t *table[K, V]) replace(old, e *entry[K, V]) { swapSlot(*t.buckets.Load(), e.Hash, old, e) }

func (t *table[K, V]) remove(e *entry[K, V]) {
	buckets := *t.buckets.Load()
	swapSlot(buckets, e.Hash, e, nil)
	if t.count--; t.count < len(buckets)/2 {
		t.resize(len(buckets) / 2)
	}
}

// swapSlot stores e in the first slot that holds old. Nil stands for a free slot.
func swapSlot[K comparable, V any](buckets []bucket[K, V], hash uint32, old, e *entry[K, V]) {
	for i := hash; ; i++ {
		b := &buckets[i&uint32(len(buckets)-1)]
		marks := b.marks.Load()
		for slot := range b.slots {
			if b.slots[slot].Load() != old {
				continue
			}
			b.slots[slot].Store(e)
			if old == nil || e == nil {
				b.marks.Store(marks ^ markOf(hash)<<(8*slot))
			}
			return
		}
		switch {
		case marks>>passedShift == maxPassed:
		case old == nil:
			b.marks.Store(marks + 1<<passedShift)
		case e == nil:
			b.marks.Store(marks - 1<<passedShift)
		}
	}
}

func (t *table[K, V]) resize(size int) {
	buckets := make([]bucket[K, V], size)
	if t.count > 0 {
		for e := range t.all {
			swapSlot(buckets, e.Hash, nil, e)
		}
	}
	t.buckets.Store(&buckets)
}

// all yields the entries. It may yield an entry that was removed during the iteration.
func (t *table[K, V]) all(yield func(*entry[K, V]) bool) {
	buckets := *t.buckets.Load()
	for i := range buckets {
		for slot := range bucketSlots {
			if e := buckets[i].slots[slot].Load(); e != nil && !yield(e) {
				return
			}
		}
	}
}
