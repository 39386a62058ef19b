package saga

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/internal/notice"
)

// A checkpoint is due by the number of records or by their bytes, whichever comes first.
const (
	checkpointAfter = 4096    // records, in addition to eight for each saga
	checkpointBytes = 4 << 20 // or the size of the last checkpoint, if that is larger
)

// kind is a definition, checked.
type kind struct {
	name    string
	stages  [][]Step
	timeout time.Duration
}

// names lists the steps in order.
func (k *kind) names() (list []string) {
	for _, stage := range k.stages {
		for _, s := range stage {
			list = append(list, s.Name)
		}
	}
	return list
}

// step returns the step of a name and the number of its stage, nil if there is none.
func (k *kind) step(name string) (s *Step, stage int) {
	for n, stage := range k.stages {
		for i := range stage {
			if stage[i].Name == name {
				return &stage[i], n
			}
		}
	}
	return nil, 0
}

// live is an unfinished saga with a worker.
type live struct {
	in      *instance               // guarded by Engine.mu
	ctx     context.Context         // the context for the calls of Do
	cancel  context.CancelCauseFunc // ends ctx
	ended   chan struct{}           // closed when it is Done, Compensated or Stuck, or the engine stops
	stuck   bool                    // stuck and trouble are guarded by Engine.mu
	trouble string
}

// Engine runs sagas. It owns one goroutine for each unfinished saga, up to two for each running step, and one while it
// writes the journal. All have ended when Close returns. Its methods are safe for concurrent use.
type Engine struct {
	cfg   Config
	kinds map[string]*kind
	ctx   context.Context // the context of all steps; ends at Close and when the journal fails
	stop  context.CancelFunc
	work  sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	book   book
	live   map[string]*live
	log    *groupcommit.Writer[[]byte]
	growth compaction.Growth
	closed bool

	done, compensated, retries, syncs atomic.Uint64
	warnings                          notice.Limiter
	overdue                           *notice.Overdue[runningStep]
}

// Start replays the journal, continues every unfinished saga in it, and accepts new ones.
//
// The error names the wrong field of Config or the wrong step, or says why the journal cannot be used:
//
//   - It belongs to another owner or has a newer format (*coterie.FormatError).
//   - Config.Definitions lacks the definition or a step of an unfinished saga, or has the steps in another order.
func Start(cfg Config) (*Engine, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	e := &Engine{cfg: cfg, kinds: map[string]*kind{}, live: map[string]*live{}}
	e.overdue = notice.NewOverdue(cfg.Log, notice.Grace, "saga: a step ignores Step.Timeout, and its saga waits for it", runningStep.facts)
	e.log = groupcommit.New(groupcommit.Config[[]byte]{Journal: cfg.Journal, Mutex: &e.mu, Write: e.writeLocked, Fail: e.failLocked})
	e.book = book{owner: cfg.Owner, retain: cfg.Retain, sagas: map[string]*instance{}}
	for i := range cfg.Definitions {
		d := &cfg.Definitions[i]
		stages, err := d.check()
		if err != nil {
			return nil, fmt.Errorf("saga: Config.Definitions: %w", err)
		}
		if e.kinds[d.Name] != nil {
			return nil, fmt.Errorf("saga: Config.Definitions: %q twice", d.Name)
		}
		e.kinds[d.Name] = &kind{d.Name, stages, d.Timeout}
	}
	if err := cfg.Journal.Replay(e.replay); err != nil {
		return nil, fmt.Errorf("saga: replay: %w", err)
	}
	if err := e.checkKinds(); err != nil {
		return nil, err
	}
	e.book.read = true
	if err := cfg.Journal.Append(e.checkpointLocked()); err != nil {
		return nil, fmt.Errorf("saga: journal: %w", err)
	}
	if err := cfg.Journal.Keep(1); err != nil {
		return nil, fmt.Errorf("saga: journal: %w", err)
	}
	e.ctx, e.stop = context.WithCancel(context.Background())
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(e.book.sagas)) {
		if in := e.book.sagas[id]; in.state == Running || in.state == Compensating {
			e.launchLocked(e.admitLocked(in), true)
		}
	}
	return e, nil
}

func (e *Engine) replay(p []byte) error {
	rec, err := decodeRecord(p)
	if err != nil {
		return fmt.Errorf("saga: record: %w", err)
	}
	return e.book.apply(&rec)
}

