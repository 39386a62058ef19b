package merkle

import (
	"fmt"
	"iter"
	"math/bits"
	"slices"
)

const (
	bucketItems = 1 << 13 // the items of a bucket; one bucket is sorted at a time, and should stay in the cache
	bucketBits  = 2 * nibble
	minChunk    = 16 // items
	maxChunk    = 128
	slabItems   = 1 << 10 // that are allocated at one time
	runItems    = 2       // the approximate length of a run within a bucket
	longRun     = 24      // items that are too many to sort by insertion
)

// Build returns a tree of the given keys and versions. It is faster than calling Set for each key. It takes a little
// over 32 bytes per key, plus the key itself. The error names the invalid Config field or a duplicate key.
func Build(cfg Config, keys iter.Seq2[string, []byte]) (*Tree, error) {
	t, err := New(cfg)
	if err != nil {
		return nil, err
	}
	b := builder{tree: t, buckets: make([]bucket, 1)}
	for key, version := range keys {
		place, digest := t.hasher.both(key, version)
		b.append(item{place, digest, key})
	}
	if err := b.build(); err != nil {
		return nil, err
	}
	return t, nil
}

// builder collects items in buckets by the first bits of their places, sorts each bucket in place, and makes it a
// tree's pages.
type builder struct {
	tree    *Tree
	bits    int // the bits of a place that choose its bucket: a multiple of nibble
	buckets []bucket
	count   int
	slab    []item // not used yet
	scratch []item
	starts  []int32 // the starts of the runs of a bucket

	classes *classSums // nil if the keys are too few for it
}

// bucket is items in any order. All its chunks but the last are full.
type bucket struct {
	chunks [][]item
	count  int
}

func (b *builder) appendTo(to *bucket, it item) {
	last := len(to.chunks) - 1
	if last < 0 || len(to.chunks[last]) == cap(to.chunks[last]) {
		to.chunks = append(to.chunks, b.allocate(min(max(to.count, minChunk), maxChunk)))
		last++
	}
	to.chunks[last] = append(to.chunks[last], it)
	to.count++
}

// allocate returns memory for some items. They come in slabs: an allocation for each chunk takes a fifth of the time.
func (b *builder) allocate(n int) []item {
	if len(b.slab) < n {
		b.slab = make([]item, max(n, min(b.count, slabItems)))
	}
	room := b.slab[:0:n]
	b.slab = b.slab[n:]
	return room
}

func (b *builder) append(it item) {
	if b.count == bucketItems {
		few := b.buckets[0]
		b.bits, b.buckets = bucketBits, make([]bucket, 1<<bucketBits)
		for _, chunk := range few.chunks {
			for i := range chunk {
				b.appendTo(&b.buckets[chunk[i].place>>(placeBits-bucketBits)], chunk[i])
			}
		}
	}
	b.count++
	b.appendTo(&b.buckets[it.place>>(placeBits-b.bits)], it)
}

func (b *builder) build() error {
	if b.count > 4*classes {
		b.classes = new(classSums)
	}
	if err := b.branch(b.tree.root(), 0, 0); err != nil {
		return err
	}
	if b.classes != nil {
		*b.tree.sketch() = b.classes.sketch()
	}
	return nil
}

// branch builds the branch of a prefix above the buckets, or of one bucket.
func (b *builder) branch(to *branch, head uint64, level int) error {
	if level*nibble == b.bits {
		from := &b.buckets[head]
		if err := b.sort(from); err != nil {
			return err
		}
		b.pages(to, b.scratch, &cursor{chunks: from.chunks}, level)
		return nil
	}
	to.node = new(node)
	for i := range to.node {
		child := &to.node[i]
		if err := b.branch(child, head<<nibble|uint64(i), level+1); err != nil {
			return err
		}
		to.sum = to.sum.plus(child.sum)
	}
	if to.sum.Count <= maxPage { // only keys that were chosen lie so unevenly
		to.join()
	}
	return nil
}

// sort leaves the items of a bucket sorted in scratch and where they were.
func (b *builder) sort(from *bucket) error {
	width := bits.Len(uint(from.count / runItems))
	shift := max(placeBits-b.bits-width, 0)
	b.starts = slices.Grow(b.starts[:0], 1<<width+1)[:1<<width+1]
	clear(b.starts)
	mask := uint64(1)<<width - 1
	for _, chunk := range from.chunks {
		for i := range chunk {
			b.starts[chunk[i].place>>shift&mask+1]++
		}
	}
	for i := range b.starts[1:] {
		b.starts[i+1] += b.starts[i]
	}
	b.scratch = slices.Grow(b.scratch[:0], from.count)[:from.count]
	for _, chunk := range from.chunks {
		for i := range chunk {
			run := chunk[i].place >> shift & mask
			b.scratch[b.starts[run]] = chunk[i]
			b.starts[run]++ // to the start of the next one
		}
	}
	start := int32(0)
	for _, end := range b.starts[:1<<width] {
		sortRun(b.scratch[start:end])
		start = end
	}
	for i := 1; i < len(b.scratch); i++ {
		if it, before := &b.scratch[i], &b.scratch[i-1]; it.place == before.place && it.key == before.key {
			return fmt.Errorf("merkle: Build: duplicate key %q", it.key)
		}
	}
	rest := b.scratch
	for _, chunk := range from.chunks {
		rest = rest[copy(chunk, rest):]
	}
	return nil
}

// after reports whether an item comes after another one.
func (a *item) after(b *item) bool {
	return a.place > b.place || a.place == b.place && a.key > b.key
}

func sortRun(items []item) {
	if len(items) > longRun {
		slices.SortFunc(items, func(a, b item) int { return a.compare(b.place, b.key) })
		return
	}
	for i := 1; i < len(items); i++ {
		it := items[i]
		j := i
		for ; j > 0 && items[j-1].after(&it); j-- {
			items[j] = items[j-1]
		}
		if j < i {
			items[j] = it
		}
	}
}

// cursor goes through the sorted items of a bucket, where pages are to stay.
type cursor struct{ chunks [][]item }

// take returns the next items, in their chunk, or nil if they lie in several.
func (c *cursor) take(n int) (items []item) {
	if n <= len(c.chunks[0]) {
		items = c.chunks[0][:n:n]
	}
	for n > 0 {
		m := min(n, len(c.chunks[0]))
		c.chunks[0] = c.chunks[0][m:]
		n -= m
		if len(c.chunks[0]) == 0 {
			c.chunks = c.chunks[1:]
		}
	}
	return items
}

// pages builds the branch of sorted items, which are also the next ones of a cursor.
func (b *builder) pages(to *branch, items []item, at *cursor, level int) {
	if len(items) <= maxPage || level == levels {
		b.page(to, items, at)
		return
	}
	to.node = new(node)
	for len(items) > 0 {
		child := to.node.child(items[0].place, level)
		end := 1
		for end < len(items) && to.node.child(items[end].place, level) == child {
			end++
		}
		b.pages(child, items[:end], at, level+1)
		to.sum = to.sum.plus(child.sum)
		items = items[end:]
	}
}

func (b *builder) page(to *branch, items []item, at *cursor) {
	if len(items) == 0 {
		return
	}
	for i := range items {
		it := &items[i]
		f := one(it.place, it.digest)
		to.sum = to.sum.plus(f)
		check := checkOf(it.place, it.digest)
		if b.classes != nil {
			b.classes.add(it.place, f, check)
		} else {
			b.tree.sketch().add(it.place, f, check)
		}
	}
	to.items = at.take(len(items))
	if to.items == nil {
		to.items = append(b.allocate(len(items)), items...)
	}
}
