package stream

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/compaction"
)

const (
	maxOutputBytes = 4 << 20          // a batch ends early when a sink has so many bytes
	quietRecord    = 10 * time.Second // silence without any effect is recorded this often
)

// progress is the saved state of the Task itself.
type progress struct {
	Positions []uint64 // for each source, the last event that the flows have got
	Done      []uint64 // the Positions of the last batch in which no operator was behind
	Ended     []bool
	Clock     instant // the newest processing time
}

// runner passes events through the flows, and encodes batches. It is the only goroutine that changes the parts.
type runner[T any] struct {
	Config[T]
	*graph
	recovery
	task      *Task
	events    *Flow[Event[T]]
	current   Event[T]
	sinks     []sender
	responses chan response[T]
	pace      pace

	progress   progress
	saved      Value[progress]
	names      Value[[]string] // the names of the sources; apart from the progress, which each record holds
	batch      uint64
	open       int       // the sources that have not ended
	lastBytes  int       // the size of the last record
	recorded   time.Time // the time of the last record
	unrecorded int       // the events since the last record
	lastEvent  instant   // the processing time of the last event
	started    time.Time
	base       instant // the processing time at the start
}

// recover loads the saved state. The processing time goes on from there, even if the wall clock has gone back.
func (r *runner[T]) recover(s *store) (err error) {
	if r.recovery, err = s.recover(r.From, r.Drop); err != nil {
		return err
	}
	p, n := r.saved.Get(), len(r.Sources)
	var names []string
	for _, source := range r.Sources {
		names = append(names, source.Name)
	}
	for i, name := range r.names.Get() {
		if i >= n || names[i] != name {
			return fmt.Errorf("%w: Config.Sources[%d] must be %q", ErrMismatch, i, name)
		}
	}
	for _, o := range r.operators {
		if len(o.watermark.Sources) > n {
			return fmt.Errorf("%w: %q has more sources than its task", ErrCorrupt, o.name)
		}
	}
	r.names.Set(names)
	for _, name := range r.droppedSinks {
		r.Log.Warn("stream: a sink is dropped; a sink with a new name counts from 1, so reset a receiver that drops repeats", "sink", name)
	}
	r.progress = progress{make([]uint64, n), make([]uint64, n), make([]bool, n), p.Clock}
	copy(r.progress.Positions, p.Positions)
	copy(r.progress.Done, p.Done)
	copy(r.progress.Ended, p.Ended)
	r.batch, r.started, r.changed = s.batch, time.Now(), !slices.Equal(p.Done, p.Positions)
	r.base, r.recorded = max(p.Clock, instantOf(r.started)), r.started
	for _, p := range r.parts {
		if sink, ok := p.Part.(sender); ok {
			r.sinks = append(r.sinks, sink)
		}
	}
	return nil
}

// run returns when ctx or all sources have ended, or after an error.
func (r *runner[T]) run(ctx context.Context) (err error) {
	if !r.same {
		r.checkpoint()
	}
	r.task.state.Lock()
	r.behind = true
	r.catchUp(ctx)
	if r.unlock(); r.changed {
		r.record()
	}
	ticker := time.NewTicker(r.Poll)
	defer ticker.Stop()
	for r.open = len(r.Sources); r.open > 0 && err == nil && r.err == nil && ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case request := <-r.task.savepoints:
			r.record()
			r.snapshot(request)
		case a := <-r.responses:
			err = r.takeWaiting(ctx, a)
			r.changed = r.changed || time.Since(r.recorded) >= quietRecord
		case <-ticker.C:
			r.tick(ctx)
		case <-r.task.demanded:
		}
		if r.changed && r.batchEnds() {
			r.record()
		}
	}
	if r.record(); r.err != nil {
		return r.err
	}
	return err
}

func (r *runner[T]) unlock() {
	r.task.torn = r.err
	r.task.state.Unlock()
}

// takeWaiting adds the waiting responses to a batch, so that many sources do not need many syncs.
func (r *runner[T]) takeWaiting(ctx context.Context, a response[T]) error {
	for responses := 1; ; responses++ {
		if err := r.take(ctx, a); err != nil || r.err != nil || r.behind || r.unrecorded >= r.Batch || responses == len(r.Sources) {
			return err
		}
		select {
		case a = <-r.responses:
		default:
			return nil
		}
	}
}

