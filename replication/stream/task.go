package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	storage "github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/waiting"
)

const (
	maxCommits = 8               // batches that may wait for the journal; they then share one sync
	closeGrace = 5 * time.Second // the time that Close gives to the sinks
)

// Task runs operators so that each event changes their state once, also across crashes.
// Its methods are safe for concurrent use.
type Task struct {
	graph      *graph
	commits    chan commit
	savepoints chan commit
	demanded   chan struct{} // wakes the runner after a change of awaited
	stop       context.CancelFunc
	done       chan struct{}

	state sync.RWMutex // guards the parts
	torn  error        // the reason why the parts are not whole

	mu        sync.Mutex
	positions []uint64 // the durable position of each source
	holds     []int
	awaited   []uint64      // for each source, the lowest position for which Await waits, or 0
	moved     chan struct{} // closed when the positions change
	metrics   Metrics
	err       error
}

// commit is work for the goroutine that writes: a batch, a savepoint, or else a checkpoint.
type commit struct {
	data      []byte
	report    *report // set for a batch
	savepoint string
	saved     chan error // gets the result of the savepoint
}

// report describes the Task after a batch.
type report struct {
	positions []uint64
	operators map[string]OperatorMetrics
	holds     []int // SourceMetrics.Holds of each source
}

// Metrics describes the durable work of a Task. Its own counters begin at Start.
type Metrics struct {
	Batches       uint64                     `help:"Batches that were recorded."`
	JournalBytes  uint64                     `help:"Bytes of the recorded batches."`
	Outputs       uint64                     `help:"Outputs that the sinks have taken."`
	Snapshots     uint64                     `help:"Snapshots that have replaced the journal."`
	SnapshotBytes int                        `help:"Size of the newest snapshot."`
	Sources       []SourceMetrics            `metric:"label=source"`
	Operators     map[string]OperatorMetrics `metric:"label=operator"`
}

// SourceMetrics describes one source of a Task.
type SourceMetrics struct {
	Position uint64 `metric:"gauge" help:"The position up to which all effects are durable."`
	Holds    int    `help:"Operators whose watermark waits for this source, although newer events have come."`
}

