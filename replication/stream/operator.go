package stream

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// Operator is a running [Window] or [Pattern]. It keeps its state from one loop to the next.
// It is not safe for concurrent use.
//
// A panic while the operator takes an event leaves that event out of the counters. With several spans, or in a revision of
// a sliding window, the event may still be in some panes. Add and Combine run in the middle of a change, and must not call Save.
type Operator[T, O any] struct {
	time      func(T) time.Time
	onLate    func(T, error)
	newEngine func(*Operator[T, O]) engine[T]
	engine    engine[T]
	watermark watermark
	timeKind  timeKind
	counts    OperatorMetrics
	tracked   bool  // a Task saves the changes
	broken    error // the engine could not copy a value, so its state is wrong

	starved    bool // the last key over MaxPartial was full because another source holds the watermark
	largeBytes int  // in a Task, the size of the large values in the last record

	chunk   int     // a window closes for so many keys in one step
	behind  bool    // in a Task, outputs are due that wait for the next turn
	resume  func()  // in a Task, passes on the next chunk of outputs
	reached instant // the engine has made all outputs up to this time
	ready   []O     // outputs of the engine
	given   int     // the number of ready outputs that the consumer has
}

// engine is the logic of a window or pattern. It appends its outputs to Operator.ready.
type engine[T any] interface {
	// add takes an event, unless it is late by the given watermark. After an error the state is unchanged.
	add(event *T, t, mark instant, source int) error
	// step does the next piece of work that the watermark permits. If there is none, it returns false.
	step(mark instant) bool
	keys() int
	shape() ([]string, error)
	save(w *codec.Writer, all bool)
	load(r *wire.Reader)
	loaded() error
}

// OperatorMetrics accounts for each event: Read = Taken + Late + Refused. The counts are part of the saved state.
type OperatorMetrics struct {
	Read      uint64 `help:"Events that have reached the operator."`
	Taken     uint64 `help:"Events that count for the results."`
	Late      uint64 `help:"Events that were late, too far ahead, or without a time."`
	Refused   uint64 `help:"Events that were rejected with an error."`
	Keys      int    `help:"Keys that count against the limit."`
	Watermark int64  `help:"The watermark in Unix seconds. It is 0 before the first watermark and after the end."`
}

func checkDuration(v *valid.Faults, field string, d, least time.Duration) {
	v.Require(d >= least && d <= maxDuration, "%s is %v; it must be between %v and ten years", field, d, least)
}

func newOperator[T, O any](v *valid.Faults, at func(T) time.Time, onLate func(T, error), wait, idle, skip, maxAhead time.Duration) *Operator[T, O] {
	v.Require(at != nil, "Time is required")
	checkDuration(v, "Wait", wait, 0)
	checkDuration(v, "Idle", idle, 0)
	checkDuration(v, "Skip", skip, 0)
	v.Unit("Idle", idle)
	v.Unit("Skip", skip)
	v.Unit("MaxAhead", maxAhead)
	v.Refuse(idle != 0 && skip != 0, "Skip and Idle are both set; choose one")
	v.Refuse(maxAhead < 0, "MaxAhead is negative")
	return &Operator[T, O]{
		time: at, onLate: onLate, chunk: 256,
		watermark: watermark{wait: int64(wait), idle: int64(max(idle, skip)), skips: skip > 0, maxAhead: int64(maxAhead)},
	}
}

func over[T, O any](open func() (*Operator[T, O], error), events iter.Seq2[T, error]) iter.Seq2[O, error] {
	return func(yield func(O, error) bool) {
		if o, err := open(); err != nil {
			yield(*new(O), err)
		} else {
			o.Over(events)(yield)
		}
	}
}

// Over yields the outputs for the events. The end of the events closes every window, and is final.
//
// An error of the source is yielded and ends the loop. Neither that nor a break loses state or outputs: call Over again
// with the remaining events. The error of a rejected event, such as a [*LimitError], does not end the loop.
// The loop also goes on after the [ErrLate] that reports a wrong time; see "Wrong times" in the package comment.
func (o *Operator[T, O]) Over(events iter.Seq2[T, error]) iter.Seq2[O, error] {
	return func(yield func(O, error) bool) {
		var event T
		var none O
		inPlace, hasStamp := any(&event).(stamped)
		_, isPointer := any(event).(stamped)
		if !o.drain(yield) {
			return
		}
		a := arrival{sources: 1}
		for value, err := range events {
			if err != nil {
				yield(none, err)
				return
			}
			if event = value; hasStamp {
				a = inPlace.arrival()
			} else if isPointer {
				a = any(event).(stamped).arrival()
			}
			switch {
			case a.source < 0 || a.source >= a.sources || a.sources > maxSources:
				yield(none, fmt.Errorf("stream: Stamp.Source is %d, and Sources is %d; the limit is %d sources", a.source, a.sources, maxSources))
				return
			case a.end || a.silent > 0:
				o.watermark.pause(&a)
			default:
				if err := o.take(&event, &a); err != nil && !yield(none, err) {
					return
				}
			}
			if !o.drain(yield) {
				return
			}
		}
		o.watermark.Mark = endOfTime
		if !o.drain(yield) {
			return
		}
		if err := o.watermark.lastBlame(); err != nil {
			yield(none, err)
		}
	}
}

// drain yields all outputs that are due, and reports whether the loop goes on.
func (o *Operator[T, O]) drain(yield func(O, error) bool) bool {
	for o.more() {
		for o.given < len(o.ready) {
			if o.given++; !yield(o.ready[o.given-1], nil) {
				return false
			}
		}
	}
	if o.broken != nil {
		yield(*new(O), o.broken)
	}
	return o.broken == nil
}

