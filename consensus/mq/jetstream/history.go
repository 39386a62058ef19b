package jetstream

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	timedOut = "no acknowledgement within AckWait"
	// lastChanceMark ends a LastError, as in a Store. It makes mq.Work run the delivery alone.
	lastChanceMark = "; the next time-out is final"
)

// history says how the deliveries of a message ended, up to an attempt, because the server only counts them. Take stores each
// repeated delivery as a timeout, and a Retry or Release corrects that. So the missing attempts were lost, or were made without a history.
type history struct {
	attempt, failures, timeouts int
	lastError                   string

	sequence uint64 // in the stream of histories; 0 if no history is stored
}

func (b *Broker) historyName() string { return b.cfg.Prefix + "_histories" }

// historySubject includes the time of the message, because a deleted queue may have left its histories behind.
func (b *Broker) historySubject(m *fetched) string {
	return fmt.Sprintf("%s.%s.%d-%d", b.historyName(), digest(m.Queue), m.position, m.Time.UnixNano())
}

func (h history) encode() []byte {
	data := []byte{format}
	for _, n := range []int{h.attempt, h.failures, h.timeouts} {
		data = wire.AppendUvarint(data, uint64(n))
	}
	return wire.AppendString(data, h.lastError)
}

func decodeHistory(data []byte) (history, error) {
	if err := checkFormat(string(data), "history"); err != nil {
		return history{}, err
	}
	r := wire.NewReader(data[1:])
	h := history{attempt: int(r.Uvarint()), failures: int(r.Uvarint()), timeouts: int(r.Uvarint()), lastError: string(r.Bytes())}
	return h, r.Done()
}

// timeOut returns the history after one more delivery without a response.
func (h history) timeOut() history {
	h.timeouts, h.lastError = h.timeouts+1, timedOut
	return h
}

// recall returns the history of a message before its current delivery.
func (b *Broker) recall(ctx context.Context, q *mq.Queue, m *fetched) (history, error) {
	h := history{lastError: m.LastError}
	if m.Attempt == 1 {
		return h, nil
	}
	last, err := b.lastMessage(ctx, b.historyName(), b.historySubject(m))
	if ignoreMissing(err) != nil {
		return h, err
	}
	if err == nil {
		if stored, err := decodeHistory(last.Data); err != nil {
			b.warn(ctx, "jetstream: the history of a message cannot be read, so its attempts count as failures", q.Name, m, err)
		} else if stored.attempt < m.Attempt {
			h = stored
		}
	}
	h.sequence = last.Sequence
	if m.Attempt == 2 && h.attempt == 0 { // Take stores nothing for a first delivery.
		return h.timeOut(), nil
	}
	// The missing attempts count as failures up to MaxFailures, and then as timeouts.
	h.failures += m.Attempt - 1 - h.attempt
	if excess := min(h.failures-q.MaxFailures, m.Attempt-1-h.attempt); excess > 0 && q.MaxFailures != mq.Unlimited {
		h.failures, h.timeouts, h.lastError = h.failures-excess, h.timeouts+excess, timedOut
	}
	return h, nil
}

// remember stores the history of a message up to its current delivery, and returns the sequence of the history.
func (b *Broker) remember(ctx context.Context, m *fetched, h history) (uint64, error) {
	h.attempt = m.Attempt
	message := &nats.Msg{Subject: b.historySubject(m), Header: nats.Header{}, Data: h.encode()}
	expireAfter(message, m.ttl)
	return b.storeHistory(ctx, message)
}

// storeHistory publishes to the stream of histories. It creates the stream again if an operator has deleted it.
func (b *Broker) storeHistory(ctx context.Context, m *nats.Msg) (uint64, error) {
	w := &write{messages: []*nats.Msg{m}}
	sequence, err := b.send(ctx, w)
	if !b.lostStream(ctx, b.historyName(), err) {
		return sequence, err
	}
	if err := b.createHistories(ctx); err != nil {
		return 0, err
	}
	return b.send(ctx, w)
}

// purgeHistories removes the histories of all messages of a queue.
func (b *Broker) purgeHistories(ctx context.Context, e *entry) error {
	if e.Queue == nil || e.Queue.AtMostOnce {
		return nil
	}
	return ignoreMissing(b.query(ctx, func(ctx context.Context) error {
		_, err := b.callStream(ctx, "PURGE", b.historyName(), map[string]any{"filter": b.historyName() + "." + digest(e.Name) + ".*"})
		return err
	}))
}
