package mq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
)

// ErrPermanent marks a failure that no retry can fix. If a handler's error wraps it, the message is dead at once.
var ErrPermanent = errors.New("mq: permanent failure")

// Publish publishes all of the messages, or none.
func Publish(ctx context.Context, b Broker, messages ...Message) error {
	_, err := b.Commit(ctx, Batch{Publish: messages})
	return err
}

// Work passes the messages of a queue to handle, with at most the given number of calls at a time.
//   - If handle returns nil, Work acknowledges the message.
//   - If handle returns an error, panics or ends its goroutine, the message comes again after the backoff, or is dead.
//   - While handle runs, Work extends the deadline, also after a change of AckWait. So AckWait can be short, but
//     must exceed one and a half times the duration of a Commit.
//   - A message whose next timeout is final runs alone, so that no other message kills it. Work gives it back, waits for
//     the running handlers, and then waits for that message. So each busy process that meets the message can pause. Work does
//     not wait for a handler that has run for Worker.Timeout, or else for ten times AckWait.
//   - If the delivery is lost nevertheless, or no extension is confirmed in time, the context of handle ends with the cause ErrStale.
//
// When ctx is done, Work waits for the running handlers and returns the cause of ctx. It gives unfinished messages back at once,
// and counts no failure. Work returns earlier only for a lasting error of the broker, such as ErrNotFound.
//
// Work measures the deadline by the local clock. After each extension it calls Broker.Inspect, to learn the current AckWait.
//
// [Worker] adds a time limit for handle, and a log.
func Work(ctx context.Context, b Broker, queue string, workers int, handle func(context.Context, Delivery) error) error {
	return Worker{Broker: b, Queue: queue, Workers: workers}.Work(ctx, handle)
}

var (
	errNoHandler = fmt.Errorf("%w: handle is nil", ErrInvalid)
	errGoexit    = errors.New("the handler has ended its goroutine")
)

// Handler works on a delivery, and returns the messages that result from it.
type Handler func(context.Context, Delivery) ([]Message, error)

// Process is like [Work], and publishes the results of handle in the Commit that acknowledges the delivery. So the results of
// each message are published once. While their queue is full, Process waits. Results that can never fit, and any other rejection
// of the results, count as a failure of handle. In an AtMostOnce queue a rejection ends Process, because the message cannot
// come again.
func Process(ctx context.Context, b Broker, queue string, workers int, handle Handler) error {
	return Worker{Broker: b, Queue: queue, Workers: workers}.Process(ctx, handle)
}

// Worker holds the settings of [Work] and [Process].
type Worker struct {
	Broker  Broker // required
	Queue   string // required
	Workers int    // the most calls of the handler at a time; at least 1
	// Timeout ends the context of a handler, whose error then counts as a failure. The deadline of the delivery is extended no
	// longer, so the message of a handler that ignores its context comes again after AckWait. Default no limit.
	Timeout time.Duration
	// Log gets the failures of handlers: each one at the level Debug, and one in ten minutes at Warn. It also gets a
	// warning when results wait for space. Default silent.
	Log *slog.Logger
}

// Work is [Work] with the settings of the Worker.
func (cfg Worker) Work(ctx context.Context, handle func(context.Context, Delivery) error) error {
	if handle == nil {
		return errNoHandler
	}
	return cfg.Process(ctx, func(ctx context.Context, d Delivery) ([]Message, error) { return nil, handle(ctx, d) })
}

// Process is [Process] with the settings of the Worker.
func (cfg Worker) Process(ctx context.Context, handle Handler) error {
	if err := cfg.validate(handle); err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	cleanup, cancel := withGrace(ctx)
	defer cancel()
	w := worker{Worker: cfg, handle: handle, cleanup: cleanup, fail: fail}
	defer w.running.Wait()
	w.busy, w.jobs = make(chan struct{}, cfg.Workers), make(chan Delivery, min(cfg.Workers, 256))
	defer close(w.jobs)
	for paused := false; ctx.Err() == nil; {
		w.busy <- struct{}{} // waits for a free worker
		<-w.busy
		limit := min(cfg.Workers-len(w.busy), MaxBatch)
		if paused {
			limit = 1
		}
		deliveries, err := takePersistently(ctx, cfg.Broker, cfg.Queue, limit)
		if err != nil {
			fail(err)
		}
		paused = w.dispatch(ctx, deliveries, paused)
	}
	return context.Cause(ctx)
}