// checkKinds makes sure that every unfinished saga can continue and compensate.
func (e *Engine) checkKinds() error {
	for _, id := range slices.Sorted(maps.Keys(e.book.sagas)) {
		in := e.book.sagas[id]
		if in.state != Running && in.state != Compensating {
			continue
		}
		k := e.kinds[in.def]
		if k == nil {
			return fmt.Errorf("saga: %q is unfinished, and Config.Definitions lacks its %q", id, in.def)
		}
		names, before := in.left, 0
		if in.state == Running { // finished steps may have to be undone, in the reverse order
			names = nil
			for _, d := range in.done {
				names = append(names, d.step)
			}
			names = append(names, in.left...)
		}
		for _, name := range names {
			s, stage := k.step(name)
			switch {
			case s == nil:
				return fmt.Errorf("saga: %q is unfinished, and Config.Definitions lacks step %q of its %q; "+
					"let the saga end on a version that has the step", id, name, in.def)
			case stage < before:
				return fmt.Errorf("saga: %q is unfinished, and Config.Definitions has step %q of its %q in another order", id, name, in.def)
			case in.state == Compensating && s.Undo == nil:
				return fmt.Errorf("saga: %q compensates, and Config.Definitions lacks the Undo of step %q of its %q", id, name, in.def)
			}
			before = stage
		}
	}
	return nil
}

// admitLocked makes a saga known to Wait and Cancel; launchLocked or dismissLocked follows.
func (e *Engine) admitLocked(in *instance) *live {
	l := &live{in: in, ended: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancelCause(e.ctx)
	if in.cancelled() {
		l.cancel(errors.New(in.reason))
	}
	e.live[in.id] = l
	return l
}

// dismissLocked removes an admitted saga. A stuck saga stays for Retry.
func (e *Engine) dismissLocked(l *live, stuck bool) {
	l.cancel(nil)
	if l.stuck = stuck; !stuck && e.live[l.in.id] == l { // another saga may have begun under the ID of a finished and dropped one
		delete(e.live, l.in.id)
	}
	close(l.ended)
}

// launchLocked starts the worker of a saga. The steps of a resumed saga may have been tried before.
func (e *Engine) launchLocked(l *live, resumed bool) {
	w := &worker{e: e, live: l, id: l.in.id, kind: e.kinds[l.in.def], input: l.in.input, resumed: resumed}
	if w.kind.timeout > 0 {
		w.deadline = l.in.begun.Add(w.kind.timeout)
	}
	compensating := l.in.state == Compensating
	e.work.Go(func() {
		stuck := w.run(compensating)
		e.mu.Lock()
		defer e.mu.Unlock()
		e.dismissLocked(l, stuck)
	})
}

// commit applies a record and returns when it is durable.
func (e *Engine) commit(rec *record) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.enterLocked(rec); err != nil {
		return err
	}
	return e.log.Sync()
}

// enterLocked applies a record and queues it. The caller then calls log.Sync, before it releases mu.
func (e *Engine) enterLocked(rec *record) error {
	if err := e.log.Err(); err != nil {
		return err
	}
	if err := e.book.apply(rec); err != nil {
		return err
	}
	e.log.Queue(rec.encode())
	return nil
}

// writeLocked writes a batch, and a checkpoint behind it when one is due.
func (e *Engine) writeLocked(records [][]byte) error {
	defer e.syncs.Add(1)
	for _, record := range records {
		e.growth.Add(len(record))
	}
	if e.growth.Due(compaction.Spacing{Bytes: checkpointBytes, Entries: checkpointAfter + 8*len(e.book.sagas)}) {
		return e.log.Append(append(records, e.checkpointLocked()), 1)
	}
	return e.log.Append(records, 0)
}

// checkpointLocked returns the record that replaces all earlier records.
func (e *Engine) checkpointLocked() []byte {
	record := e.book.checkpoint().encode()
	e.growth.Compacted(len(record))
	return record
}

// failLocked stops the engine for an error of its journal, because work that cannot be recorded must not be done.
func (e *Engine) failLocked(err error) error {
	e.stop()
	return fmt.Errorf("saga: journal: %w", err)
}

