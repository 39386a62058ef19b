package jetstream

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie/consensus/mq"
)

// provisioner creates and changes the streams of one Declare.
type provisioner struct {
	*Broker
	before  entries // the catalog before the Declare
	updated bool    // a stream that existed has changed; a new stream is invisible until the catalog names it
}

// provide fits the streams to an entry.
func (p *provisioner) provide(ctx context.Context, e *entry) error {
	if e.Log != nil {
		return p.provideLog(ctx, e)
	}
	successor, err := p.needsSuccessor(ctx, e.Name)
	if err != nil {
		return err
	}
	err = p.provideStream(ctx, e, 0, func(cfg *natsjs.StreamConfig, old *natsjs.StreamInfo) {
		configureQueue(cfg, old, e, successor)
	})
	if err != nil {
		return err
	}
	return p.query(ctx, func(ctx context.Context) error {
		_, err := p.js.CreateOrUpdateConsumer(ctx, p.streamName(e.Name, 0), consumerConfig(e.Queue, successor))
		return err
	})
}

// restoreDeadLetters creates the stream of a declared dead-letter queue again, if an operator has deleted it.
func (p *provisioner) restoreDeadLetters(ctx context.Context, q *mq.Queue) error {
	if q == nil || p.before.index(q.DeadLetter) < 0 {
		return nil
	}
	if _, err := p.streamInfo(ctx, p.streamName(q.DeadLetter, 0)); !errors.Is(err, mq.ErrNotFound) {
		return err
	}
	return p.provide(ctx, p.before[p.before.index(q.DeadLetter)])
}

func consumerConfig(q *mq.Queue, successor bool) natsjs.ConsumerConfig {
	cfg := natsjs.ConsumerConfig{Durable: consumerName, AckWait: q.AckWait, MaxAckPending: -1, MaxWaiting: 1 << 16}
	if successor {
		cfg.Metadata = map[string]string{successorKey: "true"}
	}
	return cfg
}

// configureQueue gives the stream the TTL and the limits of the queue, which saves the publishers a round trip.
// But it keeps a looser setting of an existing stream if the server could otherwise delete messages.
func configureQueue(cfg *natsjs.StreamConfig, old *natsjs.StreamInfo, e *entry, successor bool) {
	q := e.Queue
	cfg.Retention, cfg.Discard, cfg.AllowMsgTTL = natsjs.WorkQueuePolicy, natsjs.DiscardNew, true
	cfg.MaxMsgs, cfg.MaxBytes, cfg.MaxAge = int64(q.MaxMessages), q.MaxBytes, 0
	if q.TTL > 0 && !e.Ageless {
		cfg.MaxAge = max(q.TTL, minAge)
	}
	if old == nil {
		if successor { // A response to a delivery names only the stream and the sequence, so it could hit a message of the new queue.
			cfg.FirstSeq = uint64(time.Now().UnixMicro())
		}
		return
	}
	cfg.FirstSeq = old.Config.FirstSeq
	// Even an empty stream may get messages before the update arrives.
	cfg.MaxMsgs, cfg.MaxBytes = looser(old.Config.MaxMsgs, cfg.MaxMsgs), looser(old.Config.MaxBytes, cfg.MaxBytes)
	cfg.MaxAge = looser(old.Config.MaxAge, cfg.MaxAge)
}

// liftMaxAge prepares a queue for a message with a longer TTL. The server spares a message that never expires only while it
// runs. At a restart it applies MaxAge to all messages.
//
// An update of a stream overwrites a concurrent update. So the change goes through the catalog, which makes the loser repeat.
// The loser may crash instead, so each message checks the stream.
func (b *Broker) liftMaxAge(ctx context.Context, target *entry) error {
	if info, err := b.streamInfo(ctx, b.streamName(target.Name, 0)); err != nil || target.Ageless && info.Config.MaxAge == 0 {
		return err
	}
	err := b.update(ctx, func(all entries) (entries, error) {
		i := all.index(target.Name)
		if i < 0 || all[i].Queue == nil {
			return nil, notDeclared(target.Name)
		}
		old, err := b.streamInfo(ctx, b.streamName(target.Name, 0))
		if err != nil {
			return nil, err
		}
		e := &entry{Name: target.Name, Queue: all[i].Queue, Filter: all[i].Filter, Ends: all[i].Ends, Ageless: true}
		cfg, p := old.Config, provisioner{Broker: b}
		configureQueue(&cfg, old, e, false)
		if err = p.updateStream(ctx, old.Config, cfg); err == nil && !p.updated && all[i].Ageless {
			err = errLifted
		}
		return all.put(e), err
	})
	if errors.Is(err, errLifted) {
		return nil
	}
	return err
}

var errLifted = errors.New("another publisher was faster")

// looser returns the limit that allows more. A limit below 1 means no limit, and becomes 0.
func looser[T ~int64](a, b T) T {
	if a <= 0 || b <= 0 {
		return 0
	}
	return max(a, b)
}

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
		err := p.provideStream(ctx, e, i, func(cfg *natsjs.StreamConfig, old *natsjs.StreamInfo) {
			if configureLog(cfg, e.Log); old != nil {
				cfg.FirstSeq = old.Config.FirstSeq
			} else if p.before.index(e.Name) >= 0 { // An operator has deleted the stream, and readers must notice the gap.
				cfg.FirstSeq = uint64(time.Now().UnixMicro())
			}
		})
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
	if sameSettings(old, cfg) { // An update could undo a concurrent change.
		return nil
	}
	err := p.change(ctx, p.resending(func(ctx context.Context) error {
		_, err := p.js.UpdateStream(ctx, cfg)
		return err
	}))
	p.updated = p.updated || err == nil
	return err
}

// sameSettings compares the settings that this package makes. The server writes a missing limit as -1.
func sameSettings(a, b natsjs.StreamConfig) bool {
	settings := func(c natsjs.StreamConfig) [10]any {
		return [...]any{
			c.Description, max(c.Replicas, 1), c.Discard, c.AllowAtomicPublish, c.AllowMsgTTL,
			c.MaxAge, max(c.MaxMsgs, 0), max(c.MaxBytes, 0), max(c.MaxMsgSize, 0), max(c.MaxMsgsPerSubject, 0),
		}
	}
	return settings(a) == settings(b) && slices.Equal(a.Subjects, b.Subjects)
}

func (b *Broker) createStream(ctx context.Context, cfg natsjs.StreamConfig) error {
	return b.query(ctx, func(ctx context.Context) error {
		_, err := b.js.CreateStream(ctx, cfg)
		return err
	})
}
