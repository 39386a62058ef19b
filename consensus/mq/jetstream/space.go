package jetstream

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

const (
	// recordOverhead is the bytes that a stream counts for a message beside its subject, header and data.
	recordOverhead = 34
	// deadLetterReserve is the most bytes that a message gains as a dead letter: an escaped error and three headers.
	deadLetterReserve = 3*maxReasonBytes + 200
)

// size returns the bytes that the messages take in their stream.
func (w *write) size() (bytes int64) {
	for _, m := range w.messages {
		bytes += int64(recordOverhead + m.Size())
	}
	return bytes
}

// checkSize rejects messages that their queue or log could not keep even if it were empty.
func (w *write) checkSize(maxPayload int64) error {
	q, l := w.target.Queue, w.target.Log
	maxHeader := math.MaxUint16
	if q != nil && q.DeadLetter != "" {
		maxPayload, maxHeader = maxPayload-deadLetterReserve, maxHeader-deadLetterReserve
	}
	for _, m := range w.messages {
		if size := m.Size() - len(m.Subject) - len(m.Data); size > maxHeader { // The format has no place for fields in the body.
			return unsupported("a Message whose escaped fields take %d bytes, over the %d bytes of a header", size, maxHeader)
		}
		if size := int64(m.Size() - len(m.Subject)); size > maxPayload {
			return fmt.Errorf("%w: Message is %w: it takes %d bytes, and the server's max_payload leaves %d",
				mq.ErrInvalid, coterie.ErrTooLarge, size, maxPayload)
		}
		if size := int64(recordOverhead + m.Size()); l != nil && l.MaxBytes > 0 && size > l.MaxBytes {
			return unsupported("a record of %d bytes in log %q, whose Log.MaxBytes is %d", size, l.Name, l.MaxBytes)
		}
	}
	if q != nil && !w.fits(0, 0) {
		return fmt.Errorf("jetstream: Batch is %w for queue %q: it has %d messages of %d bytes, MaxMessages is %d, and MaxBytes is %d",
			coterie.ErrTooLarge, q.Name, len(w.messages), w.size(), q.MaxMessages, q.MaxBytes)
	}
	return nil
}

// fits reports whether a queue with so many messages and bytes has room for the write.
func (w *write) fits(messages, bytes uint64) bool {
	q := w.target.Queue
	return (q.MaxMessages == 0 || int(messages)+len(w.messages) <= q.MaxMessages) &&
		(q.MaxBytes == 0 || int64(bytes)+w.size() <= q.MaxBytes)
}

// errDuplicate says that a queue holds a message with the ID.
var errDuplicate = errors.New("jetstream: duplicate")

// checkSpace returns the last sequence of a queue that had room for the write at this sequence.
func (b *Broker) checkSpace(ctx context.Context, w *write) (last uint64, err error) {
	info, err := b.streamInfo(ctx, w.stream)
	if err != nil {
		return 0, err
	}
	q := w.target.Queue
	w.target.serverLimits.Store(max(info.Config.MaxMsgs, 0) == int64(q.MaxMessages) && max(info.Config.MaxBytes, 0) == q.MaxBytes)
	if w.conditional {
		if _, err := b.lastMessage(ctx, w.stream, w.messages[0].Subject); err == nil {
			return 0, errDuplicate
		} else if ignoreMissing(err) != nil {
			return 0, err
		}
	}
	if !w.fits(info.State.Msgs, info.State.Bytes) {
		return 0, fmt.Errorf("jetstream: %w: queue %q is full: MaxMessages is %d, and MaxBytes is %d",
			coterie.ErrOverloaded, q.Name, q.MaxMessages, q.MaxBytes)
	}
	return info.State.LastSeq, nil
}

// sendWithinLimits writes to a queue whose stream may lack the limits. The write fails if another write came after the check.
func (b *Broker) sendWithinLimits(ctx context.Context, w *write) (uint64, error) {
	for earlier, end := 0, time.Now().Add(b.cfg.Timeout); time.Now().Before(end); earlier++ {
		last, err := b.checkSpace(ctx, w)
		if err != nil {
			return 0, err
		}
		if w.target.serverLimits.Load() {
			w.messages[0].Header.Del(natsjs.ExpectedLastSeqHeader)
			return b.send(ctx, w)
		}
		expectLast(w.messages[0], last)
		if sequence, err := b.send(ctx, w); !errors.Is(err, mq.ErrConflict) {
			return sequence, err
		}
		_ = pauses().Wait(ctx, earlier) // the next request reports the end of ctx
	}
	return 0, fmt.Errorf("jetstream: %w: other publishers to queue %q were faster for Config.Timeout, %v",
		coterie.ErrOverloaded, w.target.Name, b.cfg.Timeout)
}
