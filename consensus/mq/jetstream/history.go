package jetstream

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/wire"
)

const timedOut = "no acknowledgement within AckWait"

// history says how the earlier deliveries of a message ended, because the server only counts them. Each Retry and each Release
// stores it. So all deliveries after the stored attempt had no answer.
type history struct {
	attempt, failures, timeouts int
	lastError                   string

	sequence uint64 // in the stream of histories; 0 if no history is stored
}

func (b *Broker) historyName() string { return b.cfg.Prefix + "_histories" }

func (b *Broker) historySubject(queue string, position any) string {
	return fmt.Sprint(b.historyName(), ".", digest(queue), ".", position)
}

func (h history) encode() []byte {
	data := []byte{format}
	for _, n := range []int{h.attempt, h.failures, h.timeouts} {
		data = wire.AppendUvarint(data, uint64(n))
	}
	return wire.AppendString(data, h.lastError)
}

func decodeHistory(data []byte) (history, error) {
	if err := checkFormat(string(data), format, "history"); err != nil {
		return history{}, err
	}
	r := wire.NewReader(data[1:])
	h := history{attempt: int(r.Uvarint()), failures: int(r.Uvarint()), timeouts: int(r.Uvarint()), lastError: string(r.Bytes())}
	return h, r.Done()
}

// recall returns the history of a message up to its last stored attempt.
func (b *Broker) recall(ctx context.Context, q *mq.Queue, m *fetched) (history, error) {
	fresh := history{lastError: m.LastError}
	if m.Attempt == 1 {
		return fresh, nil
	}
	last, err := b.lastMessage(ctx, b.historyName(), b.historySubject(q.Name, m.position))
	if errors.Is(err, mq.ErrNotFound) && m.release2 {
		// Release 2 stored no history. Its failures must not count as deliveries without an answer.
		if fresh.attempt = m.Attempt - 1; q.MaxFailures != mq.Unlimited {
			fresh.attempt = min(fresh.attempt, q.MaxFailures)
		}
		fresh.failures = fresh.attempt
	}
	if err != nil {
		return fresh, ignoreMissing(err)
	}
	h, err := decodeHistory(last.Data)
	if err != nil {
		b.warn(ctx, "jetstream: the history of a message cannot be read, so its failures count as time-outs", q.Name, m, err)
	}
	if err != nil || h.attempt >= m.Attempt {
		h = fresh
	}
	h.sequence = last.Sequence
	return h, nil
}

// remember stores the history of a message whose present delivery ends.
func (b *Broker) remember(ctx context.Context, m *fetched, h history) error {
	h.attempt = m.Attempt
	message := &nats.Msg{Subject: b.historySubject(m.Queue, m.position), Header: nats.Header{}, Data: h.encode()}
	expireAfter(message, m.ttl)
	return b.store(ctx, message)
}

// purgeHistories removes the histories of all messages of a queue.
func (b *Broker) purgeHistories(ctx context.Context, e *entry) error {
	if e.Queue == nil || e.Queue.AtMostOnce {
		return nil
	}
	return ignoreMissing(b.query(ctx, func(ctx context.Context) error {
		_, err := b.callStream(ctx, "PURGE", b.historyName(), map[string]any{"filter": b.historySubject(e.Name, "*")})
		return err
	}))
}
