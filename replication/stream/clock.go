package stream

import (
	"context"
	"slices"
	"time"
)

// byClock in sourceTime.Previous says that the last event had its processing time. After a restart, the windows then
// close without a further event. Only MaxAhead needs the true value, and it does not apply to processing time.
const byClock = never

// timeKind is the knowledge about an operator's function Time since the start of its Task.
type timeKind byte

const (
	unknownTime    timeKind = iota
	processingTime          // each result was Stamp.Processed
	otherTime
)

// learnTime follows an event, for which Time has returned at.
func (o *Operator[T, O]) learnTime(event *T, a *arrival, at time.Time) {
	equal := a.processed != 0 && instantOf(at) == a.processed
	if equal && (o.timeKind == processingTime || o.readsProcessed(event, at)) {
		o.timeKind = processingTime
		o.watermark.source(a).Previous = byClock
		return
	}
	o.timeKind = otherTime
	for i := range o.watermark.Sources { // a silent source must not bring the clock back at the next start
		if s := &o.watermark.Sources[i]; s.Previous == byClock {
			s.Previous = s.Newest
		}
	}
}

// readsProcessed rules out an event whose own time equals its processing time by chance, as with a coarse or simulated clock.
func (o *Operator[T, O]) readsProcessed(event *T, at time.Time) bool {
	e, ok := any(event).(stamped)
	if !ok {
		return at.Location() == time.UTC // the zone is the only further trace of the stamp
	}
	stamp := e.stamp()
	processed := stamp.Processed
	defer func() { stamp.Processed = processed }()
	stamp.Processed = processed.Add(maxDuration)
	return o.time(*event).Equal(stamp.Processed)
}

// tick moves an operator by processing time to the clock of its Task. No source can deliver an event before that time.
func (o *Operator[T, O]) tick(clock instant) {
	w := &o.watermark
	if !slices.ContainsFunc(w.Sources, func(s sourceTime) bool { return s.Previous == byClock }) {
		return
	}
	w.Mark = max(w.Mark, clock-w.wait)
	w.blind = false
	if !o.behind {
		o.resume()
	}
}

// tick does the work that depends on the clock alone, so it goes on while the reads of all sources block.
func (r *runner[T]) tick(ctx context.Context) {
	r.task.state.Lock()
	defer r.unlock()
	r.readClock()
	for i := range r.operators {
		r.operators[i].tick(r.progress.Clock)
		if !r.catchUp(ctx) {
			return
		}
		r.watch(&r.operators[i])
	}
}

func (r *runner[T]) readClock() { r.progress.Clock = r.base + int64(time.Since(r.started)) }

// stallWarning is the time beyond Idle or Skip for which sources may hold a watermark before the log names them.
const stallWarning = time.Minute

// stall says since which processing time sources have held a watermark at one place.
type stall struct{ mark, since instant }

// watch warns of the sources that stop the outputs of an operator.
func (r *runner[T]) watch(o *runningOperator) {
	w, now := o.watermark, r.progress.Clock
	holders := w.holders()
	if len(holders) == 0 || o.stall.since == 0 || o.stall.mark != w.Mark {
		o.stall = stall{w.Mark, now}
	}
	if now-o.stall.since < w.idle+int64(stallWarning) || (!w.blind && !w.lags()) {
		return
	}
	var names []string
	for _, source := range holders {
		names = append(names, r.Sources[source].Name)
	}
	r.warn(o.name, "stream: sources hold the watermark, so outputs wait; see Window.Skip and Idle; "+
		"behind a FlatMap see Window.FollowDropped, unless the emitted events can lag behind the dropped events", "sources", names)
}
