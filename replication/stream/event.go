package stream

import (
	"errors"
	"iter"
	"slices"
	"time"
)

// Event is a value with the facts of its arrival. An operator over events heeds their stamps.
type Event[T any] struct {
	Value T
	Stamp
}

// Stamp says where and when an event arrived. If Silent or End is set, the event has no value.
// A [Task] makes such events itself, and shows them only to its operators.
type Stamp struct {
	Position  uint64    // the place in the source; it rises from 1, and may have gaps
	Logged    time.Time // the time of the arrival in the log; optional
	Processed time.Time // the time at which the Task read the event
	// Source is the index of the source, and Sources is the number of all sources. Merge and Task set both.
	Source, Sources int
	Silent          time.Duration // the source has had no value for this time since its last value or Silent
	End             bool          // the source has ended
}

// stamped is a pointer to an Event of any type.
type stamped interface {
	arrival() arrival
	stamp() *Stamp
}

func (s *Stamp) stamp() *Stamp { return s }

func (s *Stamp) arrival() arrival {
	return arrival{
		source: s.Source, sources: max(s.Sources, 1), logged: instantOf(s.Logged), processed: instantOf(s.Processed),
		silent: s.Silent, end: s.End,
	}
}

// Events turns values into events for [Merge]. The function gives [Stamp.Logged]. If no log has stamped the values, it can
// return their own times, which keeps the sources in step. It may be nil.
func Events[T any](values iter.Seq2[T, error], logged func(T) time.Time) iter.Seq2[Event[T], error] {
	return func(yield func(Event[T], error) bool) {
		values(func(value T, err error) bool {
			if err != nil || logged == nil {
				return yield(Event[T]{Value: value}, err)
			}
			return yield(Event[T]{value, Stamp{Logged: logged(value)}}, nil)
		})
	}
}

// Merge joins sources, and marks the end of each by [Stamp.End]. The watermark of an operator over the result is the lowest
// watermark of the sources. Merge ends at the first error. It reads no event ahead, so it loses none.
//
// Merge reads the source that is furthest behind by [Stamp.Logged], or else the sources in turn. A source that blocks
// holds up all others, so a live source must yield [Stamp.Silent] instead. Give that event the current time as Logged,
// or else Merge asks the source again after each other event. A [Task] reads its sources concurrently.
func Merge[T any](sources ...iter.Seq2[Event[T], error]) iter.Seq2[Event[T], error] {
	type input struct {
		index  int
		next   func() (Event[T], error, bool)
		logged instant
		last   instant // the Logged of the last event
		timed  bool    // logged comes from the source itself
	}
	return func(yield func(Event[T], error) bool) {
		var queue []input // sorted by logged
		for i, source := range sources {
			next, stop := iter.Pull2(source)
			defer stop()
			queue = append(queue, input{index: i, next: next})
		}
		for len(queue) > 0 {
			e, err, ok := queue[0].next()
			if err == nil && e.Sources > 1 {
				err = errors.New("stream: a source of Merge is merged already; pass all sources to one Merge")
			}
			e.Source, e.Sources, e.End = queue[0].index, len(sources), e.End || !ok
			if !yield(e, err) || err != nil {
				return
			}
			if e.End {
				queue = slices.Delete(queue, 0, 1)
				continue
			}
			logged, before := instantOf(e.Logged), queue[0].last
			queue[0].last = logged
			if before != 0 && logged-before > yearLeap { // with a wrong year, the source would wait for all other sources to end
				logged = before
			}
			if queue[0].timed = logged != 0; logged == 0 {
				logged = queue[len(queue)-1].logged
				if i := slices.IndexFunc(queue, func(in input) bool { return in.timed }); i >= 0 {
					logged = queue[i].logged
				}
			}
			queue[0].logged = logged
			for i := 1; i < len(queue) && queue[i].logged <= logged; i++ {
				queue[i-1], queue[i] = queue[i], queue[i-1]
			}
		}
	}
}
