package mq

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
)

// This file has the way of one delivery through a worker.

// run handles and settles one delivery. ctx is the context of Process.
func (w *worker) run(ctx context.Context, d Delivery) {
	held, stopExtending, stop := w.hold(d)
	finish := func(err error) {
		if err != nil { // Process returns only its first error, and none after a stop
			w.log(slog.LevelWarn, "mq: the broker has not recorded an outcome, so the message may come again", d, "err", err)
		}
		if err != nil && !errors.Is(err, ErrStale) {
			w.fail(err)
		}
		stop()
		<-w.busy
		w.starts.remove(d.Token)
	}
	if ctx.Err() != nil && d.AckWait != 0 {
		finish(w.release(d))
		return
	}
	var results []Message
	catch.Run(func() (err error) {
		results, err = w.call(held, d, stopExtending)
		return err
	}, func(failure error) {
		finish(w.settle(held, d, results, w.shorten(d, failure)))
	})
}

// shorten logs the stack of a handler's panic, and returns a failure that fits into Delivery.LastError.
func (w *worker) shorten(d Delivery, failure error) error {
	if panicked, ok := catch.Panicked(failure); ok {
		failure = fmt.Errorf("panic: %v", panicked.Value)
		w.log(slog.LevelError, "mq: handler panicked", d, "err", failure, "stack", panicked.Stack)
	}
	if failure == catch.ErrGoexit { //nolint:errorlint // a wrapped error belongs to another callback
		return errGoexit
	}
	return failure
}

// overdueAfter is the time that a handler gets to notice its timeout, before the log names it.
const overdueAfter = time.Second

// call runs the handler under Worker.Timeout.
func (w *worker) call(held context.Context, d Delivery, stopExtending func()) ([]Message, error) {
	if w.Timeout == 0 {
		defer w.unlimited.Begin("handle", nameOf(d), d.AckWait).End()
		return w.handle(held, d)
	}
	limited, cancel := context.WithTimeout(held, w.Timeout)
	defer cancel()
	returned := make(chan struct{})
	defer close(returned)
	timer := time.AfterFunc(w.Timeout, func() {
		stopExtending()
		w.watchOverdue(d, returned)
	})
	defer timer.Stop()
	return w.handle(limited, d)
}

// watchOverdue logs a handler that ignores its timeout. Its worker is not replaced: Worker.Workers may protect a scarce resource.
func (w *worker) watchOverdue(d Delivery, returned <-chan struct{}) {
	select {
	case <-returned:
		return
	case <-time.After(overdueAfter):
	}
	overdue := int(w.overdue.Add(1))
	defer w.overdue.Add(-1)
	level, text := slog.LevelWarn, "mq: handler ignores Worker.Timeout, and keeps its worker until it returns"
	if overdue >= w.Workers {
		level, text = slog.LevelError, "mq: handlers that ignore Worker.Timeout hold all workers; restart the process if they hang"
	}
	w.log(level, text, d, "overdue", overdue, "workers", w.Workers)
	<-returned
}

// reportSlowStop logs the deliveries that still keep Process from returning, 5 s after their contexts were cancelled.
func (w *worker) reportSlowStop() {
	if n := len(w.busy); n > 0 {
		w.Log.Warn("mq: the stop waits for handlers that ignore their context, or for the broker", "queue", w.Queue, "deliveries", n)
	}
}

// settle takes the outcome of a handler. The context held has ended if the delivery is lost. The error comes from the broker.
func (w *worker) settle(held context.Context, d Delivery, results []Message, failure error) error {
	if d.AckWait == 0 {
		if failure != nil {
			w.report(d, failure)
		} else if len(results) > 0 {
			return w.publish(results)
		}
		return nil
	}
	if failure == nil {
		failure = w.commit(Batch{Ack: []Delivery{d}, Publish: results})
		if failure == nil || len(results) == 0 || errors.Is(failure, ErrStale) {
			return failure
		}
		if errors.Is(failure, errors.ErrUnsupported) {
			return errors.Join(failure, w.release(d))
		}
	}
	permanent, aborted := errors.Is(failure, ErrPermanent), w.working.Err() != nil
	if lost := context.Cause(held); !permanent && (aborted || errors.Is(lost, ErrStale)) {
		if !aborted {
			w.report(d, lost)
		}
		return w.release(d)
	}
	w.report(d, failure)
	return w.retry(Retry{Delivery: d, Reason: failure.Error(), Permanent: permanent}, failure)
}

func (w *worker) retry(r Retry, failure error) error {
	delay, chosen := errors.AsType[retryAfterError](failure)
	if chosen && !r.Permanent {
		r.After = time.Duration(delay)
	}
	err := w.commit(Batch{Retry: []Retry{r}})
	if r.After != 0 && errors.Is(err, errors.ErrUnsupported) {
		return errors.Join(err, w.release(r.Delivery))
	}
	return err
}

func (w *worker) release(d Delivery) error { return w.commit(Batch{Release: []Delivery{d}}) }

func (w *worker) report(d Delivery, failure error) {
	w.log(slog.LevelWarn, "mq: handler failed", d, "err", failure)
}

// log writes a line about a delivery. Repeats of the text get the level Debug.
func (w *worker) log(level slog.Level, text string, d Delivery, args ...any) {
	if !w.warnings.Due(text) {
		level = slog.LevelDebug
	}
	w.Log.Log(w.cleanup, level, text, append(nameOf(d).facts(), args...)...)
}

// deliveryName identifies a delivery for the log.
type deliveryName struct {
	queue, topic, id string
	attempt          int
}

func nameOf(d Delivery) deliveryName { return deliveryName{d.Queue, d.Topic, d.ID, d.Attempt} }

func (n deliveryName) facts() []any {
	return []any{"queue", n.queue, "topic", n.topic, "id", n.id, "attempt", n.attempt}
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
func (w *worker) commit(b Batch) error {
	cleanup := w.cleanup
	if w.working.Err() != nil {
		var cancel context.CancelFunc
		cleanup, cancel = withGrace(w.working)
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
	if temporary(err) && errors.Is(err, coterie.ErrOverloaded) && w.warnings.Due("full") {
		w.Log.Warn("mq: results wait for space", "queue", w.Queue, "err", err)
	}
}

// hold extends the deadline of a delivery until one of the two functions is called. The returned context is done if the delivery
// is lost. Call stop in any case.
func (w *worker) hold(d Delivery) (held context.Context, stopExtending, stop func()) {
	if d.AckWait == 0 {
		return w.working, func() {}, func() {}
	}
	held, lose := context.WithCancelCause(w.working)
	extending, cancel := context.WithCancel(context.WithoutCancel(w.working))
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
