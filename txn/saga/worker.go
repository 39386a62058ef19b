package saga

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/wire"
)

var (
	errCancelled = errors.New("cancelled")
	errTimeout   = errors.New("the saga took too long")
	errSibling   = errors.New("a step beside it failed")
)

// worker runs or compensates one saga, on its own goroutine. The same goroutine starts the steps and decides to
// compensate, and it decides only when all started steps have returned. Therefore no step begins or ends after the
// decision.
type worker struct {
	e        *Engine
	live     *live
	id       string
	kind     *kind
	input    []byte
	deadline time.Time // for doing; zero is never
	resumed  bool      // a step may have been tried before the start
}

// run continues the saga until the saga is over or stuck, or the engine stops. It reports whether it is stuck.
func (w *worker) run(compensating bool) (stuck bool) {
	if !compensating {
		failed, undo := w.forward()
		switch {
		case w.e.ctx.Err() != nil && !w.cancelled(): // a cancelled saga records its steps to undo, also during a stop
			return false
		case failed == nil:
			w.e.done.Add(1)
			return false
		}
		rec := &record{kind: recordCompensating, id: w.id, step: failed.step, reason: clip(failed.err.Error()), steps: undo}
		if w.e.commit(rec) != nil {
			return false
		}
	}
	return w.backward()
}

func (w *worker) cancelled() bool {
	w.e.mu.Lock()
	defer w.e.mu.Unlock()
	return w.live.in.cancelled()
}

// clip bounds a text that goes into the journal.
func clip(s string) string { return wire.Clip(s, 1024) }

// failure is why a saga compensates.
type failure struct {
	step string // empty: none in particular
	err  error
}

// forward does the steps that are left, stage by stage. If one fails it returns why, and which steps are to be undone.
func (w *worker) forward() (failed *failure, undo []string) {
	ctx := w.live.ctx
	if !w.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, w.deadline, errTimeout)
		defer cancel()
	}
	for _, stage := range w.kind.stages {
		left, results := w.view()
		todo := slices.DeleteFunc(slices.Clone(stage), func(s Step) bool { return !slices.Contains(left, s.Name) })
		if len(todo) == 0 {
			continue
		}
		attempted := make([]bool, len(todo))
		if ctx.Err() != nil {
			failed = &failure{err: context.Cause(ctx)}
			for i := range attempted {
				attempted[i] = w.resumed
			}
		} else {
			failed = w.together(ctx, todo, results, attempted)
		}
		w.resumed = false
		if failed != nil {
			return failed, w.toUndo(todo, attempted)
		}
	}
	return nil, nil
}

// view returns the saga's recorded state.
func (w *worker) view() (left []string, results map[string][]byte) {
	w.e.mu.Lock()
	defer w.e.mu.Unlock()
	in := w.live.in
	results = make(map[string][]byte, len(in.done))
	for _, d := range in.done {
		results[d.step] = d.value
	}
	return slices.Clone(in.left), results
}

