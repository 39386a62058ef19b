package jetstream

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie/consensus/mq"
)

const maxAtomic = 1000 // messages in an atomic batch of the server

// Commit publishes messages, or settles one delivery. The package comment lists the batches that it cannot commit.
func (b *Broker) Commit(ctx context.Context, batch mq.Batch) (mq.Receipt, error) {
	err := errors.Join(batch.Validate(), ctx.Err())
	switch {
	case err != nil:
	case batch.Len() == len(batch.Publish):
		return b.publish(ctx, batch.Publish)
	case batch.Len() > 1:
		err = unsupported("a Batch with several changes")
	case len(batch.Ack) == 1:
		err = b.acknowledge(ctx, batch.Ack[0])
	case len(batch.Release) == 1:
		err = b.release(ctx, batch.Release[0])
	case len(batch.Extend) == 1:
		err = b.extend(ctx, batch.Extend[0])
	case len(batch.Retry) == 1:
		err = b.retry(ctx, batch.Retry[0])
	default:
		err = unsupported("Batch.Positions or Batch.Heartbeat")
	}
	return mq.Receipt{}, err
}

// write holds messages that one stream stores together.
type write struct {
	target      *entry
	partition   int
	stream      string
	messages    []*nats.Msg
	results     []*mq.Published // one for each message
	longestTTL  time.Duration
	conditional bool // the only message has an ID or IfNewest
}

func (b *Broker) publish(ctx context.Context, messages []mq.Message) (mq.Receipt, error) {
	c, err := b.catalog(ctx)
	if err != nil {
		return mq.Receipt{}, err
	}
	receipt := mq.Receipt{Published: make([]mq.Published, len(messages))}
	var writes []*write
	for i, m := range messages {
		targets, err := c.route(m)
		if err != nil {
			return mq.Receipt{}, err
		}
		for _, target := range targets {
			writes = append(writes, b.address(m, target, &receipt.Published[i]))
		}
	}
	if len(messages) > 1 && len(writes) > 1 {
		if err := merge(writes); err != nil {
			return mq.Receipt{}, err
		}
		writes = writes[:1]
	}
	err = b.writeAll(ctx, writes)
	if errors.Is(err, mq.ErrNotFound) && len(writes) == 1 && len(messages) == 1 && messages[0].AllowUnrouted && b.ended(ctx, writes[0].target) {
		err = nil // A Delete came after the routing, as when the caller of mq.Request gives up.
	}
	if err != nil {
		return mq.Receipt{}, err
	}
	return receipt, nil
}

// ended reports whether a missing stream is not a mistake of an operator. A Delete removes the stream before the declaration.
func (b *Broker) ended(ctx context.Context, e *entry) bool {
	if !e.Ends.IsZero() {
		return true
	}
	_, err := b.find(ctx, e.Name)
	return errors.Is(err, mq.ErrNotFound)
}

func (c *catalog) route(m mq.Message) (targets entries, err error) {
	matches, logs := c.routes.Match(nil, m.Topic), 0
	slices.Sort(matches)
	for _, i := range slices.Compact(matches) {
		if _, filter := c.entries[i].subscription(); filter.Match(m.Attributes) && !c.entries[i].over() {
			if targets = append(targets, c.entries[i]); c.entries[i].Log != nil {
				logs++
			}
		}
	}
	switch {
	case m.Priority != 0 || m.Producer != "":
		return nil, unsupported("Message.Priority or Message.Producer")
	case len(targets) == 0 && !m.AllowUnrouted:
		return nil, fmt.Errorf("%w: topic %q", mq.ErrUnrouted, m.Topic)
	case m.IfNewest != nil && logs != 1:
		return nil, invalid("Message.IfNewest needs one log, and %d logs take topic %q", logs, m.Topic)
	case len(targets) > logs && (m.IfNewest != nil || m.Delay != 0):
		return nil, unsupported("Message.IfNewest or Message.Delay, if a queue takes the message")
	}
	return targets, nil
}

