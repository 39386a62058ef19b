package stream

import (
	"cmp"
	"slices"
	"time"
)

const (
	largeValue    = 1024 // bytes from which the value of a window makes batches longer
	bytesPerEvent = 256  // each event justifies so many bytes of large values
	maxBatchTime  = 10 * time.Minute
)

// batchEnds reports whether the changes need their record now. A record has each changed value whole, so a growing value
// would write the square of its size. After large values a batch therefore gathers more events. A crash only reads them again.
func (r *runner[T]) batchEnds() bool {
	large := 0
	for _, o := range r.operators {
		large += *o.largeBytes
	}
	switch {
	case r.unrecorded >= min(large/bytesPerEvent, r.Batch): // Batch still bounds the size of a record
		return true
	case r.progress.Clock-r.lastEvent >= int64(quietRecord), time.Since(r.recorded) >= maxBatchTime:
		return true
	case slices.ContainsFunc(r.sinks, func(s sender) bool { return s.pendingBytes() > 0 }):
		return true
	}
	return r.task.awaits(r.progress.Done, r.progress.Positions)
}

// awaits reports whether a call of Await waits for a position in a batch.
func (t *Task) awaits(after, upTo []uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for source, position := range t.awaited {
		if after[source] < position && position <= upTo[source] {
			return true
		}
	}
	return false
}

// demand tells the runner that Await waits for a position. The demand lasts until the positions change.
func (t *Task) demand(source int, position uint64) {
	t.update(func() {
		if position > t.positions[source] { // a position that has just become durable would hide the other demands
			t.awaited[source] = min(cmp.Or(t.awaited[source], position), position)
		}
	})
	select {
	case t.demanded <- struct{}{}:
	default:
	}
}