// dispatch starts the handlers. A delivery whose next timeout is final must not die of another message, so it runs alone. If it
// has neighbours, dispatch gives all deliveries back. In both cases it waits for the handlers, and reports that it has paused.
func (w *worker) dispatch(ctx context.Context, deliveries []Delivery, paused bool) bool {
	last := slices.IndexFunc(deliveries, func(d Delivery) bool { return d.AckWait > 0 && strings.HasSuffix(d.LastError, lastChanceMark) })
	if last >= 0 && !paused && len(deliveries)+len(w.busy) > 1 {
		w.giveBack(ctx, deliveries)
		w.awaitHandlers(ctx, deliveries[last].AckWait)
		return true
	}
	w.starts.add(deliveries)
	for _, d := range deliveries {
		w.busy <- struct{}{}
		if w.jobs <- d; w.started < len(w.busy) {
			w.started++
			w.start(ctx)
		}
	}
	if last >= 0 {
		w.awaitHandlers(ctx, deliveries[last].AckWait)
	}
	return last >= 0
}

// giveBack ignores errors, because the next Take reports a lasting error.
func (w *worker) giveBack(ctx context.Context, deliveries []Delivery) {
	if err := w.commit(ctx, Batch{Release: deliveries}); errors.Is(err, errors.ErrUnsupported) {
		for i := range deliveries {
			_ = w.commit(ctx, Batch{Release: deliveries[i : i+1]})
		}
	}
}

// longHandler is the number of AckWaits after which a handler counts as hung, unless Worker.Timeout says so.
const longHandler = 10

// awaitHandlers waits until each running handler has ended or counts as hung.
func (w *worker) awaitHandlers(ctx context.Context, ackWait time.Duration) {
	timeout := cmp.Or(w.Timeout, longHandler*ackWait)
	for earlier := 0; w.starts.within(timeout) && ctx.Err() == nil; earlier++ {
		_ = pauses().Wait(ctx, earlier) // the loop checks ctx
	}
}

// starts holds the start of each delivery that is not settled, by its token.
type starts struct {
	mu sync.Mutex
	at map[uint64]time.Time
}

func (s *starts) add(deliveries []Delivery) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range deliveries {
		set(&s.at, deliveries[i].Token, now)
	}
}

func (s *starts) remove(token uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.at, token)
}

// within reports whether a delivery has started less than the duration ago.
func (s *starts) within(d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, at := range s.at {
		if time.Since(at) < d {
			return true
		}
	}
	return false
}

func (cfg Worker) validate(handle Handler) error {
	switch {
	case handle == nil:
		return errNoHandler
	case cfg.Workers < 1:
		return fmt.Errorf("%w: workers is %d, and must be at least 1", ErrInvalid, cfg.Workers)
	}
	c := checker{owner: "Worker"}
	c.require(cfg.Broker != nil, "Broker", "is required")
	c.require(cfg.Timeout >= 0, "Timeout", "is negative")
	return c.err
}

// worker is one call of Process.
type worker struct {
	Worker
	handle  Handler
	cleanup context.Context // outlives the context of Process by the grace period
	fail    context.CancelCauseFunc

	jobs     chan Delivery
	busy     chan struct{} // holds one value for each delivery that is not settled
	started  int           // goroutines
	starts   starts
	running  sync.WaitGroup
	warnings notice.Limiter
}

// start starts a goroutine for many deliveries. A goroutine for each delivery would grow a new stack each time.
func (w *worker) start(ctx context.Context) {
	w.running.Go(func() {
		exited := true
		defer func() {
			if exited {
				w.start(ctx)
			}
		}()
		for d := range w.jobs {
			w.run(ctx, d)
		}
		exited = false
	})
}

// run handles and settles one delivery. It settles in a deferred call, which also follows runtime.Goexit.
func (w *worker) run(ctx context.Context, d Delivery) {
	held, stopExtending, stop := w.hold(ctx, d)
	var results []Message
	failure := errGoexit
	defer func() {
		if value := recover(); value != nil {
			failure = fmt.Errorf("panic: %v", value)
		}
		if err := w.settle(ctx, held, d, results, failure); err != nil && !errors.Is(err, ErrStale) {
			w.fail(err)
		}
		stop()
		<-w.busy
		w.starts.remove(d.Token)
	}()
	if ctx.Err() != nil && d.AckWait != 0 {
		failure = ctx.Err()
		return
	}
	limited := held
	if w.Timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(held, w.Timeout)
		defer cancel()
		defer time.AfterFunc(w.Timeout, stopExtending).Stop()
	}
	results, failure = w.handle(limited, d)
}

