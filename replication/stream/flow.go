package stream

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/coterie-go/coterie/internal/notice"
)

// Flow is a sequence of values in a Task. It may have several consumers, which [Config.Build] connects.
//
// One goroutine calls the functions of all flows and operators. They run again for events that a crash has undone, so they
// should change only a [Part]. They must not call the Task.
type Flow[T any] struct {
	graph   *graph
	arrival *arrival // describes the current value
	derived bool     // the values come from an operator
	takers  []func(*T)
	pausers []func() // these get an arrival without a value
}

// graph is the part of a Task that its flows share.
type graph struct {
	parts     parts
	operators []runningOperator
	shed      bool
	log       *slog.Logger
	warned    notice.Limiter
	err       error // a function has failed, so the state holds a part of an event
	changed   bool  // the batch has an event, or an output of an operator
	behind    bool  // an operator may have further outputs
	dropped   any   // points to the value that a FlatMap is dropping; else nil
}

type runningOperator struct {
	name       string
	behind     *bool
	resume     func()
	metrics    func() OperatorMetrics
	tick       func(clock instant)
	watermark  *watermark
	largeBytes *int
	stall      stall
}

func (f *Flow[T]) push(value *T) {
	for _, take := range f.takers {
		take(value)
	}
}

func (f *Flow[T]) pause() {
	for _, pause := range f.pausers {
		pause()
	}
}

// Each calls a function for each value, such as [Sink.Emit] or a function that changes a [State].
func (f *Flow[T]) Each(do func(T)) { f.takers = append(f.takers, func(value *T) { do(*value) }) }

// Map returns the flow of the results of a function.
func Map[T, U any](in *Flow[T], f func(T) U) *Flow[U] {
	out, current := follower[U](in), new(U)
	in.takers = append(in.takers, func(value *T) { *current = f(*value); out.push(current) })
	return out
}

// follower returns a flow with the same sources and pauses.
func follower[U, T any](in *Flow[T]) *Flow[U] {
	out := &Flow[U]{graph: in.graph, arrival: in.arrival, derived: in.derived}
	in.pausers = append(in.pausers, out.pause)
	return out
}

// FlatMap returns the flow of the values that f emits, so it can filter and split. An error stops the Task, which reads
// the event again at its next start.
//
// By default a dropped event does not advance the watermark. Windows wait for the next emitted event, and the log names the
// source. There are two ways to close them earlier, and both need a [Stamp.Logged]:
//   - With [Window.Idle], a dropped event counts as silence. Set Idle above the longest delay of the emitted events.
//   - With [Window.FollowDropped], a dropped event advances its source once the log is a minute further.
//
// Without Logged, filter in [Window.Add] or in the steps of the [Pattern].
//
// FollowDropped moves the source as far as the log, but not beyond the dropped event's own time. So the operator calls its Time
// for one dropped event a minute, and ignores a panic there. That needs an operator on T, or on the value of such an [Event].
// Any other operator also needs [Window.Skip], and then goes by the log alone.
func FlatMap[T, U any](in *Flow[T], f func(value T, emit func(U)) error) *Flow[U] {
	out := follower[U](in)
	var current U
	var emitted bool
	emit := func(value U) {
		current, emitted = value, true
		out.push(&current)
	}
	in.takers = append(in.takers, func(value *T) {
		emitted = false
		if err := f(*value, emit); err != nil {
			in.graph.err = cmp.Or(in.graph.err, err)
		} else if !emitted {
			in.graph.dropped = value
			out.pause()
			in.graph.dropped = nil
		}
	})
	return out
}

// attach runs an operator on a flow. Its outputs form one source, with the operator's watermark as the time of the log.
func attach[T, O any](in *Flow[T], name string, open func() (*Operator[T, O], error)) *Flow[O] {
	g := in.graph
	out := &Flow[O]{graph: g, arrival: &arrival{sources: 1}, derived: true}
	o, err := open()
	if err != nil {
		g.err = errors.Join(g.err, fmt.Errorf("%q: %w", name, err))
		return out
	}
	if in.derived {
		o.watermark.derived = true
		o.watermark.skips = false
		o.watermark.idle = cmp.Or(o.watermark.idle, 1)
	}
	o.resume = func() { // after each chunk of outputs the Task may end the batch
		for sent := 0; o.more(); {
			if sent >= o.chunk {
				o.behind, g.behind = true, true
				return
			}
			out.arrival.logged, g.changed = o.reached, true
			for sent += len(o.ready); o.given < len(o.ready); o.given++ {
				out.push(&o.ready[o.given])
			}
		}
		if o.behind = false; len(out.pausers) > 0 {
			out.arrival.logged, out.arrival.end = o.reached, o.reached == endOfTime
			out.pause()
		}
	}
	in.pausers = append(in.pausers, func() {
		o.watermark.pass(in.arrival, func() instant { return o.timeOfDropped(g.dropped) })
		if !o.behind {
			o.resume()
		}
	})
	in.takers = append(in.takers, func(event *T) {
		if err := o.take(event, in.arrival); err != nil {
			g.lost(name, err, o.starved)
		}
		if !o.behind {
			o.resume()
		}
	})
	g.parts = append(g.parts, namedPart{name: name, Part: &savedOperator[T, O]{operator: o}})
	g.operators = append(g.operators, runningOperator{
		name: name, behind: &o.behind, resume: o.resume, metrics: o.Metrics, tick: o.tick, watermark: &o.watermark, largeBytes: &o.largeBytes,
	})
	return out
}

// timeOfDropped returns the time of a value that a filter has dropped, or 0 if this operator cannot read it.
func (o *Operator[T, O]) timeOfDropped(dropped any) instant {
	event, ok := dropped.(*T)
	if whole, wrapped := dropped.(*Event[T]); wrapped {
		event, ok = &whole.Value, true
	}
	if !ok {
		return 0
	}
	defer func() { _ = recover() }()                    // the filter may be there to keep such values from Time
	if t := instantOf(o.time(*event)); t != unixEpoch { // a missing number gives that time
		return t
	}
	return 0
}

// turn resumes the last operator that is behind, so that no operator runs ahead of its consumers.
func (g *graph) turn() {
	for _, o := range slices.Backward(g.operators) {
		if *o.behind {
			o.resume()
			return
		}
	}
	g.behind = false
}

// lost handles an error of Operator.take.
func (g *graph) lost(operator string, err error, starved bool) {
	limit, isLimit := errors.AsType[*LimitError](err)
	busyKey := isLimit && limit.Field == "MaxPartial" && !starved
	switch {
	case errors.Is(err, ErrLate):
		g.warn(operator, "stream: a wrong time makes events late", "err", err)
	case g.shed, busyKey: // a stop for one busy key would end the work for all keys, and would recur at each start
		g.warn(operator, "stream: an operator rejects events", "err", err)
	default:
		g.err = cmp.Or(g.err, fmt.Errorf("%q: %w", operator, err))
	}
}

// warn logs a lasting fault of an operator, rarely.
func (g *graph) warn(operator, message, key string, value any) {
	if g.warned.Due(message + operator) {
		g.log.Warn(message, "operator", operator, key, value)
	}
}