// more steps the engine until it has outputs. One watermark can release millions of outputs, so they come in chunks.
func (o *Operator[T, O]) more() bool {
	if o.given > 0 && o.given == len(o.ready) {
		clear(o.ready)
		o.ready, o.given = o.ready[:0], 0
	}
	for len(o.ready) == 0 {
		if !o.engine.step(o.watermark.Mark) {
			return false
		}
	}
	return o.broken == nil
}

var (
	errEnded  = errors.New("stream: an event has come after the end of the input")
	errBehind = errors.New("stream: a window that is due must close before its revision")
)

// take passes an event to the engine, and counts it. It returns the error of a rejected event, or the report of a leap.
func (o *Operator[T, O]) take(event *T, a *arrival) error {
	o.counts.Read++
	judged := false
	defer func() {
		if !judged { // a function of the user has panicked
			o.counts.Read--
		}
	}()
	at := o.time(*event)
	t := instantOf(at)
	mark, err := o.watermark.event(a, t)
	if o.tracked && o.timeKind != otherTime {
		o.learnTime(event, a, at)
	}
	if err == nil {
		for err = o.engine.add(event, t, mark, a.source); o.behind && errors.Is(err, errBehind); {
			o.resume()
			err = o.engine.add(event, t, mark, a.source)
		}
		if t < mark {
			o.watermark.straggler(a, t, err == nil)
		}
	}
	judged = true
	switch {
	case err == nil:
		o.counts.Taken++
		return nil
	case mark == endOfTime:
		err = errEnded
	case errors.Is(err, ErrLate), errors.Is(err, ErrAhead), errors.Is(err, ErrNoTime), errors.Is(err, ErrNoSpan):
		if o.counts.Late++; o.onLate != nil {
			o.onLate(*event, err)
		} else if errors.Is(err, ErrLate) {
			return o.watermark.blameLeap(a.source, t)
		}
		return nil
	}
	o.counts.Refused++
	return err
}

// Metrics returns the counters.
func (o *Operator[T, O]) Metrics() OperatorMetrics {
	m := o.counts
	m.Keys = o.engine.keys()
	if mark := o.watermark.Mark; mark != 0 && mark != endOfTime {
		m.Watermark = timeOf(mark).Unix()
	}
	return m
}

// Save returns the state, with the outputs that no loop has taken yet. The body of a loop may call it.
func (o *Operator[T, O]) Save() ([]byte, error) {
	shape, err := o.engine.shape()
	if err != nil {
		return nil, fmt.Errorf("stream: %w", err)
	}
	return parts{{name: "operator", shape: shape, Part: &savedOperator[T, O]{operator: o}}}.encode(frame{kind: kindState}, 0)
}

// Restore replaces the state by a result of Save. After an error, such as [ErrCorrupt], the state is unchanged.
func (o *Operator[T, O]) Restore(saved []byte) error {
	shape, err := o.engine.shape()
	if err != nil {
		return fmt.Errorf("stream: %w", err)
	}
	before, restored := *o, false
	defer func() {
		if !restored {
			*o = before
		}
	}()
	o.engine, o.broken = o.newEngine(o), nil
	all := parts{{name: "operator", shape: shape, Part: &savedOperator[T, O]{operator: o}}}
	if _, err = all.restore(saved, "", nil); err == nil {
		err = all.loaded()
	}
	restored = err == nil
	return err
}

// savedOperator makes a Part of a new Operator.
type savedOperator[T, O any] struct {
	operator *Operator[T, O]
	header   *codec.Codec[operatorHeader[O]]
}

type operatorHeader[O any] struct {
	Marks                marks
	Reached              instant
	Taken, Late, Refused uint64
	Behind               bool
	Ready                []O
}

func (s *savedOperator[T, O]) codec() *codec.Codec[operatorHeader[O]] {
	if s.header == nil {
		s.header = codec.For[operatorHeader[O]]("")
	}
	return s.header
}

func (s *savedOperator[T, O]) reset() ([]string, error) {
	o := s.operator
	o.tracked = true
	o.engine = o.newEngine(o)
	return o.engine.shape()
}

func (s *savedOperator[T, O]) save(w *codec.Writer, all bool) {
	o := s.operator
	w.Err = cmp.Or(w.Err, o.broken)
	s.codec().Write(w, &operatorHeader[O]{
		o.watermark.marks, o.reached, o.counts.Taken, o.counts.Late, o.counts.Refused, o.behind, o.ready[o.given:],
	})
	o.engine.save(w, all)
}

func (s *savedOperator[T, O]) load(r *wire.Reader) {
	o := s.operator
	var h operatorHeader[O]
	s.codec().Read(r, &h)
	o.watermark.marks, o.watermark.lowest, o.reached, o.ready, o.given = h.Marks, 0, h.Reached, h.Ready, 0
	o.counts = OperatorMetrics{Read: h.Taken + h.Late + h.Refused, Taken: h.Taken, Late: h.Late, Refused: h.Refused}
	o.behind = h.Behind
	o.watermark.leaps = make([]leap, len(h.Marks.Sources))
	o.engine.load(r)
}

func (s *savedOperator[T, O]) loaded() error {
	o := s.operator
	if len(o.watermark.Sources) > 0 {
		o.watermark.raise()
	}
	return o.engine.loaded()
}
