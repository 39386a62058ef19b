package stream

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math/bits"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// table is an array of rows with a hash index. Unlike the order of a map, the order of its rows follows from the calls
// alone, and survives a restart. Its saved changes are its length and the changed rows. The zero value is empty.
type table[K comparable, V any] struct {
	rows    []row[K, V]
	heads   []int32 // for each hash chain, the index of its first row plus one
	seed    maphash.Seed
	tracked bool
	changed []int32 // if tracked, the indexes of all dirty rows, and of some deleted rows
}

type row[K comparable, V any] struct {
	key   K
	value V
	next  int32  // the next row of the hash chain, as in table.heads
	tag   uint16 // bits of the hash, which save most comparisons of keys
	dirty bool
}

func (t *table[K, V]) chain(key K) (head *int32, tag uint16) {
	hash := maphash.Comparable(t.seed, key)
	return &t.heads[hash&uint64(len(t.heads)-1)], uint16(hash >> 48)
}

// find returns the index of a key, or -1.
func (t *table[K, V]) find(key K) int {
	if len(t.rows) == 0 {
		return -1
	}
	head, tag := t.chain(key)
	i := *head - 1
	for i >= 0 && (t.rows[i].tag != tag || t.rows[i].key != key) {
		i = t.rows[i].next - 1
	}
	return int(i)
}

// put returns the index of a key, which it adds if necessary.
func (t *table[K, V]) put(key K) int {
	if i := t.find(key); i >= 0 {
		return i
	}
	return t.insert(key)
}

// insert adds a key that the table lacks.
func (t *table[K, V]) insert(key K) int {
	i := t.push(key)
	if i < len(t.heads) {
		t.link(i)
	} else {
		t.index()
	}
	return i
}

// push is insert without the index.
func (t *table[K, V]) push(key K) int {
	t.rows = append(t.rows, row[K, V]{key: key})
	t.edit(len(t.rows) - 1)
	return len(t.rows) - 1
}

// edit marks a row as changed. The result is valid until the next insert or remove.
func (t *table[K, V]) edit(i int) *V {
	r := &t.rows[i]
	if t.tracked && !r.dirty {
		r.dirty, t.changed = true, append(t.changed, int32(i))
	}
	return &r.value
}

// remove moves the last row into the place of row i.
func (t *table[K, V]) remove(i int) {
	last := len(t.rows) - 1
	*t.linkTo(i) = t.rows[i].next
	if i != last {
		*t.linkTo(last) = int32(i + 1)
	}
	if t.cut(i); len(t.heads) > 4*cap(t.rows)+64 {
		t.index()
	}
}

// cut is remove without the index.
func (t *table[K, V]) cut(i int) {
	last := len(t.rows) - 1
	if i != last {
		t.rows[last].dirty = t.rows[i].dirty
		t.rows[i] = t.rows[last]
		t.edit(i)
	}
	if t.rows = slices.Delete(t.rows, last, last+1); cap(t.rows) > 4*last+64 {
		t.rows = slices.Clone(t.rows)
	}
}

func (t *table[K, V]) linkTo(i int) *int32 {
	link, _ := t.chain(t.rows[i].key)
	for int(*link) != i+1 {
		link = &t.rows[*link-1].next
	}
	return link
}

func (t *table[K, V]) link(i int) {
	head, tag := t.chain(t.rows[i].key)
	t.rows[i].next, t.rows[i].tag, *head = *head, tag, int32(i+1)
}

func (t *table[K, V]) index() {
	t.seed, t.heads = maphash.MakeSeed(), make([]int32, 1<<bits.Len(uint(cap(t.rows))))
	for i := range t.rows {
		t.link(i)
	}
}

// save writes all rows, or else the changes, which it then forgets.
func (t *table[K, V]) save(w *codec.Writer, all bool, keys *codec.Codec[K], value func(*codec.Writer, *V)) {
	write := func(i int) {
		w.Int(int64(i + 1))
		keys.Write(w, &t.rows[i].key)
		value(w, &t.rows[i].value)
	}
	w.Int(int64(len(t.rows)))
	if all {
		for i := range t.rows {
			write(i)
		}
	} else {
		for _, i := range t.changed {
			if int(i) < len(t.rows) && t.rows[i].dirty {
				t.rows[i].dirty = false
				write(int(i))
			}
		}
		t.changed = t.changed[:0]
	}
	w.Int(0)
}

// load applies a result of save. Call index after the last load.
func (t *table[K, V]) load(r *wire.Reader, keys *codec.Codec[K], value func(*wire.Reader, *V)) {
	n := r.Int(len(t.rows) + r.Len())
	t.rows = append(t.rows, make([]row[K, V], max(n-len(t.rows), 0))...)
	t.rows = slices.Delete(t.rows, n, len(t.rows))
	for i := r.Int(n); i > 0; i = r.Int(n) {
		keys.Read(r, &t.rows[i-1].key)
		value(r, &t.rows[i-1].value)
	}
}

// keyCodec rejects keys that would not equal themselves after a restart.
func keyCodec[K comparable]() *codec.Codec[K] {
	c := codec.For[K]("key")
	if c.Points {
		c.Err = fmt.Errorf("a key of the type %T cannot be saved, because it holds a pointer or a time.Time", *new(K))
	}
	return c
}

var errNaN = errors.New("stream: a key holds a NaN, so it differs from itself")

func hasNaN[K comparable](key K) bool { return key != key }