// Start restores the saved state, and runs the task in the background. The error names each wrong field of the Config and
// of the operators. For saved data it is [ErrCorrupt], [ErrOtherTask], [ErrMismatch] or a [*coterie.FormatError].
func Start[T any](cfg Config[T]) (*Task, error) {
	cfg, err := cfg.resolve()
	if err != nil {
		return nil, err
	}
	if err := storage.CheckWrapper(cfg.Journal); err != nil {
		return nil, fmt.Errorf("stream: Config.Journal: %w", err)
	}
	n := len(cfg.Sources)
	r := &runner[T]{Config: cfg, responses: make(chan response[T]), pace: pace{places: make([]place, n), moved: make(chan struct{})}}
	if r.events, err = cfg.build(&r.saved, &r.names); err != nil {
		return nil, err
	}
	r.graph = r.events.graph
	directory := snap.Directory{Files: storage.Beside(cfg.Journal, cfg.Snapshots), Package: "stream"}
	s := &store{task: cfg.Name, journal: cfg.Journal, directory: directory, parts: r.parts}
	if err := r.recover(s); err != nil {
		return nil, fmt.Errorf("stream: task %s: %w", cfg.Name, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	first := r.report()
	t := &Task{
		graph: r.graph, commits: make(chan commit, maxCommits), savepoints: make(chan commit), stop: stop, done: make(chan struct{}),
		positions: first.positions, holds: first.holds, moved: make(chan struct{}), awaited: make([]uint64, n), demanded: make(chan struct{}, 1),
		metrics: Metrics{Operators: first.operators, SnapshotBytes: r.stateBytes},
	}
	r.task = t
	cfg.Log.Info("stream: the task starts", "positions", t.positions, "snapshot_bytes", r.stateBytes, "journal_bytes", r.journalBytes)

	var all sync.WaitGroup
	var runErr, writeErr error
	sending, stopSending := context.WithCancel(context.Background())
	for source, after := range r.progress.Positions {
		all.Go(func() { r.read(ctx, source, after) })
	}
	all.Go(func() {
		if runErr = r.run(ctx); runErr != nil {
			stop()
		}
		close(t.commits)
	})
	all.Go(func() {
		writeErr = t.write(sending, s)
		stop()
		stopSending()
		for range t.commits { // the runner must not block after an error
		}
	})
	all.Go(func() {
		<-ctx.Done()
		_ = backoff.Sleep(sending, closeGrace) // it ends early when the writer has ended
		stopSending()
	})
	go func() {
		all.Wait()
		if err := errors.Join(runErr, writeErr); err != nil {
			cfg.Log.Error("stream: the task has stopped", "err", err)
			t.update(func() { t.err = fmt.Errorf("stream: task %s: %w", cfg.Name, err) })
		}
		close(t.done)
	}()
	return t, nil
}

func (t *Task) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
}

// write makes batches durable and sends their outputs, while the runner works on the next batches.
func (t *Task) write(ctx context.Context, s *store) error {
	if err := t.send(ctx, s, true); err != nil {
		return err
	}
	var batches [][]byte
	var last *report
	for c := range t.commits {
		if c.report != nil {
			if batches, last = append(batches, c.data), c.report; len(t.commits) > 0 && len(batches) <= maxCommits {
				continue
			}
		}
		if len(batches) > 0 {
			if err := s.append(batches); err != nil {
				return err
			}
			t.publish(batches, last)
			if err := t.send(ctx, s, false); err != nil {
				return err
			}
			batches = nil
		}
		if c.saved != nil {
			c.saved <- s.savepoint(c.savepoint, c.data)
		} else if c.report == nil {
			if err := s.checkpoint(c.data); err != nil {
				return err
			}
			t.update(func() { t.metrics.Snapshots++; t.metrics.SnapshotBytes = len(c.data) })
		}
	}
	return s.append(nil)
}

func (t *Task) send(ctx context.Context, s *store, again bool) error {
	sent, err := s.send(ctx, again)
	t.update(func() { t.metrics.Outputs += uint64(sent) })
	return err
}

func (t *Task) publish(batches [][]byte, now *report) {
	for name, m := range now.operators {
		if m.Late > t.metrics.Operators[name].Late {
			t.graph.warn(name, "stream: events are late, too far ahead, or without a time", "events", m.Late)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, record := range batches {
		t.metrics.Batches++
		t.metrics.JournalBytes += uint64(len(record))
	}
	close(t.moved)
	clear(t.awaited)
	t.holds = now.holds
	t.positions, t.metrics.Operators, t.moved = now.positions, now.operators, make(chan struct{})
}

// Await returns when the effects of a source's events up to a position are durable. [Task.View] then shows them.
// The source is an index into [Config.Sources]. If the Task stops before, the error is [Task.Err], or else [coterie.ErrClosed].
func (t *Task) Await(ctx context.Context, source int, position uint64) error {
	for {
		t.mu.Lock()
		positions, moved := t.positions, t.moved
		t.mu.Unlock()
		if source < 0 || source >= len(positions) {
			return fmt.Errorf("stream: Await for source %d, but the task has %d sources", source, len(positions))
		}
		if positions[source] >= position {
			return nil
		}
		t.demand(source, position)
		if _, err := waiting.Await(ctx, t.done, moved); err != nil {
			return cmp.Or(t.Err(), err)
		}
	}
}

// View calls a function between two batches, so that it can read each State and Value. The newest batches may not be
// durable yet. The function must not call the Task. View also works after the Task has stopped, unless a flow has failed.
func (t *Task) View(read func()) error {
	t.state.RLock()
	defer t.state.RUnlock()
	if t.torn == nil {
		read()
	}
	return t.torn
}

// Savepoint writes the state and the positions into the snapshot TASK.savepoint.NAME, for [Config.From].
// The Task must be running, and never removes the file.
// The name has the form of [Config.Name]. If it exists, the error is [io/fs.ErrExist].
func (t *Task) Savepoint(ctx context.Context, name string) error {
	if !plainName.MatchString(name) {
		return fmt.Errorf("stream: the name %q of a savepoint %s", name, nameRule)
	}
	saved := make(chan error, 1)
	select {
	case t.savepoints <- commit{savepoint: name, saved: saved}:
	case <-ctx.Done():
	case <-t.done:
	}
	result, err := waiting.Await(ctx, t.done, saved)
	if errors.Is(err, coterie.ErrClosed) {
		return cmp.Or(t.Err(), err)
	}
	return cmp.Or(err, result)
}

// Metrics returns the counters.
func (t *Task) Metrics() Metrics {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.metrics
	m.Operators = maps.Clone(m.Operators)
	for i, position := range t.positions {
		m.Sources = append(m.Sources, SourceMetrics{position, t.holds[i]})
	}
	return m
}

// Done is closed when the Task has stopped: by Close, by an error, or after the end of all sources.
func (t *Task) Done() <-chan struct{} { return t.done }

// Err returns the error that has stopped the Task, or nil. After an error, call [Start] again.
func (t *Task) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}

// Close stops the Task, and returns [Task.Err]. Open windows stay in the saved state. The sinks get 5 s for the last
// outputs, and then their context is cancelled. Closing twice is harmless.
func (t *Task) Close() error {
	t.stop()
	<-t.done
	return t.Err()
}