func (b *Broker) address(m mq.Message, target *entry, result *mq.Published) *write {
	w, subject, newest := &write{target: target, results: []*mq.Published{result}}, m.Key, m.IfNewest
	switch {
	case target.Queue != nil:
		if subject = m.ID; m.ID != "" {
			newest = new(uint64)
		}
	case m.Key != "":
		w.partition = target.Log.PartitionOf(m.Key)
	default:
		if w.partition = int(target.keyless.Add(1) % uint64(target.partitions())); target.Log.Compact {
			subject = rand.Text()
		}
	}
	w.stream = b.streamName(target.Name, w.partition)
	encoded := encode(w.stream, subject, mq.Delivery{Message: m})
	if w.conditional = newest != nil; w.conditional {
		encoded.Header.Set(natsjs.ExpectedLastSubjSeqHeader, strconv.FormatUint(*newest, 10))
	}
	if target.Queue != nil {
		w.longestTTL = cmp.Or(m.TTL, target.Queue.TTL)
		setTTL(encoded, target.Queue, w.longestTTL)
	}
	w.messages = []*nats.Msg{encoded}
	return w
}

// merge makes the first write an atomic batch of all writes.
func merge(writes []*write) error {
	first := writes[0]
	for i, w := range writes {
		if i == maxAtomic || w.stream != first.stream || w.conditional {
			return unsupported("a Batch for several streams, with ID or IfNewest, or over 1,000 messages")
		}
		if i > 0 {
			first.messages, first.results = append(first.messages, w.messages...), append(first.results, w.results...)
			first.longestTTL = max(first.longestTTL, w.longestTTL)
		}
	}
	first.label()
	return nil
}

// label gives the messages the headers of a new atomic batch.
func (w *write) label() {
	id := rand.Text()
	for i, m := range w.messages {
		m.Header.Set("Nats-Batch-Id", id)
		m.Header.Set("Nats-Batch-Sequence", strconv.Itoa(i+1))
	}
	w.messages[len(w.messages)-1].Header.Set("Nats-Batch-Commit", "1")
}

// writeAll first looks for each rejection that it can foresee, because it cannot take a write back.
func (b *Broker) writeAll(ctx context.Context, writes []*write) error {
	for i, w := range writes {
		if err := w.checkSize(b.js.Conn().MaxPayload()); err != nil {
			return err
		}
		if q := w.target.Queue; q != nil && outlasts(w.longestTTL, q) {
			if err := b.liftMaxAge(ctx, w.target); err != nil {
				return err
			}
		}
		if i > 0 && w.target.limited() {
			if _, err := b.checkSpace(ctx, w); err != nil && !errors.Is(err, errDuplicate) {
				return err
			}
		}
	}
	for i, w := range writes {
		if err := b.write(ctx, w); err != nil && i > 0 {
			return halfDone(fmt.Sprintf("the message has reached %d streams before %q", i, w.target.Name), err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (b *Broker) write(ctx context.Context, w *write) error {
	send := b.send
	if w.target.limited() && !w.target.serverLimits.Load() {
		send = b.sendWithinLimits
	}
	last, err := send(ctx, w)
	switch {
	case errors.Is(err, errDuplicate), errors.Is(err, mq.ErrConflict) && w.target.Queue != nil:
		w.results[0].Duplicate = true
		return nil
	case b.lostStream(ctx, w.stream, err):
		return streamLost(w.target.Name, w.stream)
	case err == nil && w.target.Log != nil:
		for i, result := range w.results {
			if result.Position == 0 {
				result.Partition, result.Position = w.partition, last-uint64(len(w.results)-1-i)
			}
		}
	}
	return err
}

// send returns the sequence of the last message.
func (b *Broker) send(ctx context.Context, w *write) (sequence uint64, err error) {
	last := len(w.messages) - 1
	err = b.change(ctx, func(ctx context.Context) (err error) {
		if last > 0 {
			w.label() // The server may hold a part of an earlier try.
		}
		for _, m := range w.messages[:last] {
			if err := b.js.Conn().PublishMsg(m); err != nil {
				return err
			}
		}
		sequence, err = b.publishOnce(ctx, w.messages[last])
		return err
	})
	return sequence, err
}
