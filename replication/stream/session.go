package stream

import (
	"cmp"
	"slices"
)

// sessions runs session windows. A bucket is one gap long, so the events of a cell belong to one session.
// One gap after its last event, a cell moves into the key's cell of the next bucket, or else it ends its session.
type sessions[T any, K comparable, A any] struct {
	buckets[T, K, A]
	gap     int64
	closing *bucket[K, A] // the bucket whose cells end now; it is behind the watermark, so it gets no new cell
	order   []int32       // the remaining cells of closing, by their last events
}

func newSessions[T any, K comparable, A any](b buckets[T, K, A]) engine[T] {
	s := &sessions[T, K, A]{buckets: b, gap: int64(b.Assign.Gap)}
	s.next, s.close, s.hold = s.nextEnd, s.closeAt, s.gap
	return s
}

func (s *sessions[T, K, A]) spanOf(t instant) span {
	start := floor(t, s.gap)
	return span{start, start + s.gap}
}

func (s *sessions[T, K, A]) add(event *T, t, mark instant, _ int) error {
	if t < mark {
		return ErrLate
	}
	c, err := s.addToCell(s.spanOf(t), s.Key(*event), event, false)
	if err == nil {
		c.first, c.last = min(cmp.Or(c.first, t), t), max(c.last, t)
	}
	return err
}

func (s *sessions[T, K, A]) endOf(i int32) instant { return s.closing.rows[i].value.last + s.gap }

// begin lists the cells of a bucket that have not ended yet.
func (s *sessions[T, K, A]) begin(in *bucket[K, A]) {
	s.closing, s.order = in, make([]int32, 0, len(in.rows))
	for i := range int32(len(in.rows)) {
		if s.endOf(i) > s.op.reached {
			s.order = append(s.order, i)
		}
	}
	slices.SortFunc(s.order, func(i, j int32) int { return cmp.Or(cmp.Compare(s.endOf(i), s.endOf(j)), cmp.Compare(i, j)) })
}

func (s *sessions[T, K, A]) nextEnd() instant {
	if len(s.order) > 0 {
		return s.endOf(s.order[0])
	}
	if open := s.after(s.op.reached); len(open) > 0 {
		return open[0].end
	}
	return never
}

func (s *sessions[T, K, A]) closeAt(end instant) bool {
	if len(s.order) == 0 {
		s.begin(s.after(s.op.reached)[0])
	}
	for ; s.cursor < len(s.order) && s.endOf(s.order[s.cursor]) == end; s.cursor++ {
		if len(s.op.ready) == s.op.chunk {
			return false
		}
		r := &s.closing.rows[s.order[s.cursor]]
		key, c := r.key, &r.value
		if in, i := s.find(s.spanOf(end), key); i < 0 || in.rows[i].value.first >= end {
			s.emit(span{c.first, end}, key, c.value, 0)
			continue
		}
		next := s.edit(s.spanOf(end), key)
		c = s.edit(s.closing.span, key)
		next.first, next.value = c.first, s.Combine(c.value, next.value)
		c.value = *new(A)
	}
	if s.order = s.order[s.cursor:]; len(s.order) == 0 {
		s.order = nil
	}
	return true
}

func (s *sessions[T, K, A]) loaded() error {
	if open := s.after(s.op.reached - s.gap); len(open) > 0 && open[0].end <= s.op.reached {
		s.begin(open[0])
	}
	return s.buckets.loaded()
}
