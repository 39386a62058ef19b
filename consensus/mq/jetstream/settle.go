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
	"github.com/coterie-go/coterie/internal/wire"
)

// The responses to a delivery in the protocol of JetStream.
const (
	verbAck     = "+ACK"
	verbRelease = "-NAK"
	verbExtend  = "+WPI"
)

func verbRetry(after time.Duration) string {
	return fmt.Sprintf(`%s {"delay": %d}`, verbRelease, after)
}

const maxReasonBytes = 255

// answer sends a request, because the client library waits for the server only in an acknowledgement.
func (b *Broker) answer(ctx context.Context, m *fetched, verb string) error {
	return b.change(ctx, func(ctx context.Context) error {
		_, err := b.js.Conn().RequestWithContext(ctx, m.reply, []byte(verb))
		return err
	})
}

func stale(d mq.Delivery) error {
	return fmt.Errorf("%w: delivery %d of queue %q is not in flight at this Broker", mq.ErrStale, d.Token, d.Queue)
}

// withDelivery calls act if the delivery is in flight, and its consumer still exists.
func (b *Broker) withDelivery(ctx context.Context, d mq.Delivery, weight int64, act func(queue, *pending) error) error {
	p := b.inFlight.find(d.Queue, d.Token)
	if p == nil || p.queue.over() { // A later Declare may have renewed the Lifetime.
		if _, err := b.findQueue(ctx, d.Queue); err != nil || p == nil {
			return cmp.Or(err, stale(d))
		}
	}
	if err := p.turn.Acquire(ctx, weight); err != nil {
		return err
	}
	defer p.turn.Release(weight)
	consumer, err := b.consumerInfo(ctx, d.Queue)
	if err != nil && !errors.Is(err, natsjs.ErrConsumerNotFound) {
		return err
	}
	if err != nil || !consumer.Created.Equal(p.queue.consumer.Created) || !b.inFlight.holds(p, consumer.Config.AckWait) {
		return stale(d)
	}
	return act(queue{p.queue.entry, p.queue.dead, consumer}, p)
}

// settle ends a delivery if act succeeds.
func (b *Broker) settle(ctx context.Context, d mq.Delivery, act func(queue, *pending) error) error {
	return b.withDelivery(ctx, d, exclusive, func(q queue, p *pending) error {
		err := act(q, p)
		if err == nil {
			b.inFlight.end(p)
		}
		return err
	})
}

func (b *Broker) extend(ctx context.Context, d mq.Delivery) error {
	return b.withDelivery(ctx, d, 1, func(q queue, p *pending) error {
		sent := time.Now()
		err := b.answer(ctx, &p.fetched, verbExtend)
		if err == nil && !b.inFlight.extend(p, sent, q.consumer.Config.AckWait) {
			return stale(d)
		}
		return err
	})
}

func (b *Broker) acknowledge(ctx context.Context, d mq.Delivery) error {
	return b.settle(ctx, d, func(q queue, p *pending) error { return b.finish(ctx, q, &p.fetched, p.history) })
}

// finish returns when the message is gone, so that its ID and its space are free.
func (b *Broker) finish(ctx context.Context, q queue, m *fetched, h history) error {
	if err := b.answer(ctx, m, verbAck); err != nil {
		return err
	}
	if replicated(q.consumer.Cluster) { // A cluster confirms the acknowledgement first, and removes the message later.
		if err := ignoreMissing(b.removeMessage(ctx, q.consumer.Stream, m.position)); err != nil {
			return halfDone("the message is acknowledged", err)
		}
	}
	if h.sequence != 0 {
		_ = b.removeMessage(ctx, b.historyName(), h.sequence) // otherwise it stays until Delete
	}
	return nil
}

func (b *Broker) release(ctx context.Context, d mq.Delivery) error {
	return b.settle(ctx, d, func(_ queue, p *pending) error { return b.giveBack(ctx, p, p.history, verbRelease) })
}

func (b *Broker) giveBack(ctx context.Context, p *pending, h history, verb string) error {
	// A full server must still take messages back. The attempt is then missing from the history; see recall.
	if _, err := b.remember(ctx, &p.fetched, h); err != nil && !errors.Is(err, coterie.ErrOverloaded) {
		return err
	}
	return halfDone("the attempt is counted", b.answer(ctx, &p.fetched, verb))
}

func (b *Broker) retry(ctx context.Context, r mq.Retry) error {
	return b.settle(ctx, r.Delivery, func(taken queue, p *pending) error {
		q, err := b.findQueue(ctx, p.Queue) // The limits and the dead-letter queue may have changed.
		if err != nil {
			return err
		}
		q.consumer = taken.consumer
		h := p.history
		h.failures, h.lastError = h.failures+1, shorten(r.Reason)
		if q.dead != nil && (r.Permanent || reached(h.failures, q.Queue.MaxFailures)) {
			if err = b.bury(ctx, q, &p.fetched, h); !staysInQueue(err) {
				return err
			}
			b.warn(ctx, notBuried, q.Name, &p.fetched, err)
		}
		return b.giveBack(ctx, p, h, verbRetry(cmp.Or(r.After, q.Queue.BackoffAfter(h.failures))))
	})
}

// staysInQueue reports whether a Retry succeeds although its dead letter has failed. A stored message can lack the room
// for its error. An operator can delete the stream for dead letters. A full server needs the worker for other messages.
func staysInQueue(err error) bool {
	return errors.Is(err, coterie.ErrTooLarge) || errors.Is(err, mq.ErrNotFound) || serverFull(err)
}

// serverFull reports whether bury has failed for lack of space, and not for a limit of the dead-letter queue.
func serverFull(err error) bool {
	return errors.Is(err, coterie.ErrOverloaded) && !errors.Is(err, errors.ErrUnsupported)
}

const notBuried = "jetstream: a message cannot become a dead letter, and stays in its queue"

func shorten(reason string) string { return wire.Clip(reason, maxReasonBytes) }

// bury moves a message to the dead-letter queue.
func (b *Broker) bury(ctx context.Context, q queue, m *fetched, h history) error {
	stream := b.streamName(q.dead.Name, 0)
	letter := encode(stream, m.ID, mq.Delivery{Message: m.Message, LastError: shorten(h.lastError)})
	setTTL(letter, q.dead.Queue, q.dead.Queue.TTL)
	// The server drops a repeat that comes within two minutes.
	letter.Header.Set(natsjs.MsgIDHeader, digest(fmt.Sprint(q.Name, " ", m.position, " ", m.Time.UnixNano())))
	switch err := b.store(ctx, letter); {
	case errors.Is(err, coterie.ErrOverloaded) && q.dead.limited():
		// The stream has the limits of the queue, and the server makes no exception for a dead letter.
		return fmt.Errorf("%w: %w", unsupported("a dead letter beyond the limits of queue %q", q.dead.Name), err)
	case b.lostStream(ctx, stream, err):
		return streamLost(q.dead.Name, stream)
	case err != nil:
		return err
	}
	return halfDone("the dead letter is stored", b.finish(ctx, q, m, h))
}
