package jetstream

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie/consensus/mq"
)

// fewRecords is the most records for which single requests cost less than a consumer.
const fewRecords = 8

// Read returns records of a log. It sees every record whose Commit returned before the call.
func (b *Broker) Read(ctx context.Context, r mq.Read) ([]mq.Record, error) {
	if err := r.Validate(); err != nil {
		return nil, err
	}
	r.Max = min(cmp.Or(r.Max, mq.DefaultReadMax), maxFetch)
	rd := reader{Broker: b, want: r, stream: b.streamName(r.Log, r.Partition)}
	defer rd.dropConsumer(ctx)
	err := poll(ctx, r.Wait, func(wait time.Duration) (bool, error) {
		err := rd.round(ctx, wait)
		return len(rd.records) > 0, err // After the records, the next Read meets any error again.
	})
	return rd.records, err
}

// reader is one call of Read.
type reader struct {
	*Broker
	want     mq.Read // From follows the records
	stream   string
	compact  bool
	consumer *natsjs.ConsumerInfo // nil until a pull needs it
	records  []mq.Record
}

// round reads the stored records, or else waits for one. A consumer is fast, but may run on a replica that lags. So the leader
// says where the partition ends, and supplies the records that the consumer lacks.
func (r *reader) round(ctx context.Context, wait time.Duration) error {
	state, err := r.check(ctx)
	if err != nil {
		return err
	}
	next := func() uint64 { return max(r.want.From, state.FirstSeq, 1) }
	if next()+fewRecords <= state.LastSeq && r.want.Max > fewRecords {
		r.dropConsumer(ctx)
		messages, _ := r.pullFrom(ctx, next(), r.want.Max, 0) // the leader makes up for a failure
		if err := r.add(messages...); err != nil {
			return err
		}
	}
	for next() <= state.LastSeq && len(r.records) < r.want.Max {
		m, err := r.nextMessage(ctx, r.stream, next())
		if err != nil {
			if err = ignoreMissing(err); err != nil {
				return err
			}
			break
		}
		header, _ := nats.DecodeHeadersMsg(m.Header) // a message without a valid header is foreign
		if err := r.add(newFetched(m.Subject, header, m.Data, m.Sequence, m.Time)); err != nil {
			return err
		}
	}
	if len(r.records) > 0 || wait == 0 {
		return nil
	}
	messages, err := r.pullFrom(ctx, next(), 1, wait)
	return cmp.Or(r.add(messages...), err)
}

// check returns the state of the partition, if the position is within it.
func (r *reader) check(ctx context.Context) (state natsjs.StreamState, err error) {
	e, err := r.find(ctx, r.want.Log)
	switch {
	case err != nil:
		return state, err
	case e.Log == nil:
		return state, fmt.Errorf("%w: %q is a queue", mq.ErrNotFound, e.Name)
	case r.want.Partition >= e.partitions():
		return state, invalid("Read.Partition is %d, and log %q has %d partitions", r.want.Partition, e.Name, e.partitions())
	}
	info, err := r.streamInfo(ctx, r.stream)
	if err != nil {
		return state, err
	}
	if end := info.State.LastSeq + 1; r.want.From > end {
		return state, invalid("Read.From is %d, and the partition ends at %d", r.want.From, end)
	}
	r.compact = e.Log.Compact
	return info.State, r.truncation(info.State.FirstSeq)
}

// truncation reports a gap before a position. In a log without compaction only retention makes gaps.
func (r *reader) truncation(position uint64) error {
	if !r.compact && r.want.From != 0 && r.want.From < position {
		return &mq.TruncatedError{Log: r.want.Log, Partition: r.want.Partition, Oldest: position}
	}
	return nil
}

func (r *reader) add(messages ...fetched) error {
	for _, m := range messages {
		if m.position < r.want.From {
			continue
		}
		if err := r.truncation(m.position); err != nil {
			return err
		}
		if m.newer() {
			return m.fault
		}
		r.records = append(r.records, mq.Record{Message: m.Message, Partition: r.want.Partition, Position: m.position, Time: m.Time})
		r.want.From = m.position + 1
	}
	return nil
}

// pullFrom pulls from the consumer of the call. A new consumer starts at the position.
func (r *reader) pullFrom(ctx context.Context, position uint64, limit int, wait time.Duration) ([]fetched, error) {
	if r.consumer == nil {
		err := r.query(ctx, func(ctx context.Context) error {
			consumer, err := r.js.CreateConsumer(ctx, r.stream, natsjs.ConsumerConfig{
				DeliverPolicy: natsjs.DeliverByStartSequencePolicy, OptStartSeq: position, AckPolicy: natsjs.AckNonePolicy,
				MemoryStorage: true, Replicas: 1, InactiveThreshold: time.Minute,
			})
			if err == nil {
				r.consumer = consumer.CachedInfo()
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	messages, err := r.pull(r.consumer, limit, wait)
	if err != nil {
		r.dropConsumer(ctx) // It may have passed a record that was lost.
	}
	return messages, err
}

// dropConsumer waits only briefly for the server, because an idle consumer expires.
func (r *reader) dropConsumer(ctx context.Context) {
	if r.consumer == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxPull)
	defer cancel()
	_ = r.js.DeleteConsumer(ctx, r.stream, r.consumer.Name)
	r.consumer = nil
}