// Begin records a saga under an ID of the caller's choice and starts it. When it returns nil, the saga will end, Done
// or Compensated, through any crash.
//
// A Begin whose response was lost can be repeated. For an ID that was already begun with the same definition and input,
// Begin returns nil and does nothing. This holds for finished sagas too, as long as they are remembered
// (Config.Retain).
//
// Errors: ErrUnknown for a missing definition, ErrExists, ErrTooLarge, coterie.ErrOverloaded, coterie.ErrClosed. The
// error is ctx.Err() if ctx was done before anything was recorded. An error of the journal is joined with
// coterie.ErrUnknownOutcome.
func (e *Engine) Begin(ctx context.Context, definition, id string, input []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	k := e.kinds[definition]
	switch {
	case k == nil:
		return fmt.Errorf("saga: definition %q: %w", definition, ErrUnknown)
	case id == cancellationID:
		return fmt.Errorf("saga: begin %q: %w", id, ErrExists)
	case len(input) > maxBlob:
		return fmt.Errorf("saga: input of %d bytes: %w", len(input), ErrTooLarge)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if in := e.book.sagas[id]; in != nil {
		if in.def != definition || !bytes.Equal(in.input, input) {
			return fmt.Errorf("saga: begin %q: %w", id, ErrExists)
		}
		return e.log.Sync()
	}
	if e.closed || e.log.Err() != nil {
		return fmt.Errorf("saga: begin %q: %w", id, e.endLocked())
	}
	if e.book.openBytes > maxOpenBytes {
		return fmt.Errorf("saga: %d bytes of inputs and results are unfinished: %w", e.book.openBytes, coterie.ErrOverloaded)
	}
	if e.book.open() >= e.cfg.MaxOpen {
		return fmt.Errorf("saga: %d are unfinished: %w", e.book.open(), coterie.ErrOverloaded)
	}
	rec := &record{kind: recordBegin, id: id, def: definition, begun: time.Now().UnixNano(), steps: k.names(), blob: bytes.Clone(input)}
	if err := e.enterLocked(rec); err != nil {
		return err
	}
	l := e.admitLocked(e.book.sagas[id])
	if err := e.log.Sync(); err != nil {
		e.dismissLocked(l, false)
		return fmt.Errorf("saga: begin %q: %w", id, errkind.Unknown(err))
	}
	if e.closed {
		e.dismissLocked(l, false)
		return nil // the next start goes on with it
	}
	e.launchLocked(l, false)
	return nil
}

// endLocked is why nothing can be begun.
func (e *Engine) endLocked() error {
	if err := e.log.Err(); err != nil {
		return fmt.Errorf("%w: %w", coterie.ErrClosed, err)
	}
	return coterie.ErrClosed
}

// Run begins a saga as Begin does and waits for its end as Wait does.
func (e *Engine) Run(ctx context.Context, definition, id string, input []byte) error {
	if err := e.Begin(ctx, definition, id, input); err != nil {
		return err
	}
	return e.Wait(ctx, id)
}

// Wait returns when a saga is over: nil if it is Done. Errors: a *CompensatedError (ErrCompensated), ErrStuck,
// ErrUnknown. If ctx is done or the engine stops, the error is ctx.Err() or coterie.ErrClosed, joined with
// coterie.ErrUnknownOutcome. The saga then continues, now or after the next start.
func (e *Engine) Wait(ctx context.Context, id string) error {
	e.mu.Lock()
	in, l := e.book.sagas[id], e.live[id]
	e.mu.Unlock()
	if in == nil {
		return fmt.Errorf("saga: %q: %w", id, ErrUnknown)
	}
	if l != nil { // else it is over, or the engine is
		select {
		case <-l.ended:
		case <-ctx.Done():
			return fmt.Errorf("saga: wait for %q: %w: %w", id, coterie.ErrUnknownOutcome, ctx.Err())
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.log.Err() == nil && in.state == Done:
		return nil
	case e.log.Err() == nil && in.state == Compensated:
		return &CompensatedError{in.id, in.failed, in.reason}
	case l != nil && l.stuck:
		return fmt.Errorf("saga: %q: %w: %s", id, ErrStuck, l.trouble)
	}
	return fmt.Errorf("saga: %q: %w", id, errkind.Unknown(e.endLocked()))
}

// Retry repeats the compensations of a saga that is Stuck. Errors: ErrUnknown if the saga is not Stuck,
// coterie.ErrClosed.
func (e *Engine) Retry(id string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.live[id]
	switch {
	case e.closed || e.log.Err() != nil:
		return fmt.Errorf("saga: retry %q: %w", id, e.endLocked())
	case l == nil || !l.stuck:
		return fmt.Errorf("saga: retry %q, which is not stuck: %w", id, ErrUnknown)
	}
	e.launchLocked(e.admitLocked(l.in), true)
	return nil
}

// Err returns the error of the journal that stopped the engine. It is nil if the engine did not stop by itself.
func (e *Engine) Err() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.log.Err()
}

// Close ends the contexts of the running steps and waits for them. Their sagas continue at the next Start. It returns
// Err. Closing twice is harmless.
func (e *Engine) Close() error {
	e.mu.Lock()
	e.closed = true
	e.mu.Unlock()
	e.stop()
	e.work.Wait()
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.log.Drain()
}
