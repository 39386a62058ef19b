// Package onbeam runs a [stream.Window] in a pipeline of Apache Beam.
//
// Use it when the state outgrows the memory of one process.
// Only Prism, the local runner of Beam 2.78, has run this package. The runners for Flink, Spark and Dataflow have not.
//
//	transform, err := onbeam.Register("revenue", revenue) // in every process, before beam.Init
//	panes, timeless := transform.Apply(scope, orders)
//
// # Differences from package stream
//
// Both give equal final panes if no event is late, with these exceptions:
//   - Add and Combine get their arguments in any order. With Combine, Beam stores values. Without it, Beam stores events.
//   - Beam rounds times down to milliseconds, which shows in the bounds of sessions.
//   - Beam puts times before 1970 into wrong windows, so such events count as timeless.
//   - Prism merges sessions that only touch. Package stream keeps them apart.
//   - On unbounded input, Prism splits sessions, also without this package. Try sessions there with bounded input only.
//   - The keys 0.0 and -0.0 differ.
//
// The sources of the pipeline make the watermark, and the runner manages the memory. So Idle, Skip, FollowDropped and MaxKeys have no effect.
// A window yields only its final pane, when that watermark is Wait plus Revise after its end. The runner drops later events.
//
// # Timestamps
//
// Let an unbounded source use Window.Time as the timestamp of each event, so that its watermark waits for a backlog.
// If the source stamps the time of arrival, Apply must move events back, and Wait must cover their whole delay.
// The runner may drop an event whose window has expired by its timestamp. Apply logs a warning about such events, and
// counts them in Beam's counter NAME.behind of the namespace "onbeam". Only the runner sees events that are late at their source.
package onbeam

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/apache/beam/sdks/v2/go/pkg/beam"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/core/graph/window"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/core/graph/window/trigger"
	"github.com/apache/beam/sdks/v2/go/pkg/beam/register"

	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// registry has each Transform under its name, its type and the type of its panes. Beam sends only names and types.
var registry sync.Map

// Transform is a registered window.
type Transform[T any, K comparable, A any] struct {
	name   string
	window stream.Window[T, K, A]
	events *codec.Codec[T]
	keys   *codec.Codec[K]
	values *codec.Codec[A]
	panes  *codec.Codec[stream.Pane[K, A]]
	warned *notice.Limiter
}

// Register makes a window known to Beam, which cannot send closures to its workers. Each process must call it before
// [beam.Init], from one goroutine. The types must be among the saved types of package stream.
//
// The error is [errors.ErrUnsupported] for Assign.Func, OnLate, MaxAhead, and sizes that are no whole milliseconds.
func Register[T any, K comparable, A any](name string, w stream.Window[T, K, A]) (*Transform[T, K, A], error) {
	t := &Transform[T, K, A]{
		name, w, codec.For[T]("event"), codec.For[K]("key"), codec.For[A]("value"), codec.For[stream.Pane[K, A]](""), new(notice.Limiter),
	}
	o, err := w.Open()
	if err == nil {
		_, err = o.Save() // checks the types of the key and the value
	}
	v, a := valid.New(fmt.Sprintf("onbeam: %q: ", name), err), w.Assign
	v.Refuse(a.Func != nil, "Window.Assign.Func: %w", errors.ErrUnsupported)
	v.Refuse(w.OnLate != nil || w.MaxAhead != 0, "Window.OnLate and MaxAhead: %w, because the runner drops late events", errors.ErrUnsupported)
	v.Refuse(a.Size%time.Millisecond+a.Slide%time.Millisecond+a.Gap%time.Millisecond != 0, "Window.Assign with parts of a millisecond: %w", errors.ErrUnsupported)
	v.Refuse(w.Combine == nil && t.events.Err != nil, "Window.Combine is required, because %w", t.events.Err)
	v.Refuse(beam.Initialized(), "call Register before beam.Init")
	_, taken := registry.Load(name)
	v.Refuse(taken, "another window has this name")
	if err := v.Err(); err != nil {
		return nil, err
	}
	registry.Store(name, t)
	t.registerTypes()
	return t, nil
}

// registerTypes tells Beam of each type once.
func (t *Transform[T, K, A]) registerTypes() {
	pane := reflect.TypeFor[stream.Pane[K, A]]()
	if _, known := registry.LoadOrStore(pane, t); !known {
		beam.RegisterType(pane)
		beam.RegisterCoder(pane, encodePane, decodePane)
	}
	if _, known := registry.LoadOrStore(reflect.TypeOf(t), t); known {
		return
	}
	register.Emitter3[beam.EventTime, []byte, []byte]()
	register.DoFn5x1[context.Context, beam.EventTime, T, func(beam.EventTime, []byte, []byte), func(T), error](new(keyFn[T, K, A]))
	register.Combiner1[[]byte](new(combineFn[T, K, A]))
	register.DoFn2x3[[]byte, func(*[]byte) bool, []byte, []byte, error](new(foldFn[T, K, A]))
	register.DoFn3x2[beam.Window, []byte, []byte, stream.Pane[K, A], error](new(paneFn[T, K, A]))
}

// RegisterPattern returns [errors.ErrUnsupported]. A pattern needs the events of a key in order, and Beam promises no order.
func RegisterPattern[T any, K comparable](name string, _ stream.Pattern[T, K]) error {
	return fmt.Errorf("onbeam: %q: a Pattern: %w; run it in a stream.Task", name, errors.ErrUnsupported)
}

// Apply adds the window to a pipeline. It takes a collection of T, and returns a collection of [stream.Pane].
// The second collection has the events without a time between 1970 and 2100. Like Beam's transforms, Apply panics at a wrong type.
func (t *Transform[T, K, A]) Apply(s beam.Scope, events beam.PCollection) (panes, timeless beam.PCollection) {
	s, a := s.Scope(t.name), t.window.Assign
	windows := window.NewFixedWindows(a.Size)
	if a.Gap != 0 {
		windows = window.NewSessions(a.Gap)
	} else if a.Slide != a.Size {
		windows = window.NewSlidingWindows(a.Slide, a.Size)
	}
	keyed, timeless := beam.ParDo2(s, &keyFn[T, K, A]{Name: t.name}, events)
	// With the trigger Never a window fires once, at the end of its allowed lateness.
	keyed = beam.WindowInto(s, windows, keyed, beam.AllowedLateness(t.window.Wait+t.window.Revise), beam.Trigger(trigger.Never()))
	if t.window.Combine != nil {
		keyed = beam.CombinePerKey(s, &combineFn[T, K, A]{Name: t.name}, keyed)
	} else {
		keyed = beam.ParDo(s, &foldFn[T, K, A]{Name: t.name}, beam.GroupByKey(s, keyed))
	}
	return beam.ParDo(s, &paneFn[T, K, A]{Name: t.name}, keyed), timeless
}