// settle takes the outcome of a handler. The context held has ended if the delivery is lost. The error comes from the broker.
func (w *worker) settle(ctx, held context.Context, d Delivery, results []Message, failure error) error {
	if d.AckWait == 0 {
		if failure != nil {
			w.report(d, failure)
		} else if len(results) > 0 {
			return w.publish(results)
		}
		return nil
	}
	if failure == nil {
		failure = w.commit(ctx, Batch{Ack: []Delivery{d}, Publish: results})
		if failure == nil || len(results) == 0 || errors.Is(failure, ErrStale) {
			return failure
		}
		if errors.Is(failure, errors.ErrUnsupported) {
			return errors.Join(failure, w.commit(ctx, Batch{Release: []Delivery{d}}))
		}
	}
	permanent := errors.Is(failure, ErrPermanent)
	if lost := context.Cause(held); !permanent && (ctx.Err() != nil || errors.Is(lost, ErrStale)) {
		if ctx.Err() == nil {
			w.report(d, lost)
		}
		return w.commit(ctx, Batch{Release: []Delivery{d}})
	}
	w.report(d, failure)
	return w.commit(ctx, Batch{Retry: []Retry{{Delivery: d, Reason: failure.Error(), Permanent: permanent}}})
}

func (w *worker) report(d Delivery, failure error) {
	if w.Log == nil {
		return
	}
	level := slog.LevelDebug
	if w.warnings.Due("failure") {
		level = slog.LevelWarn
	}
	w.Log.Log(w.cleanup, level, "mq: handler failed", "queue", d.Queue, "topic", d.Topic, "id", d.ID, "attempt", d.Attempt, "err", failure)
}

// publish publishes results that no token guards. So it tries again only if the broker has certainly rejected them.
func (w *worker) publish(results []Message) error {
	for earlier := 0; ; earlier++ {
		err := Publish(context.WithValue(w.cleanup, resultsKey{}, w.Queue), w.Broker, results...)
		w.reportWait(err)
		if !temporary(err) || errors.Is(err, coterie.ErrUnknownOutcome) || pauses().Wait(w.cleanup, earlier) != nil {
			return err
		}
	}
}

// commit settles a delivery. A handler that ends during the shutdown gets a grace period of its own.
func (w *worker) commit(ctx context.Context, b Batch) error {
	cleanup := w.cleanup
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		cleanup, cancel = withGrace(ctx)
		defer cancel()
	}
	return persist(cleanup, func() error {
		_, err := w.Broker.Commit(cleanup, b)
		w.reportWait(err)
		return err
	})
}

// reportWait takes the error of a Commit that is tried again if the error is temporary.
func (w *worker) reportWait(err error) {
	if w.Log != nil && temporary(err) && errors.Is(err, coterie.ErrOverloaded) && w.warnings.Due("full") {
		w.Log.Warn("mq: results wait for space", "queue", w.Queue, "err", err)
	}
}

// hold extends the deadline of a delivery until one of the two functions is called. The returned context is done if the delivery
// is lost. Call stop in any case.
func (w *worker) hold(ctx context.Context, d Delivery) (held context.Context, stopExtending, stop func()) {
	if d.AckWait == 0 {
		return ctx, func() {}, func() {}
	}
	held, lose := context.WithCancelCause(ctx)
	extending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	taken, done := time.Now(), make(chan struct{})
	timer := time.AfterFunc(d.AckWait/3, func() { // most handlers end before
		defer close(done)
		l := newLease(taken.Add(d.AckWait), lose)
		defer l.stop()
		r := renewer{
			broker: w.Broker, batch: Batch{Extend: []Delivery{d}}, name: d.Queue, length: d.AckWait, most: MaxDuration,
			renewed: func(end time.Time, _ Receipt) { l.renew(end) }, shortened: l.renew,
		}
		if err := r.run(extending); extending.Err() == nil {
			lose(err)
		}
	})
	return held, cancel, func() {
		lose(nil)
		if cancel(); !timer.Stop() {
			<-done
		}
	}
}
