package mq

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
)

// Outbox holds messages that an application wrote in the transactions of its own database. [SQLOutbox] is an Outbox.
type Outbox interface {
	// Pending returns the first messages that are not removed, by rising Number. It does not wait for messages. A message has
	// the same Number and Previous in every call.
	Pending(ctx context.Context) ([]Message, error)
	// Remove removes the messages up to and including a number, durably.
	Remove(ctx context.Context, through uint64) error
}

// Relay moves the messages of an outbox to a broker under the name of a producer. Each message is published once, also after a
// crash and beside a second Relay. Each outbox needs a producer name of its own. Relay polls an empty outbox every 100 ms.
//
// Relay returns when ctx is done, the outbox fails, or the broker rejects a message. The rejected message stays in the outbox.
// A call of the outbox that has not returned for a minute causes a rare warning in slog.Default.
//
// If the numbers of the outbox go back, as after a restore of its database, new messages would count as repeats. Relay then
// returns an [*OutOfOrderError]. Remove the messages that are true repeats, let the next one have the Previous that the error
// names, and start Relay again. A SQLOutbox is checked before it numbers a row. Another Outbox is not noticed at a start if it
// has reached that number again.
func Relay(ctx context.Context, b Broker, producer string, outbox Outbox) error {
	if err := (Producer{Name: producer}).Validate(); err != nil {
		return err
	}
	if outbox == nil {
		return fmt.Errorf("%w: outbox is nil", ErrInvalid)
	}
	r := newRelay(b, producer, outbox)
	if err := r.askLast(ctx); err != nil {
		return err
	}
	idle := 0 // pauses since the last message
	for ctx.Err() == nil {
		messages, err := r.pending(ctx)
		if err != nil {
			return fmt.Errorf("mq: read the outbox: %w", errors.Join(err, ctx.Err()))
		}
		if len(messages) == 0 {
			_ = backoff.Sleep(ctx, pauses().Exact(idle)) // the loop checks ctx
			idle++
			continue
		}
		idle = 0
		for i := range messages {
			messages[i].Producer = producer
		}
		through, err := publishPrefix(ctx, b, messages)
		if err != nil {
			return err
		}
		if err := r.remove(ctx, through); err != nil {
			return fmt.Errorf("mq: remove from the outbox: %w", errors.Join(err, ctx.Err()))
		}
		r.removed, r.last = through, max(r.last, through)
	}
	return ctx.Err()
}

// relay is one call of Relay.
type relay struct {
	broker   Broker
	outbox   Outbox
	producer string
	last     uint64 // the broker has the messages through this number
	counter  uint64 // the highest counter of a SQLOutbox so far
	removed  uint64 // the outbox has removed the messages through this number

	overdue *notice.Overdue[string]
	db      outboxDB // the database of a SQLOutbox, after its first call
}

func newRelay(b Broker, producer string, outbox Outbox) *relay {
	r := &relay{broker: b, outbox: outbox, producer: producer}
	r.overdue = notice.NewOverdue(notice.Log(nil), notice.Grace, "mq: a call of the outbox has not returned, and the relay waits for it",
		func(producer string) []any { return []any{"producer", producer} })
	return r
}

// relayKey leads from the context of Pending and Remove to the relay. So a SQLOutbox can show its counter, also through a wrapper.
type relayKey struct{}

// askLast learns the last number of the producer from the rejection of a message that is out of order.
func (r *relay) askLast(ctx context.Context) error {
	m := Message{Topic: "_relay", AllowUnrouted: true, Producer: r.producer, Previous: math.MaxUint64 - 1, Number: math.MaxUint64}
	_, err := commitPersistently(ctx, r.broker, Batch{Publish: []Message{m}})
	if order, ok := errors.AsType[*OutOfOrderError](err); ok {
		r.last = order.Last
		return nil
	}
	if errors.Is(err, ErrProducerExpired) || errors.Is(err, errors.ErrUnsupported) { // the first message reports that
		return nil
	}
	return err
}

// pending returns the next messages of the outbox, unless its numbers have gone back.
func (r *relay) pending(ctx context.Context) (messages []Message, err error) {
	defer r.overdue.Begin("Pending", r.producer, 0).End()
	messages, err = r.outbox.Pending(context.WithValue(ctx, relayKey{}, r))
	// Messages that were published and not removed came from one call of Pending, so they reach the last number.
	if n := len(messages); err == nil && n > 0 && (messages[0].Number <= r.removed || messages[n-1].Number < r.last) {
		return nil, r.wentBack(ctx, messages[0].Number)
	}
	return messages, err
}

func (r *relay) remove(ctx context.Context, through uint64) error {
	defer r.overdue.Begin("Remove", r.producer, 0).End()
	return r.outbox.Remove(context.WithValue(ctx, relayKey{}, r), through)
}

func (r *relay) checkCounter(ctx context.Context, counter uint64) error {
	if counter < max(r.last, r.counter) {
		return r.wentBack(ctx, counter)
	}
	r.counter = counter
	return nil
}

func (r *relay) wentBack(ctx context.Context, to uint64) error {
	_ = r.askLast(ctx) // another relay may be further; else the error names the known number
	return fmt.Errorf("its numbers have gone back to %d: %w", to, &OutOfOrderError{Producer: r.producer, Last: r.last})
}

// publishPrefix halves a rejected batch, because the batch may be too large for a command or for a queue. It returns the last
// published number.
func publishPrefix(ctx context.Context, b Broker, messages []Message) (uint64, error) {
	for ; len(messages) > 1; messages = messages[:len(messages)/2] {
		if Publish(ctx, b, messages...) == nil {
			return messages[len(messages)-1].Number, nil
		}
	}
	if _, err := commitPersistently(ctx, b, Batch{Publish: messages}); err != nil {
		return 0, fmt.Errorf("mq: relay message number %d: %w", messages[0].Number, err)
	}
	return messages[0].Number, nil
}
