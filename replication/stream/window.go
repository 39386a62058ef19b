package stream

import (
	"cmp"
	"iter"
	"math"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// Window folds the events of each key and span of time into a value of the type A. A Window is only a description, so
// it may run many times. Each duration is at most ten years.
//
// An event is late if the watermark of its source has passed the end of one of its windows. For sessions it is late as
// soon as it is behind that watermark. Unless Revise admits it, a late event counts in no pane, not even in the sliding
// windows that are still open. So give Wait the whole disorder of the source.
type Window[T any, K comparable, A any] struct {
	Assign Assign            // required
	Time   func(T) time.Time // required; for an Event it may return Logged, or Processed unchanged
	Key    func(T) K         // required
	// Add folds an event into a value, which begins as the zero value. It gets events in the order of their arrival. Required.
	Add func(A, T) A
	// Combine joins the values of an earlier and a later span. It must be associative. It may change its first argument,
	// but not the second. Sliding and session windows require it.
	Combine func(earlier, later A) A

	Wait time.Duration // the watermark of a source is its newest time less Wait; default 0
	// Idle is the silence after which a source follows the time of the other sources. While all sources are idle, time goes
	// on from the newest event. By default a silent source keeps its windows open. Late events do not end a silence.
	// If the clock of a Task is over a minute ahead of the log, the backlog of an idle source may be late.
	// The backlog after an outage of the producers is late too. Use Skip if such events must count.
	Idle time.Duration
	// Skip is like Idle, but time stands still while all sources are silent. So the last windows wait for further events.
	// After such a silence each source has this time again to deliver its backlog. Set at most one of Idle and Skip.
	Skip time.Duration
	// FollowDropped lets the events that a FlatMap drops advance the watermark, so windows close although few events pass the filter.
	// Do not set it if the emitted events can fall over a minute behind the dropped events, as uploads behind heartbeats do.
	// Such events would be late. It has no effect with Idle. See FlatMap for the requirements.
	FollowDropped bool
	// MaxAhead bounds the time by which an event may be after its Stamp.Logged; default 1 hour. For the watermark, no event
	// is newer than its Logged. If Logged is missing, or only repeats the time of the event, there is no default.
	// Set MaxAhead then: a longer leap moves the watermark only if the next event of the source confirms it.
	// The values that FlatMap makes from one event confirm each other only if their times differ, and are at most MaxAhead
	// ahead of the Task's clock. See "Wrong times" in the package comment.
	MaxAhead time.Duration
	// Revise keeps closed windows for this time, so that a late event yields its panes again. Each such pane of a sliding
	// window combines all of its slides again. Sessions do not allow it. Default 0.
	Revise time.Duration
	// OnLate gets each event that counts in no pane, with ErrLate, ErrAhead, ErrNoTime or ErrNoSpan. By default such events
	// are only counted. After a crash a Task may repeat the call, but not the outputs of Sink.Emit in it.
	OnLate func(event T, reason error)
	// MaxKeys bounds the stored values. A key has one in each window, slide or gap with an event. Default 10 million.
	MaxKeys int
}

// Assign says which windows an event belongs to. Use [Tumbling], [Sliding] or [Session], or set only Func.
type Assign struct {
	Size, Slide, Gap time.Duration
	// Func returns the spans for a time, such as its day in a time zone. Each span must contain the time.
	Func func(time.Time) []Span
}

// Span is the time from Start up to End, without End.
type Span struct{ Start, End time.Time }

// Tumbling cuts time into windows of one size, counted from the Unix epoch.
func Tumbling(size time.Duration) Assign { return Assign{Size: size, Slide: size} }

// Sliding begins a window at each multiple of slide, counted from the Unix epoch. The slide is at most the size.
func Sliding(size, slide time.Duration) Assign { return Assign{Size: size, Slide: slide} }

// Session joins the events of a key that are less than gap apart. A session ends one gap after its last event.
func Session(gap time.Duration) Assign { return Assign{Gap: gap} }

// Pane is the result for one key in one window. A window without events has no pane. Except for revisions, panes come in
// the order of their ends.
type Pane[K comparable, A any] struct {
	Start, End time.Time // the window in UTC, without End
	Key        K
	Value      A   // do not change it, because it may share memory with the state
	Revision   int // above 0 after a late event; the pane then replaces any earlier pane of its key and window
}

// Over runs a new [Operator] in each loop. To go on after an error, to save the state, or to read the counters, use Open.
func (w Window[T, K, A]) Over(events iter.Seq2[T, error]) iter.Seq2[Pane[K, A], error] {
	return over(w.Open, events)
}

// On runs the window in a Task, which saves its state under the name.
func (w Window[T, K, A]) On(events *Flow[T], name string) *Flow[Pane[K, A]] {
	return attach(events, name, w.Open)
}

// Open returns an Operator with an empty state. The error names each wrong field.
func (w Window[T, K, A]) Open() (*Operator[T, Pane[K, A]], error) {
	v, a, values := valid.New("stream: Window."), w.Assign, codec.For[A]("value")
	o := newOperator[T, Pane[K, A]](v, w.Time, w.OnLate, w.Wait, w.Idle, w.Skip, w.MaxAhead)
	o.watermark.followsDropped = w.FollowDropped
	switch sized := a.Size != 0 || a.Slide != 0; {
	case sized && a.Gap == 0 && a.Func == nil:
		checkDuration(v, "Assign.Size", a.Size, 1)
		v.Refuse(a.Size > 0 && (a.Slide <= 0 || a.Slide > a.Size), "Assign.Slide is %v; it must be positive, and at most the size", a.Slide)
	case !sized && a.Gap != 0 && a.Func == nil:
		checkDuration(v, "Assign.Gap", a.Gap, 1)
	case sized || a.Gap != 0 || a.Func == nil:
		v.Fail("Assign needs either a positive size, a positive gap, or a Func")
	}
	v.Require(w.Key != nil, "Key is required")
	v.Require(w.Add != nil, "Add is required")
	v.Refuse(w.Combine == nil && (a.Slide != a.Size || a.Gap != 0), "Combine is required for sliding and session windows")
	v.Refuse(values.Err != nil && (a.Slide != a.Size || w.Revise > 0), "Add: sliding windows and Revise copy values, but %v", values.Err)
	checkDuration(v, "Revise", w.Revise, 0)
	v.Refuse(w.Revise > 0 && a.Gap != 0, "Revise does not work for sessions, because a late event would move their bounds; raise Wait")
	v.Refuse(w.MaxKeys < 0, "MaxKeys is negative")
	if err := v.Err(); err != nil {
		return nil, err
	}
	w.MaxKeys = min(cmp.Or(w.MaxKeys, 10_000_000), math.MaxInt32)
	o.newEngine = func(o *Operator[T, Pane[K, A]]) engine[T] {
		b := buckets[T, K, A]{Window: w, op: o, keyCodec: keyCodec[K](), values: values}
		switch {
		case a.Gap != 0:
			return newSessions(b)
		case a.Slide != a.Size:
			return newSliding(b)
		}
		return newFixed(b)
	}
	o.engine = o.newEngine(o)
	return o, nil
}
