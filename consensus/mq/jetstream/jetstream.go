package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/notice"
)

// Config says where the streams are.
type Config struct {
	JetStream natsjs.JetStream // required; the Broker does not close its connection
	Prefix    string           // the prefix of all streams and subjects: up to 32 letters, digits and "-"; default "mq"
	Timeout   time.Duration    // limits each request to NATS; default 10 s, or JetStream's default timeout if that is longer
	Log       *slog.Logger     // gets rare warnings about messages that Take sets aside; default slog.Default from Warn up

	// Replicas is the number of replicas of each stream. A new Prefix defaults to 3 on a cluster, and to 1 on a single server.
	// An existing Prefix keeps its number. Set it for a cluster of two servers.
	Replicas int
}

// Broker is an [mq.Broker] on JetStream. It is safe for concurrent use, and needs no Close.
type Broker struct {
	cfg      Config
	js       natsjs.JetStream
	cached   atomic.Pointer[catalog]
	inFlight *flights
	warnings notice.Limiter
}

var (
	_           mq.Broker = (*Broker)(nil)
	validPrefix           = regexp.MustCompile(`^[A-Za-z0-9-]{1,32}$`)
)

// New makes a Broker, and creates the two shared streams if they are missing. Brokers with one Prefix share their queues and logs.
func New(ctx context.Context, cfg Config) (*Broker, error) {
	switch cfg.Prefix = cmp.Or(cfg.Prefix, "mq"); {
	case cfg.JetStream == nil:
		return nil, invalid("Config.JetStream is required")
	case !validPrefix.MatchString(cfg.Prefix):
		return nil, invalid("Config.Prefix %.64q does not match %v", cfg.Prefix, validPrefix)
	case cfg.Replicas < 0 || cfg.Replicas > 5:
		return nil, invalid("Config.Replicas is %d, and must be from 1 to 5", cfg.Replicas)
	case cfg.Timeout < 0:
		return nil, invalid("Config.Timeout is %v, and must not be negative", cfg.Timeout)
	}
	cfg.Timeout = cmp.Or(cfg.Timeout, max(10*time.Second, cfg.JetStream.Options().DefaultTimeout))
	cfg.Log = notice.Log(cfg.Log)
	b := &Broker{cfg: cfg, js: cfg.JetStream, inFlight: newFlights()}
	b.cached.Store(new(catalog))
	if cfg.Replicas == 0 {
		if err := b.chooseReplicas(ctx); err != nil {
			return nil, err
		}
	}
	if err := b.createCatalog(ctx); err != nil {
		return nil, err
	}
	if err := b.createHistories(ctx); err != nil {
		return nil, err
	}
	return b, nil
}

// chooseReplicas sets the default of Config.Replicas. It tries three replicas, because only JetStream knows whether it is a
// cluster: the connected server may be a leaf node. A cluster that lacks servers is an error, since they may only be down.
func (b *Broker) chooseReplicas(ctx context.Context) error {
	for _, name := range []string{b.catalogName(), b.historyName()} {
		info, err := b.streamInfo(ctx, name)
		if errors.Is(err, mq.ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		b.cfg.Replicas = max(info.Config.Replicas, 1)
		if b.cfg.Replicas == 1 && info.Cluster != nil && info.Cluster.Name != "" {
			b.cfg.Log.WarnContext(ctx, "jetstream: the streams have one replica on a cluster, so a lost disk loses messages; "+
				"give both shared streams three replicas and declare all queues and logs again, or set Config.Replicas to 1",
				"declarations", b.catalogName(), "histories", b.historyName())
		}
		return nil
	}
	b.cfg.Replicas = 3
	err := b.createCatalog(ctx)
	if api, ok := errors.AsType[*natsjs.APIError](err); ok && api.ErrorCode == codeNoReplicas {
		b.cfg.Replicas = 1
		return nil
	}
	return err
}

func (b *Broker) createCatalog(ctx context.Context) error {
	return b.createShared(ctx, natsjs.StreamConfig{Name: b.catalogName(), MaxMsgs: 1})
}

func (b *Broker) createHistories(ctx context.Context) error {
	name := b.historyName()
	return b.createShared(ctx, natsjs.StreamConfig{Name: name, Subjects: []string{name + ".>"}, MaxMsgsPerSubject: 1, AllowMsgTTL: true})
}

func (b *Broker) createShared(ctx context.Context, stream natsjs.StreamConfig) error {
	stream.Replicas = b.cfg.Replicas
	if err := b.createStream(ctx, stream); err != nil {
		return fmt.Errorf("%w (stream %s with Config.Replicas %d)", err, stream.Name, b.cfg.Replicas)
	}
	return nil
}

func (b *Broker) warn(ctx context.Context, text, queue string, m *fetched, err error) {
	if b.warnings.Due(queue + " " + text) {
		b.cfg.Log.WarnContext(ctx, text, "queue", queue, "stream", b.streamName(queue, 0), "sequence", m.position, "err", err)
	}
}

// Inspect describes a queue or log.
func (b *Broker) Inspect(ctx context.Context, name string) (info mq.Info, err error) {
	e, err := b.find(ctx, name)
	if err != nil {
		return info, err
	}
	for i := range e.partitions() {
		stream, err := b.streamInfo(ctx, b.streamName(name, i))
		if err != nil {
			return mq.Info{}, err
		}
		state := stream.State
		info.Depth += int(state.Msgs)
		info.Bytes += int64(state.Bytes)
		if e.Log != nil {
			info.Partitions = append(info.Partitions, mq.PartitionInfo{Oldest: max(state.FirstSeq, 1), End: state.LastSeq + 1})
		} else {
			info.Accepted = state.LastSeq + 1 - max(stream.Config.FirstSeq, 1)
		}
		if state.Msgs > 0 {
			info.OldestAge = max(info.OldestAge, time.Since(state.FirstTime))
		}
	}
	if e.Log != nil {
		l := *e.Log
		l.Topics = slices.Clone(l.Topics)
		info.Declaration = l
		return info, nil
	}
	consumer, err := b.openConsumer(ctx, e)
	if err != nil {
		return mq.Info{}, err
	}
	q := *e.Queue
	q.Topics = slices.Clone(q.Topics)
	info.Declaration, info.InFlight = q, min(consumer.NumAckPending, info.Depth)
	info.Waiting = info.Depth - info.InFlight
	return info, nil
}
