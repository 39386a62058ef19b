package stream

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// buckets is the state of all kinds of windows: for each span of time, a cell for each key.
type buckets[T any, K comparable, A any] struct {
	Window[T, K, A]
	op       *Operator[T, Pane[K, A]]
	keyCodec *codec.Codec[K]
	values   *codec.Codec[A]
	hold     int64              // the time after its end for which open windows need a bucket
	next     func() instant     // returns the first time after op.reached at which close has work
	close    func(instant) bool // makes the next chunk of the panes that end at a time, and reports whether it was the last

	list    []*bucket[K, A] // sorted by span
	recent  *bucket[K, A]   // the bucket of the last event, or nil
	changed []*bucket[K, A] // the buckets with unsaved changes
	cells   int
	cursor  int     // the keys that close has done in its earlier chunks
	final   instant // windows that end by this time take no revision
	due     instant // no pane ends before this time
}

type span struct{ start, end instant }

func (s span) compare(t span) int {
	return cmp.Or(cmp.Compare(s.end, t.end), cmp.Compare(s.start, t.start))
}

type bucket[K comparable, A any] struct {
	span
	table[K, cell[A]]
	rest []partial[A] // see sliding
}

type cell[A any] struct {
	value       A
	first, last instant // in sessions, the times of the oldest and the newest event
	revision    int64
}

func (b *buckets[T, K, A]) keys() int { return b.cells }

// judge returns nil if a window with this end can take an event now.
func (b *buckets[T, K, A]) judge(end, mark instant) error {
	switch {
	case end <= max(b.final, mark-int64(b.Revise)):
		return ErrLate
	case b.op.behind && end <= b.op.watermark.Mark:
		return errBehind
	}
	return nil
}

// after returns the buckets that end after a time.
func (b *buckets[T, K, A]) after(t instant) []*bucket[K, A] {
	return b.list[sort.Search(len(b.list), func(i int) bool { return b.list[i].end > t }):]
}

func (b *buckets[T, K, A]) search(s span) (int, bool) {
	return slices.BinarySearchFunc(b.list, s, (*bucket[K, A]).compare)
}

// find returns the bucket of a span or nil, and the index of the key or -1.
func (b *buckets[T, K, A]) find(s span, key K) (*bucket[K, A], int) {
	if b.recent == nil || b.recent.span != s {
		at, ok := b.search(s)
		if !ok {
			return nil, -1
		}
		b.recent = b.list[at]
	}
	return b.recent, b.recent.find(key)
}

func (b *buckets[T, K, A]) open(s span) *bucket[K, A] {
	at, ok := b.search(s)
	if !ok {
		b.list, b.due = slices.Insert(b.list, at, &bucket[K, A]{span: s}), 0
		b.list[at].tracked = b.op.tracked
	}
	return b.list[at]
}

// admit checks that a key can get further cells.
func (b *buckets[T, K, A]) admit(key K, cells int) error {
	left, final := b.cells, b.op.watermark.Mark-int64(b.Revise)
	for i := 0; left+cells > b.MaxKeys && i < len(b.list) && b.list[i].end+b.hold <= final; i++ {
		left -= len(b.list[i].rows) // the next steps drop this bucket
	}
	switch {
	case hasNaN(key):
		return errNaN
	case cells > 0 && left+cells > b.MaxKeys:
		return &LimitError{key, "MaxKeys", b.MaxKeys}
	}
	return nil
}

// addToCell adds an event to a cell, and makes the cell if necessary. With revises, the value of the cell has left in a pane.
// Add runs before any change, so that its panic leaves no cell without an event.
func (b *buckets[T, K, A]) addToCell(s span, key K, event *T, revises bool) (*cell[A], error) {
	var value A
	in, i := b.find(s, key)
	if i >= 0 {
		value = in.rows[i].value.value
	} else if err := b.admit(key, 1); err != nil {
		return nil, err
	}
	if revises {
		value = b.clone(value)
	}
	value = b.Add(value, *event)
	if in == nil {
		in = b.open(s)
	}
	b.noteChange(in)
	if i < 0 {
		i = in.insert(key)
		b.cells++
	}
	c := in.edit(i)
	c.value = value
	if revises {
		c.revision++
	}
	return c, nil
}

