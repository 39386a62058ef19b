package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

// queue is a queue as one call sees it.
type queue struct {
	*entry
	dead     *entry // nil without a dead-letter queue
	consumer *natsjs.ConsumerInfo
}

// Take hands out messages of a queue.
func (b *Broker) Take(ctx context.Context, t mq.Take) (deliveries []mq.Delivery, err error) {
	if err := t.Validate(); err != nil {
		return nil, err
	}
	err = poll(ctx, t.Wait, func(wait time.Duration) (bool, error) {
		for {
			q, err := b.openQueue(ctx, t.Queue)
			if err != nil {
				return false, err
			}
			messages, err := b.pullQueue(ctx, q, min(max(t.Max, 1), maxFetch), wait)
			if len(messages) == 0 {
				return false, err
			}
			if deliveries, err = b.admitAll(context.WithoutCancel(ctx), q, messages); len(deliveries) > 0 || err != nil {
				return len(deliveries) > 0, err
			}
			wait = 0 // Ready messages may stand behind the dead and expired messages.
		}
	})
	return deliveries, err
}

// findQueue returns a queue without its consumer.
func (b *Broker) findQueue(ctx context.Context, name string) (q queue, err error) {
	c, err := b.catalog(ctx)
	if err != nil {
		return q, err
	}
	if q.entry, err = c.find(name); err != nil {
		return q, err
	}
	if q.Queue == nil {
		return q, fmt.Errorf("%w: %q is a log", mq.ErrNotFound, name)
	}
	if i := c.entries.index(q.Queue.DeadLetter); i >= 0 {
		q.dead = c.entries[i]
	}
	return q, nil
}

func (b *Broker) openQueue(ctx context.Context, name string) (q queue, err error) {
	if q, err = b.findQueue(ctx, name); err == nil {
		q.consumer, err = b.openConsumer(ctx, q.entry)
	}
	return q, err
}

// openConsumer describes the consumer of a queue. It creates the consumer again if an operator has deleted it.
func (b *Broker) openConsumer(ctx context.Context, e *entry) (*natsjs.ConsumerInfo, error) {
	info, err := b.consumerInfo(ctx, e.Name)
	if !errors.Is(err, natsjs.ErrConsumerNotFound) {
		return info, err
	}
	if err := b.purgeHistories(ctx, e); err != nil { // The new consumer counts attempts from 1.
		return nil, err
	}
	err = b.query(ctx, func(ctx context.Context) error {
		_, err := b.js.CreateConsumer(ctx, b.streamName(e.Name, 0), consumerConfig(e.Queue, true))
		return err
	})
	if err != nil && !errors.Is(err, natsjs.ErrConsumerExists) {
		return nil, err
	}
	return b.consumerInfo(ctx, e.Name)
}

func (b *Broker) consumerInfo(ctx context.Context, queue string) (info *natsjs.ConsumerInfo, err error) {
	err = b.query(ctx, func(ctx context.Context) error {
		consumer, err := b.js.Consumer(ctx, b.streamName(queue, 0), consumerName)
		if err == nil {
			info = consumer.CachedInfo()
		}
		return err
	})
	return info, err
}

// pullQueue returns the ready messages, or else waits for one message.
func (b *Broker) pullQueue(ctx context.Context, q queue, limit int, wait time.Duration) ([]fetched, error) {
	messages, err := b.pull(q.consumer, limit, 0)
	if len(messages) > 0 || err != nil {
		return messages, err
	}
	// The consumer may lack the newest messages: a server acknowledges a publish before it tells the consumer, and a replica may lag.
	if wait < maxPull {
		info, err := b.streamInfo(ctx, q.consumer.Stream)
		if err != nil {
			return nil, err
		}
		if info.State.LastSeq > q.consumer.Delivered.Stream && info.State.Msgs > uint64(q.consumer.NumAckPending) {
			wait = maxPull
		}
	}
	if wait == 0 || ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return b.pull(q.consumer, 1, wait)
}

