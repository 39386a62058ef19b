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
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/notice"
)

// ErrPermanent marks a failure that no retry can fix. If a handler's error wraps it, the message is dead at once.
var ErrPermanent = errors.New("mq: permanent failure")

// RetryAfter returns an error with which a handler of [Work] or [Process] chooses the pause before the next attempt.
// The handler returns that error, alone or wrapped:
//
//	return errors.Join(err, mq.RetryAfter(time.Minute))
//
// The delay replaces the backoff of the queue, and may exceed [Queue].MaxBackoff. A delay under 1 ns counts as 1 ns, and one over
// [MaxDuration] as MaxDuration. The attempt counts towards [Queue].MaxFailures, and [ErrPermanent] takes precedence.
//
// The delay does not apply if a stop has cancelled the handler's context, or if the delivery is lost. Such an attempt is no
// failure. A message of an AtMostOnce queue never comes again.
//
// If the broker cannot delay a retry, Work gives the message back and returns [errors.ErrUnsupported], unless it is already stopping.
func RetryAfter(delay time.Duration) error {
	return retryAfterError(min(max(delay, 1), MaxDuration))
}

type retryAfterError time.Duration

func (e retryAfterError) Error() string { return fmt.Sprintf("mq: retry after %v", time.Duration(e)) }

// Publish publishes all of the messages, or none.
func Publish(ctx context.Context, b Broker, messages ...Message) error {
	_, err := b.Commit(ctx, Batch{Publish: messages})
	return err
}

// Work passes the messages of a queue to handle, with at most the given number of calls at a time.
//   - If handle returns nil, Work acknowledges the message.
//   - If handle returns an error, panics or ends its goroutine, the message comes again after the backoff, or is dead.
//     With [RetryAfter] the handler chooses the pause itself.
//   - While handle runs, Work extends the deadline, also after a change of AckWait. So AckWait can be short, but
//     must exceed one and a half times the duration of a Commit.
//   - A message whose next timeout is final runs alone, so that no other message kills it. Work gives it back, waits for
//     the running handlers, and then waits for that message. So each busy process that meets the message can pause. Work does
//     not wait for a handler that has run for Worker.Timeout, or else for ten times AckWait.
//   - If the delivery is lost nevertheless, or no extension is confirmed in time, the context of handle ends with the cause ErrStale.
//
// When ctx is done, so are the contexts of the running handlers. Work waits for them, and returns the cause of ctx. It gives
// unfinished messages back at once, and counts no failure.
// Work returns earlier only for a lasting error of the broker, such as ErrNotFound.
//
// Work measures the deadline by the local clock. After each extension it calls Broker.Inspect, to learn the current AckWait.
//
// Work logs to slog.Default; see [Worker].Log. [Worker] adds a time limit for handle, a grace period for a stop, and another log.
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
	// longer, so the message of a handler that ignores its context comes again after AckWait. Such a handler keeps its worker
	// until it returns. Default no limit.
	Timeout time.Duration
	// Grace is the time that the running handlers get to finish when Work stops. Work takes no new messages then, and returns as
	// soon as the last handler is settled. The contexts of the handlers are cancelled only at the end of this time, and lack
	// the deadline of Work's context. Work still waits for a handler that ignores that cancellation.
	// Keep Grace 5 s below the time after which your process is killed. Default 0.
	Grace time.Duration
	// Log gets each of these events at the level Debug, and one of each kind in ten minutes at a higher level.
	//   - Warn: a handler has failed, or has not returned a second after its Timeout.
	//   - Warn: the broker has not recorded the outcome of a handler, so a finished job may run again.
	//   - Error: a handler has panicked, with its stack.
	//   - Error: handlers that ignore their Timeout hold all workers.
	//
	// It also gets a warning when results wait for space, and when deliveries hold up a stop for 5 s beyond
	// Grace. Without Timeout, it gets a rare warning about a handler that still runs after its AckWait and
	// after a minute. Default slog.Default from Warn up.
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
	working, abort := outlive(ctx, cfg.Grace)
	defer abort()
	cleanup, cancel := withGrace(working)
	defer cancel()
	cfg.Log = notice.Log(cfg.Log)
	w := worker{Worker: cfg, handle: handle, working: working, cleanup: cleanup, fail: fail}
	w.unlimited = notice.NewOverdue(cfg.Log, notice.Grace,
		"mq: a handler has not returned, and keeps its message; if it needs that long, set Worker.Timeout or a longer Queue.AckWait", deliveryName.facts)
	w.busy, w.jobs = make(chan struct{}, cfg.Workers), make(chan Delivery, min(cfg.Workers, 256))
	defer context.AfterFunc(cleanup, w.reportSlowStop)()
	defer w.running.Wait()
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
		w.giveBack(deliveries)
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
func (w *worker) giveBack(deliveries []Delivery) {
	if err := w.commit(Batch{Release: deliveries}); errors.Is(err, errors.ErrUnsupported) {
		for i := range deliveries {
			_ = w.commit(Batch{Release: deliveries[i : i+1]})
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
	c.unit("Timeout", cfg.Timeout)
	c.require(cfg.Grace >= 0, "Grace", "is negative")
	return c.err
}

// worker is one call of Process.
type worker struct {
	Worker
	handle  Handler
	working context.Context // the parent of the handlers' contexts; outlives the context of Process by Worker.Grace
	cleanup context.Context // outlives working, so that the last deliveries can be settled
	fail    context.CancelCauseFunc

	jobs     chan Delivery
	busy     chan struct{} // holds one value for each delivery that is not settled
	started  int           // goroutines
	starts   starts
	overdue  atomic.Int64 // the handlers that run on after their timeout
	running  sync.WaitGroup
	warnings notice.Limiter

	unlimited *notice.Overdue[deliveryName] // watches the handlers if there is no Timeout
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