// take passes a response to the flows. It returns a fault of the source, which leaves the state whole.
func (r *runner[T]) take(ctx context.Context, a response[T]) error {
	r.task.state.Lock()
	defer r.unlock()
	name := r.Sources[a.source].Name
	r.readClock()
	at, position, processed := r.events.arrival, &r.progress.Positions[a.source], timeOf(r.progress.Clock)
	*at = arrival{source: a.source, sources: len(r.Sources), processed: r.progress.Clock}
	if len(a.events) > 0 {
		r.unrecorded += len(a.events)
		r.lastEvent = r.progress.Clock
	}
	for i := range a.events {
		e := &r.current
		switch *e = a.events[i]; {
		case r.progress.Ended[a.source]:
			return fmt.Errorf("source %q: %w", name, errEnded)
		case e.Position <= *position:
			return fmt.Errorf("source %q has returned position %d after %d; positions must rise", name, e.Position, *position)
		}
		e.Source, e.Sources, e.Processed = a.source, at.sources, processed
		*position, at.logged, r.changed = e.Position, instantOf(e.Logged), true
		at.position = e.Position
		if r.events.push(e); r.err != nil {
			r.err = fmt.Errorf("source %q, position %d: %w", name, *position, r.err)
		}
		if !r.catchUp(ctx) {
			return nil
		}
	}
	switch {
	case a.ends():
		at.end, r.progress.Ended[a.source], r.changed, r.open = true, true, true, r.open-1
	case a.err != nil && ctx.Err() == nil:
		return fmt.Errorf("source %q, after position %d: %w", name, *position, a.err)
	case a.err == nil && a.silent > 0:
		at.silent, at.polled, at.processed = a.silent, true, instantOf(a.asked)
	default:
		return nil
	}
	r.events.pause()
	r.catchUp(ctx)
	return nil
}

// catchUp lets the operators give all outputs that are due, in records of a bounded size. It reports whether they have.
func (r *runner[T]) catchUp(ctx context.Context) bool {
	for r.err == nil {
		if slices.ContainsFunc(r.sinks, func(s sender) bool { return s.pendingBytes() >= maxOutputBytes }) {
			r.unlock()
			r.record()
			r.task.state.Lock()
		}
		if !r.behind || ctx.Err() != nil {
			break
		}
		r.turn()
	}
	return r.err == nil && !r.behind
}

// record ends the batch.
func (r *runner[T]) record() {
	if r.err != nil {
		return
	}
	if !r.behind {
		copy(r.progress.Done, r.progress.Positions)
	}
	r.saved.Set(r.progress)
	r.batch++
	r.unrecorded = 0
	var record []byte
	if record, r.err = r.parts.encode(frame{kind: kindBatch, task: r.Name, batch: r.batch}, r.lastBytes*9/8); r.err != nil {
		return
	}
	r.changed, r.recorded, r.lastBytes = false, time.Now(), len(record)
	r.task.commits <- commit{data: record, report: r.report()}
	r.journalBytes += len(record)
	spacing := compaction.Spacing{Bytes: int64(r.SnapshotBytes)}
	if int64(r.journalBytes) >= spacing.After(int64(r.stateBytes)) {
		r.checkpoint()
	}
}

func (r *runner[T]) report() *report {
	now := &report{slices.Clone(r.progress.Done), make(map[string]OperatorMetrics, len(r.operators)), make([]int, len(r.Sources))}
	for _, o := range r.operators {
		now.operators[o.name] = o.metrics()
		for _, source := range o.watermark.holders() {
			now.holds[source]++
		}
	}
	return now
}

func (r *runner[T]) checkpoint() {
	r.snapshot(commit{})
	r.journalBytes = 0
}

func (r *runner[T]) snapshot(c commit) {
	if r.err != nil {
		return
	}
	if c.data, r.err = r.parts.encode(frame{kind: kindState, task: r.Name, batch: r.batch}, r.stateBytes*9/8); r.err == nil {
		r.stateBytes = len(c.data)
		r.task.commits <- c
	}
}