// admitAll turns messages into deliveries. After an error the remaining messages return at the end of AckWait.
//
// A message does not show which consumer of the name has sent it, so the consumer must be the same after the pull.
func (b *Broker) admitAll(ctx context.Context, q queue, messages []fetched) (deliveries []mq.Delivery, err error) {
	created := q.consumer.Created
	q.consumer, err = b.consumerInfo(ctx, q.Name)
	if errors.Is(err, mq.ErrNotFound) {
		return nil, nil
	}
	for i := 0; i < len(messages) && err == nil; i++ {
		m, admitted := &messages[i], false
		m.Queue, m.Token = q.Name, m.Token+tokenBase(q.consumer)
		// If the queue was replaced without a successor, a delivery of the previous queue can have the same token.
		if !q.consumer.Created.Equal(created) || b.inFlight.find(q.Name, m.Token) != nil {
			b.discount(ctx, q, m)
			err = b.answer(ctx, m, verbRelease)
		} else if admitted, err = b.admit(ctx, q, m); admitted {
			deliveries = append(deliveries, m.Delivery)
		}
	}
	return deliveries, halfDone("Take has pulled a message", err)
}

// admit reports whether the caller gets the message.
func (b *Broker) admit(ctx context.Context, q queue, m *fetched) (bool, error) {
	if m.fault != nil {
		b.warn(ctx, "jetstream: a message cannot be decoded, and is set aside", q.Name, m, m.fault)
		return false, b.setAside(ctx, q, m, history{lastError: m.fault.Error()})
	}
	expired := m.ttl > 0 && q.consumer.TimeStamp.Sub(m.Time) >= m.ttl
	if expired || q.Queue.AtMostOnce {
		// An acknowledgement would succeed for each of two deliveries, and a removal succeeds once.
		err := b.removeMessage(ctx, q.consumer.Stream, m.position)
		return err == nil && !expired, ignoreMissing(err)
	}
	h, err := b.recall(ctx, q.Queue, m)
	if err != nil {
		return false, err
	}
	if q.dead != nil && reached(h.timeouts, q.Queue.MaxTimeouts) {
		err := b.bury(ctx, q, m, h)
		if !serverFull(err) { // Otherwise only an acknowledgement can make space, so the caller gets the message.
			return false, b.afterBurial(ctx, q, m, err)
		}
		b.warn(ctx, notBuried, q.Name, m, err)
	}
	m.AckWait, m.LastError = q.consumer.Config.AckWait, h.lastError
	if m.Attempt > 1 {
		sequence, err := b.remember(ctx, m, h.timeOut()) // a full server must still hand out messages
		h.sequence = cmp.Or(sequence, h.sequence)
		if err == nil && q.dead != nil && reached(h.timeouts+1, q.Queue.MaxTimeouts) { // On a full server a Release would count.
			m.LastError += lastChanceMark
		}
	}
	return b.inFlight.add(q, m, h), nil
}

func reached(count, limit int) bool { return limit != mq.Unlimited && count >= limit }

// discount notes that a delivery is neither a failure nor a timeout.
func (b *Broker) discount(ctx context.Context, q queue, m *fetched) {
	h, err := b.recall(ctx, q.Queue, m)
	if err == nil {
		_, err = b.remember(ctx, m, h)
	}
	if err != nil {
		b.warn(ctx, "jetstream: a delivery that reached no caller counts as a failed attempt", q.Name, m, err)
	}
}

// setAside keeps a message from the caller of Take. If the message cannot become a dead letter, it stays and comes again later.
func (b *Broker) setAside(ctx context.Context, q queue, m *fetched, h history) error {
	if m.newer() { // Another process may know the format.
		b.discount(ctx, q, m)
	} else if q.dead != nil {
		return b.afterBurial(ctx, q, m, b.bury(ctx, q, m, h))
	}
	return b.postpone(ctx, q, m)
}

// afterBurial takes the error of bury, and postpones a message that has stayed.
func (b *Broker) afterBurial(ctx context.Context, q queue, m *fetched, err error) error {
	if err == nil || errors.Is(err, coterie.ErrUnknownOutcome) {
		return err
	}
	b.warn(ctx, notBuried, q.Name, m, err)
	return b.postpone(ctx, q, m)
}

func (b *Broker) postpone(ctx context.Context, q queue, m *fetched) error {
	return b.answer(ctx, m, verbRetry(max(q.Queue.BackoffAfter(m.Attempt), time.Second)))
}
