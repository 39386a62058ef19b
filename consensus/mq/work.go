package mq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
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
//   - If handle returns an error or panics, the message comes again after the backoff, or is dead.
//   - While handle runs, Work extends the deadline. So AckWait can be short, and a handler needs a time limit of its own.
//   - If the delivery is lost nevertheless, the context of handle ends with the cause ErrStale.
//
// When ctx ends, Work waits for the running handlers and returns the cause of ctx. It gives unfinished messages back at once,
// and counts no failure. Work returns earlier only for a lasting error of the broker, such as ErrNotFound.
func Work(ctx context.Context, b Broker, queue string, workers int, handle func(context.Context, Delivery) error) error {
	if handle == nil {
		return errNoHandler
	}
	return Process(ctx, b, queue, workers, func(ctx context.Context, d Delivery) ([]Message, error) { return nil, handle(ctx, d) })
}

var errNoHandler = fmt.Errorf("%w: handle is nil", ErrInvalid)

// Handler works on a delivery, and returns the messages that result from it.
type Handler func(context.Context, Delivery) ([]Message, error)

// Process is like [Work], and publishes the results of handle in the Commit that acknowledges the delivery. So the results of
// each message are published once. While their queue is full, Process waits. Any other refusal of the results counts as a
// failure of handle. In an AtMostOnce queue it ends Process, because the message cannot come again.
func Process(ctx context.Context, b Broker, queue string, workers int, handle Handler) error {
	if handle == nil {
		return errNoHandler
	}
	if workers < 1 {
		return fmt.Errorf("%w: workers is %d, and must be at least 1", ErrInvalid, workers)
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	cleanup, cancel := withGrace(ctx)
	defer cancel()
	w := worker{broker: b, handle: handle, cleanup: cleanup}
	var running sync.WaitGroup
	defer running.Wait()
	busy, jobs := make(chan struct{}, workers), make(chan Delivery, min(workers, 256))
	defer close(jobs)
	serve := func() { // A goroutine for each delivery would grow a new stack each time.
		for d := range jobs {
			if err := w.run(ctx, d); err != nil && !errors.Is(err, ErrStale) {
				fail(err)
			}
			<-busy
		}
	}
	for started := 0; ctx.Err() == nil; {
		busy <- struct{}{} // waits for a free worker
		<-busy
		deliveries, err := takePersistently(ctx, b, queue, min(workers-len(busy), MaxBatch))
		if err != nil {
			fail(err)
		}
		for _, d := range deliveries {
			busy <- struct{}{}
			if jobs <- d; started < len(busy) {
				started++
				running.Go(serve)
			}
		}
	}
	return context.Cause(ctx)
}

type worker struct {
	broker  Broker
	handle  Handler
	cleanup context.Context // outlives the context of Process by the grace period
}

// run handles and settles one delivery. The error comes from the broker.
func (w *worker) run(ctx context.Context, d Delivery) error {
	if d.AckWait == 0 {
		if results, failure := w.call(ctx, d); failure == nil && len(results) > 0 {
			return w.publish(results)
		}
		return nil
	}
	if ctx.Err() != nil {
		return w.commit(ctx, Batch{Release: []Delivery{d}})
	}
	held, stop := w.hold(ctx, d)
	defer stop()
	results, failure := w.call(held, d)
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
	if ctx.Err() != nil && !permanent {
		return w.commit(ctx, Batch{Release: []Delivery{d}})
	}
	return w.commit(ctx, Batch{Retry: []Retry{{Delivery: d, Reason: failure.Error(), Permanent: permanent}}})
}

// publish publishes results that no token guards. So it tries again only if the broker has certainly refused them.
func (w *worker) publish(results []Message) error {
	for earlier := 0; ; earlier++ {
		err := Publish(w.cleanup, w.broker, results...)
		if !temporary(err) || errors.Is(err, coterie.ErrUnknownOutcome) || pauses().Wait(w.cleanup, earlier) != nil {
			return err
		}
	}
}

func (w *worker) call(ctx context.Context, d Delivery) (results []Message, err error) {
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v", value)
		}
	}()
	return w.handle(ctx, d)
}

// commit settles a delivery. A handler that ends during the shutdown gets a grace period of its own.
func (w *worker) commit(ctx context.Context, b Batch) error {
	cleanup := w.cleanup
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		cleanup, cancel = withGrace(ctx)
		defer cancel()
	}
	_, err := commitPersistently(cleanup, w.broker, b)
	return err
}

// hold extends the deadline of a delivery until stop is called. The returned context ends if the delivery is lost.
func (w *worker) hold(ctx context.Context, d Delivery) (held context.Context, stop func()) {
	held, lose := context.WithCancelCause(ctx)
	extending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	timer := time.AfterFunc(d.AckWait/3, func() {
		defer close(done)
		for more := true; more; more = backoff.Sleep(extending, d.AckWait/3) == nil {
			if _, err := commitPersistently(extending, w.broker, Batch{Extend: []Delivery{d}}); err != nil {
				lose(err)
				return
			}
		}
	})
	return held, func() {
		lose(nil)
		if cancel(); !timer.Stop() {
			<-done
		}
	}
}