// edit returns an existing cell for a change.
func (b *buckets[T, K, A]) edit(s span, key K) *cell[A] {
	in, i := b.find(s, key)
	b.noteChange(in)
	return in.edit(i)
}

// noteChange precedes a change of a bucket.
func (b *buckets[T, K, A]) noteChange(in *bucket[K, A]) {
	if in.tracked && len(in.changed) == 0 {
		b.changed = append(b.changed, in)
	}
}

// clone returns a value that Add and Combine may change.
func (b *buckets[T, K, A]) clone(value A) A {
	if !b.values.Shares {
		return value
	}
	value, err := codec.Clone(b.values, value)
	if err != nil {
		b.op.broken = fmt.Errorf("stream: copy the value of a window: %w", err)
	}
	return value
}

func (b *buckets[T, K, A]) emit(s span, key K, value A, revision int64) {
	b.op.ready = append(b.op.ready, Pane[K, A]{timeOf(s.start), timeOf(s.end), key, value, int(revision)})
}

func (b *buckets[T, K, A]) step(mark instant) bool {
	if b.due <= mark {
		b.due = b.next()
	}
	closes := b.due <= mark
	if closes {
		if mark = b.due; !b.close(mark) {
			b.op.reached = mark - 1
			return true
		}
		b.cursor = 0
	}
	b.op.reached, b.final = mark, max(b.final, mark-int64(b.Revise))
	b.drop()
	return closes
}

// drop releases the buckets that no window needs.
func (b *buckets[T, K, A]) drop() {
	for len(b.list) > 0 && b.list[0].end+b.hold <= b.final {
		b.cells -= len(b.list[0].rows)
		*b.list[0] = bucket[K, A]{}
		b.list = b.list[1:]
	}
}

func (b *buckets[T, K, A]) shape() ([]string, error) {
	kind := fmt.Sprintf("it is a Window with size %v, slide %v and gap %v", b.Assign.Size, b.Assign.Slide, b.Assign.Gap)
	return slices.Concat([]string{kind}, b.keyCodec.Shape, b.values.Shape), errors.Join(b.keyCodec.Err, b.values.Err)
}

func (b *buckets[T, K, A]) save(w *codec.Writer, all bool) {
	list := b.list
	if !all {
		list, b.changed = slices.DeleteFunc(b.changed, func(in *bucket[K, A]) bool { return in.rows == nil }), nil
		b.op.largeBytes = 0
	}
	w.Int(b.final)
	w.Int(int64(b.cursor))
	w.Int(int64(len(list)))
	for _, in := range list {
		w.Int(in.start)
		w.Int(in.end)
		in.save(w, all, b.keyCodec, func(w *codec.Writer, c *cell[A]) {
			before := len(w.Bytes)
			b.values.Write(w, &c.value)
			if size := len(w.Bytes) - before; size >= largeValue && !all {
				b.op.largeBytes += size
			}
			if w.Int(c.revision); b.Assign.Gap != 0 {
				w.Int(in.end - c.first)
				w.Int(in.end - c.last)
			}
		})
	}
}

func (b *buckets[T, K, A]) load(r *wire.Reader) {
	b.final, b.cursor = int64(r.Uvarint()), r.Int(math.MaxInt32)
	for range r.Count(4) {
		in := b.open(span{int64(r.Uvarint()), int64(r.Uvarint())})
		b.cells -= len(in.rows)
		in.load(r, b.keyCodec, func(r *wire.Reader, c *cell[A]) {
			b.values.Read(r, &c.value)
			if c.revision = int64(r.Uvarint()); b.Assign.Gap != 0 {
				c.first, c.last = in.end-int64(r.Uvarint()), in.end-int64(r.Uvarint())
			}
		})
		b.cells += len(in.rows)
	}
	b.drop()
}

func (b *buckets[T, K, A]) loaded() error { //nolint:unparam // a method of engine
	for _, in := range b.list {
		in.index()
	}
	return nil
}
