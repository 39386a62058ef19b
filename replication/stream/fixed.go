package stream

import (
	"fmt"
	"slices"
)

// fixed runs tumbling windows and Assign.Func. Each window is one bucket.
type fixed[T any, K comparable, A any] struct {
	buckets[T, K, A]
	current span // the tumbling window of the last event
}

func newFixed[T any, K comparable, A any](b buckets[T, K, A]) engine[T] {
	f := &fixed[T, K, A]{buckets: b}
	f.next, f.close = f.nextEnd, f.closeAt
	return f
}

func (f *fixed[T, K, A]) add(event *T, t, mark instant, _ int) error {
	if f.Assign.Func != nil {
		return f.addCustom(event, t, mark)
	}
	if t < f.current.start || t >= f.current.end {
		start := floor(t, int64(f.Assign.Size))
		f.current = span{start, start + int64(f.Assign.Size)}
	}
	if err := f.judge(f.current.end, mark); err != nil {
		return err
	}
	return f.addTo(f.current, f.Key(*event), event)
}

// addCustom adds an event to all of its windows, or to none.
func (f *fixed[T, K, A]) addCustom(event *T, t, mark instant) error {
	var spans []span
	key, missing := f.Key(*event), 0
	for _, given := range f.Assign.Func(timeOf(t)) {
		s := span{instantOf(given.Start), instantOf(given.End)}
		if s.start == 0 || t < s.start || t >= s.end {
			return fmt.Errorf("stream: Window.Assign.Func returned %v for %v; a span must contain the time, and lie between 1900 and 2100", given, timeOf(t))
		}
		spans = append(spans, s)
	}
	slices.SortFunc(spans, span.compare)
	if spans = slices.Compact(spans); len(spans) == 0 {
		return ErrNoSpan
	}
	if err := f.judge(spans[0].end, mark); err != nil {
		return err
	}
	for _, s := range spans {
		if _, i := f.find(s, key); i < 0 {
			missing++
		}
	}
	err := f.admit(key, missing)
	for i := 0; i < len(spans) && err == nil; i++ {
		err = f.addTo(spans[i], key, event)
	}
	return err
}

func (f *fixed[T, K, A]) addTo(s span, key K, event *T) error {
	revises := s.end <= f.op.reached
	c, err := f.addToCell(s, key, event, revises)
	if err == nil && revises {
		f.emit(s, key, c.value, c.revision)
	}
	return err
}

func (f *fixed[T, K, A]) nextEnd() instant {
	if open := f.after(f.op.reached); len(open) > 0 {
		return open[0].end
	}
	return never
}

func (f *fixed[T, K, A]) closeAt(end instant) bool {
	done := f.cursor
	for open := f.after(end - 1); len(open) > 0 && open[0].end == end; open = open[1:] {
		from, to, rows := timeOf(open[0].start), timeOf(end), open[0].rows
		for ; done < len(rows); done, f.cursor = done+1, f.cursor+1 {
			if len(f.op.ready) == f.op.chunk {
				return false
			}
			f.op.ready = append(f.op.ready, Pane[K, A]{Start: from, End: to, Key: rows[done].key, Value: rows[done].value.value})
		}
		done -= len(rows)
	}
	return true
}
