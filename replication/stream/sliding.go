package stream

import (
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// sliding runs windows that overlap. A bucket lies between two adjacent bounds of windows, so it holds an event once.
//
// A multiple of the size cuts each window into a front and a back. A bucket that enters is combined into the back.
// Each cell of the front knows the fold of the later cells of the front, which remains when its bucket leaves. So a cell
// costs at most four calls of Combine. The cut depends on time alone, so even floats round alike after a restart.
type sliding[T any, K comparable, A any] struct {
	buckets[T, K, A]
	size, slide int64
	sums        table[K, sums[A]] // the keys of the last window; only their order is saved
	end         instant           // the end of that window, or 0 after a restart
}

// partial is a value that may be missing, because the zero value need not be neutral for Combine.
type partial[A any] struct {
	value A
	ok    bool
}

type sums[A any] struct {
	front, back partial[A]
	total       partial[A] // missing after a change of the front or the back
}

func newSliding[T any, K comparable, A any](b buckets[T, K, A]) engine[T] {
	s := &sliding[T, K, A]{buckets: b, size: int64(b.Assign.Size), slide: int64(b.Assign.Slide)}
	s.next, s.close, s.hold, s.sums.tracked = s.nextEnd, s.closeAt, s.size+s.slide, b.op.tracked
	return s
}

func (s *sliding[T, K, A]) join(earlier, later partial[A]) partial[A] {
	switch {
	case !earlier.ok:
		return later
	case !later.ok:
		return earlier
	}
	return partial[A]{s.Combine(s.clone(earlier.value), later.value), true}
}

// firstEnd returns the end of the first window that contains a time.
func (s *sliding[T, K, A]) firstEnd(t instant) instant {
	return floor(t-s.size, s.slide) + s.slide + s.size
}

// within returns the buckets between two bounds of windows.
func (s *sliding[T, K, A]) within(from, to instant) []*bucket[K, A] {
	list := s.after(from)
	return list[:len(list)-len(s.after(to))]
}

func (s *sliding[T, K, A]) add(event *T, t, mark instant, _ int) error {
	lastStart, end := floor(t, s.slide), s.firstEnd(t)
	if err := s.judge(end, mark); err != nil {
		return err
	}
	key, revises := s.Key(*event), end <= s.op.reached
	_, err := s.addToCell(span{max(lastStart, end-s.slide), min(lastStart+s.slide, end)}, key, event, revises)
	if err == nil && revises {
		s.changeSums(func() { s.revise(key, end, min(s.op.reached, lastStart+s.size)) })
	}
	return err
}

// revise yields the panes of a key again, from one end to another, and recomputes the sums of the key.
func (s *sliding[T, K, A]) revise(key K, first, last instant) {
	*s.sumsOf(key), s.due = sums[A]{}, 0 // a new key can change nextEnd
	for end := first; end <= last; end += s.slide {
		s.emitAgain(span{end - s.size, end}, key)
	}
	s.fold(func(in *bucket[K, A]) (int, int) { i := in.find(key); return max(i, 0), i + 1 })
}

// changeSums calls change. If Combine panics there, the next window recomputes all sums, as after a restart.
func (s *sliding[T, K, A]) changeSums(change func()) {
	returned := false
	defer func() {
		if !returned {
			s.end = 0
		}
	}()
	change()
	returned = true
}

func (s *sliding[T, K, A]) emitAgain(window span, key K) {
	var total partial[A]
	var revision int64
	for _, in := range s.within(window.start, window.end) {
		if i := in.find(key); i >= 0 {
			total = s.join(total, partial[A]{in.rows[i].value.value, true})
			revision += in.rows[i].value.revision
		}
	}
	s.emit(window, key, total.value, revision)
}

// sumsOf returns the sums of a key for a change.
func (s *sliding[T, K, A]) sumsOf(key K) *sums[A] {
	i := s.sums.put(key)
	s.sums.rows[i].value.total.ok = false
	return &s.sums.rows[i].value
}

func (s *sliding[T, K, A]) enter(rows []row[K, cell[A]]) {
	for i := range rows {
		sum := s.sumsOf(rows[i].key)
		sum.back = s.join(sum.back, partial[A]{rows[i].value.value, true})
	}
}

// fold computes empty sums for the window that ends at s.end, from a range of rows in each bucket.
func (s *sliding[T, K, A]) fold(rows func(*bucket[K, A]) (from, to int)) {
	cut, window := floor(s.end-1, s.size), s.within(s.end-s.size, s.end)
	for _, in := range slices.Backward(window) {
		if in.start >= cut {
			continue
		}
		in.rest = append(in.rest, make([]partial[A], len(in.rows)-len(in.rest))...)
		for i, to := rows(in); i < to; i++ {
			sum := s.sumsOf(in.rows[i].key)
			in.rest[i], sum.front = sum.front, s.join(partial[A]{in.rows[i].value.value, true}, sum.front)
		}
	}
	for _, in := range window {
		if in.start >= cut {
			from, to := rows(in)
			s.enter(in.rows[from:to])
		}
	}
}

// moveTo brings the sums to the window with the given end.
func (s *sliding[T, K, A]) moveTo(end instant) {
	before := s.end
	if s.end = end; end != before+s.slide || floor(end-1, s.size) != floor(before-1, s.size) {
		for i := range s.sums.rows {
			s.sums.rows[i].value = sums[A]{}
		}
		s.fold(func(in *bucket[K, A]) (int, int) { return 0, len(in.rows) })
		return
	}
	for _, in := range s.within(before-s.size, end-s.size) {
		for i := range in.rows {
			s.sumsOf(in.rows[i].key).front = in.rest[i]
		}
	}
	for _, in := range s.within(before, end) {
		s.enter(in.rows)
	}
}

func (s *sliding[T, K, A]) nextEnd() instant {
	end := s.firstEnd(s.op.reached)
	if len(s.sums.rows) > 0 { // even an empty window must release these keys
		return end
	}
	if open := s.after(end - s.size); len(open) > 0 {
		return max(end, s.firstEnd(open[0].start))
	}
	return never
}

func (s *sliding[T, K, A]) closeAt(end instant) bool {
	if s.end != end {
		s.changeSums(func() { s.moveTo(end) })
	}
	from, to, ready := timeOf(end-s.size), timeOf(end), slices.Grow(s.op.ready, s.op.chunk)
	i := s.cursor
	for i < min(len(s.sums.rows), s.cursor+s.op.chunk) {
		r := &s.sums.rows[i]
		if !r.value.total.ok {
			r.value.total = s.join(r.value.front, r.value.back)
		}
		if !r.value.total.ok {
			s.sums.remove(i)
			continue
		}
		ready = ready[:len(ready)+1] // append would build each pane on the stack first, which is far slower
		p := &ready[len(ready)-1]
		p.Start, p.End, p.Key, p.Value, p.Revision = from, to, r.key, r.value.total.value, 0
		i++
	}
	s.op.ready, s.cursor = ready, i
	return i >= len(s.sums.rows)
}

func (s *sliding[T, K, A]) save(w *codec.Writer, all bool) {
	s.buckets.save(w, all)
	s.sums.save(w, all, s.keyCodec, func(*codec.Writer, *sums[A]) {})
}

func (s *sliding[T, K, A]) load(r *wire.Reader) {
	s.buckets.load(r)
	s.sums.load(r, s.keyCodec, func(*wire.Reader, *sums[A]) {})
}

func (s *sliding[T, K, A]) loaded() error {
	s.sums.index()
	return s.buckets.loaded()
}