// together runs the steps of a stage in parallel. It returns the first failure when all steps have returned. attempted
// lists the steps that may have happened.
func (w *worker) together(ctx context.Context, todo []Step, results map[string][]byte, attempted []bool) *failure {
	if len(todo) == 1 {
		var err error
		attempted[0], err = w.do(ctx, &todo[0], results)
		if err != nil {
			return &failure{todo[0].Name, err}
		}
		return w.expired(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var (
		wg    sync.WaitGroup
		mu    sync.Mutex // guards first
		first *failure
	)
	for i := range todo {
		wg.Go(func() {
			var err error
			attempted[i], err = w.do(ctx, &todo[i], results)
			if err == nil {
				return
			}
			mu.Lock()
			if first == nil {
				first = &failure{todo[i].Name, err}
			}
			mu.Unlock()
			cancel(errSibling)
		})
	}
	wg.Wait()
	if first == nil {
		return w.expired(ctx)
	}
	return first
}

// expired returns the failure of a saga whose deadline has passed although its steps succeeded. A finished saga stays
// finished.
func (w *worker) expired(ctx context.Context) *failure {
	if ctx.Err() == nil {
		return nil
	}
	if left, _ := w.view(); len(left) == 0 {
		return nil
	}
	return &failure{err: context.Cause(ctx)}
}

// do does one step, with retries, and notes that it is done. attempted is false only if it certainly did nothing.
func (w *worker) do(ctx context.Context, s *Step, results map[string][]byte) (attempted bool, err error) {
	for attempt := 1; ; attempt++ {
		call := Call{Saga: w.id, Step: s.Name, Attempt: attempt, Input: w.input, Results: results}
		value, err := w.doOnce(ctx, s, call)
		if err == nil {
			// The step has happened, even if ctx is done meanwhile.
			return true, w.e.commit(&record{kind: recordDone, id: w.id, step: s.Name, blob: value})
		}
		if rejected, ok := errors.AsType[*rejection](err); ok {
			return attempt > 1 || w.resumed, rejected.err
		}
		if cause := context.Cause(ctx); cause != nil {
			return true, fmt.Errorf("%w: %w", cause, err)
		}
		if attempt >= s.Attempts {
			return true, err
		}
		w.e.retries.Add(1)
		if !w.pause(ctx, s.Backoff, attempt) {
			return true, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

func (w *worker) doOnce(ctx context.Context, s *Step, call Call) (value []byte, err error) {
	limited, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	err = w.attempt(ctx, s, call, func() (err error) {
		value, err = s.Do(limited, call)
		if err == nil && len(value) > maxBlob {
			return fmt.Errorf("result of %d bytes: %w", len(value), ErrTooLarge)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return slices.Clone(value), nil
}

// attempt runs Do or Undo, and makes an error of a panic or of runtime.Goexit. An engine that went down by a panic would meet the
// same step at its next start, and no saga would come to its end. A failure is logged, because a later attempt may hide it.
func (w *worker) attempt(ctx context.Context, s *Step, call Call, f func() error) error {
	callback := "Do"
	if call.Undo {
		callback = "Undo"
	}
	watched := w.e.overdue.Begin(callback, runningStep{w.kind.name, w.id, s.Name}, s.Timeout)
	err := catch.Apart(f)
	watched.End()
	_, rejected := errors.AsType[*rejection](err)
	_, panicked := catch.Panicked(err)
	switch {
	case err == nil, rejected && !call.Undo:
	case panicked:
		w.log(slog.LevelError, "saga: step panicked", call, err)
	case !errors.Is(ctx.Err(), context.Canceled): // a cancelled step is not to blame
		w.log(slog.LevelWarn, "saga: step failed", call, err)
	}
	return err
}

// runningStep names a call of Do or Undo for the log.
type runningStep struct{ definition, id, step string }

func (s runningStep) facts() []any {
	return []any{"definition", s.definition, "id", s.id, "step", s.step}
}

// log writes a line about a call. Repeats of the text for one function get the level Debug.
func (w *worker) log(level slog.Level, text string, call Call, err error) {
	if !w.e.warnings.Due(fmt.Sprintf("%s %q %q %t", text, w.kind.name, call.Step, call.Undo)) {
		level = slog.LevelDebug
	}
	w.e.cfg.Log.Log(w.e.ctx, level, text,
		"definition", w.kind.name, "id", call.Saga, "step", call.Step, "undo", call.Undo, "attempt", call.Attempt, "err", err)
}

// pause waits before the next try; false if ctx is done first.
func (w *worker) pause(ctx context.Context, base time.Duration, attempt int) bool {
	// Step.Backoff is documented without jitter.
	return backoff.Sleep(ctx, backoff.Policy{First: base, Longest: w.e.cfg.MaxBackoff}.Exact(attempt-1)) == nil
}

// toUndo lists the steps that may have happened and can be undone, in the order of the definition.
func (w *worker) toUndo(todo []Step, attempted []bool) (names []string) {
	_, done := w.view()
	for _, stage := range w.kind.stages {
		for _, s := range stage {
			_, happened := done[s.Name]
			if i := slices.IndexFunc(todo, func(t Step) bool { return t.Name == s.Name }); i >= 0 {
				happened = happened || attempted[i]
			}
			if happened && s.Undo != nil {
				names = append(names, s.Name)
			}
		}
	}
	return names
}

// backward runs the remaining compensations, stage by stage in reverse. It reports whether the saga is stuck.
func (w *worker) backward() (stuck bool) {
	left, results := w.view() // each step left is in one stage, and no result comes any more
	for _, stage := range slices.Backward(w.kind.stages) {
		var wg sync.WaitGroup
		failed := make([]bool, len(stage))
		for i := range stage {
			if slices.Contains(left, stage[i].Name) {
				wg.Go(func() { failed[i] = !w.undo(&stage[i], results) })
			}
		}
		wg.Wait()
		switch {
		case w.e.ctx.Err() != nil:
			return false
		case slices.Contains(failed, true):
			return true
		}
	}
	w.e.compensated.Add(1)
	return false
}

// undo compensates one step, with retries, and notes it; false if it failed too often or the engine stops.
func (w *worker) undo(s *Step, results map[string][]byte) bool {
	for attempt := 1; ; attempt++ {
		call := Call{Saga: w.id, Step: s.Name, Undo: true, Attempt: attempt, Input: w.input, Results: results}
		err := w.undoOnce(s, call)
		if err == nil {
			return w.e.commit(&record{kind: recordUndone, id: w.id, step: s.Name}) == nil
		}
		w.e.mu.Lock()
		w.live.trouble = fmt.Sprintf("undo of step %q: %v", s.Name, err)
		w.e.mu.Unlock()
		if attempt >= w.e.cfg.UndoAttempts {
			if w.e.ctx.Err() == nil {
				w.log(slog.LevelError, "saga: stuck; mend the cause, and call Retry", call, err)
			}
			return false
		}
		w.e.retries.Add(1)
		if !w.pause(w.e.ctx, s.Backoff, attempt) {
			return false
		}
	}
}

// undoOnce calls Undo under the engine's ctx: a cancelled saga still compensates.
func (w *worker) undoOnce(s *Step, call Call) error {
	ctx, cancel := context.WithTimeout(w.e.ctx, s.Timeout)
	defer cancel()
	if err := ctx.Err(); err != nil {
		return err
	}
	return w.attempt(w.e.ctx, s, call, func() error { return s.Undo(ctx, call) })
}
