package jetstream

import (
	"context"
	"errors"
	"math"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie/consensus/mq"
)

// provisioner creates and changes the streams of one Declare.
type provisioner struct {
	*Broker
	updated bool // a stream that existed has changed; a new stream is invisible until the catalog names it
}

// provide fits the streams to an entry, and notes in the entry how they differ from it.
func (p *provisioner) provide(ctx context.Context, e *entry, takesDeadLetters bool) error {
	if e.Log != nil {
		return p.provideLog(ctx, e)
	}
	err := p.provideStream(ctx, e, 0, func(cfg *natsjs.StreamConfig, old *natsjs.StreamInfo) {
		configureQueue(cfg, old, e, takesDeadLetters)
	})
	if err != nil {
		return err
	}
	return p.query(ctx, func(ctx context.Context) error {
		_, err := p.js.CreateOrUpdateConsumer(ctx, p.streamName(e.Name, 0), consumerConfig(e.Queue))
		return err
	})
}

func consumerConfig(q *mq.Queue) natsjs.ConsumerConfig {
	return natsjs.ConsumerConfig{Durable: consumerName, AckWait: q.AckWait, MaxAckPending: -1, MaxWaiting: 1 << 16}
}

// configureQueue never tightens a setting of an existing stream, because the server would then delete messages.
func configureQueue(cfg *natsjs.StreamConfig, old *natsjs.StreamInfo, e *entry, takesDeadLetters bool) {
	cfg.Retention, cfg.Discard, cfg.AllowMsgTTL = natsjs.WorkQueuePolicy, natsjs.DiscardNew, true
	// An answer to a delivery names only the stream and the sequence. So a queue must not reuse the sequences of a deleted queue.
	cfg.FirstSeq = uint64(time.Now().UnixMicro())
	messages, bytes, tighter := int64(e.Queue.MaxMessages), e.Queue.MaxBytes, false
	if old != nil {
		cfg.FirstSeq = old.Config.FirstSeq
		tighter = tightens(old.Config.MaxMsgs, messages) || tightens(old.Config.MaxBytes, bytes)
		if old.State.Msgs > 0 {
			cfg.MaxAge = old.Config.MaxAge // The messages of release 2 have no TTL of their own.
		}
	}
	if e.StreamAge = nil; cfg.MaxAge != e.Queue.TTL {
		e.StreamAge = new(cfg.MaxAge)
	}
	if e.ClientLimits = e.limited() && (tighter || takesDeadLetters); !e.ClientLimits {
		cfg.MaxMsgs, cfg.MaxBytes = messages, bytes
	}
}

// tightens compares two limits. A limit below 1 is no limit.
func tightens(old, limit int64) bool { return limit > 0 && (old <= 0 || limit < old) }

func (p *provisioner) provideLog(ctx context.Context, e *entry) error {
	for i := 0; i < e.partitions() && e.Log.MaxBytes > 0; i++ {
		stream := p.streamName(e.Name, i)
		newest, err := p.lastMessage(ctx, stream, stream+".*")
		if ignoreMissing(err) != nil {
			return err
		}
		if size := recordOverhead + len(newest.Subject) + len(newest.Header) + len(newest.Data); err == nil && int64(size) > e.Log.MaxBytes {
			return unsupported("Log.MaxBytes is %d, and the newest record of partition %d takes %d bytes", e.Log.MaxBytes, i, size)
		}
	}
	for i := range e.partitions() {
		err := p.provideStream(ctx, e, i, func(cfg *natsjs.StreamConfig, _ *natsjs.StreamInfo) { configureLog(cfg, e.Log) })
		if err != nil {
			return err
		}
	}
	return nil
}

func configureLog(cfg *natsjs.StreamConfig, l *mq.Log) {
	cfg.MaxAge, cfg.MaxMsgs, cfg.MaxBytes = l.MaxAge, int64(l.MaxMessages), l.MaxBytes
	if l.Compact {
		cfg.MaxMsgsPerSubject = 1
	}
	// A larger record would empty the partition. Publishers check the size too, but may know an older MaxBytes.
	if l.MaxBytes > 0 && l.MaxBytes <= math.MaxInt32 {
		cfg.MaxMsgSize = max(1, int32(l.MaxBytes)-int32(recordOverhead+len(cfg.Name+"."+digest(""))))
	}
}

// provideStream creates or updates one stream. The function configure gets nil for a new stream.
func (p *provisioner) provideStream(
	ctx context.Context, e *entry, partition int, configure func(*natsjs.StreamConfig, *natsjs.StreamInfo),
) error {
	name := p.streamName(e.Name, partition)
	for earlier := 0; ; earlier++ {
		old, err := p.streamInfo(ctx, name)
		if ignoreMissing(err) != nil {
			return err
		}
		cfg := natsjs.StreamConfig{
			Name: name, Subjects: []string{name + ".*"}, Description: e.Name, Replicas: p.cfg.Replicas, AllowAtomicPublish: true,
		}
		if configure(&cfg, old); old != nil {
			return p.updateStream(ctx, old.Config, cfg)
		}
		err = p.createStream(ctx, cfg)
		if !errors.Is(err, natsjs.ErrStreamNameAlreadyInUse) || earlier == maxRepeats {
			return err
		}
		_ = pauses().Wait(ctx, earlier) // Another Declare was faster.
	}
}

func (p *provisioner) updateStream(ctx context.Context, old, cfg natsjs.StreamConfig) error {
	if old.Retention != cfg.Retention || (old.MaxMsgsPerSubject > 0) != (cfg.MaxMsgsPerSubject > 0) {
		return invalid("Name %q has the stream %s from a Declare of another kind; if Inspect does not know the name, delete the stream",
			cfg.Description, cfg.Name)
	}
	err := p.change(ctx, p.resending(func(ctx context.Context) error {
		_, err := p.js.UpdateStream(ctx, cfg)
		return err
	}))
	p.updated = p.updated || err == nil
	return err
}

func (b *Broker) createStream(ctx context.Context, cfg natsjs.StreamConfig) error {
	return b.query(ctx, func(ctx context.Context) error {
		_, err := b.js.CreateStream(ctx, cfg)
		return err
	})
}
