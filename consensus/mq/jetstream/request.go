package jetstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
)

// maxRepeats bounds the repeats of a request after brief errors. Their pauses add up to about one second.
const maxRepeats = 11

func pauses() backoff.Policy {
	return backoff.Policy{First: 2 * time.Millisecond, Longest: 250 * time.Millisecond}
}

// query sends a request that has no effect for the caller, and whose repeat is harmless.
func (b *Broker) query(ctx context.Context, send func(context.Context) error) error {
	return b.request(ctx, coterie.ErrNoQuorum, b.resending(send))
}

// resending repeats a request twice within its time limit. A cluster drops requests silently while a stream elects its leader.
func (b *Broker) resending(send func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, timeout := range []time.Duration{b.cfg.Timeout / 10, b.cfg.Timeout / 4} {
			try, cancel := context.WithTimeout(ctx, timeout)
			err := send(try)
			if cancel(); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
				return err
			}
		}
		return send(ctx)
	}
}

// change sends a request that may take effect even if its response is lost.
func (b *Broker) change(ctx context.Context, send func(context.Context) error) error {
	return b.request(ctx, coterie.ErrUnknownOutcome, send)
}

// request gives a request its time limit, and translates its error. The client library sets no limit if ctx has a deadline.
func (b *Broker) request(ctx context.Context, unknown error, send func(context.Context) error) error {
	for earlier := 0; ctx.Err() == nil; earlier++ {
		if b.js.Conn().IsClosed() {
			return fmt.Errorf("jetstream: %w: %w", coterie.ErrClosed, nats.ErrConnectionClosed)
		}
		limited, cancel := context.WithTimeout(ctx, b.cfg.Timeout)
		err := send(limited)
		if cancel(); errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			err = fmt.Errorf("%w: no response within Config.Timeout, %v", nats.ErrTimeout, b.cfg.Timeout)
		}
		if !brief(err) || earlier == maxRepeats {
			return translate(err, unknown)
		}
		_ = pauses().Wait(ctx, earlier) // the loop reports the end of ctx
	}
	return ctx.Err()
}

// apiSubject returns the subject of a request to JetStream.
func (b *Broker) apiSubject(words ...string) string {
	options := b.js.Options()
	prefix := strings.TrimSuffix(cmp.Or(options.APIPrefix, natsjs.DefaultAPIPrefix), ".")
	if options.Domain != "" {
		prefix = "$JS." + options.Domain + ".API"
	}
	return prefix + "." + strings.Join(words, ".")
}

// stored is a message in a response of JetStream.
type stored struct {
	Subject  string    `json:"subject"`
	Sequence uint64    `json:"seq"`
	Header   []byte    `json:"hdrs"`
	Data     []byte    `json:"data"`
	Time     time.Time `json:"time"`
}

// callStream calls a method of a stream. The client library would need a second request, and drops the code of some errors.
func (b *Broker) callStream(ctx context.Context, method, stream string, arguments map[string]any) (stored, error) {
	var response struct {
		Error   *natsjs.APIError `json:"error"`
		Message stored           `json:"message"`
	}
	data, err := json.Marshal(arguments)
	if err != nil {
		return stored{}, err
	}
	m, err := b.js.Conn().RequestWithContext(ctx, b.apiSubject("STREAM", method, stream), data)
	if err != nil {
		return stored{}, err
	}
	if err = json.Unmarshal(m.Data, &response); err == nil && response.Error != nil {
		err = response.Error
	}
	return response.Message, err
}

func (b *Broker) getMessage(ctx context.Context, stream string, which map[string]any) (m stored, err error) {
	err = b.query(ctx, func(ctx context.Context) (err error) {
		m, err = b.callStream(ctx, "MSG.GET", stream, which)
		return err
	})
	return m, err
}

// lastMessage asks the leader of a stream for the newest message of a subject. Without one the error is mq.ErrNotFound.
func (b *Broker) lastMessage(ctx context.Context, stream, subject string) (stored, error) {
	return b.getMessage(ctx, stream, map[string]any{"last_by_subj": subject})
}

// nextMessage asks the leader of a stream for the first message from a sequence on. Without one the error is mq.ErrNotFound.
func (b *Broker) nextMessage(ctx context.Context, stream string, from uint64) (stored, error) {
	return b.getMessage(ctx, stream, map[string]any{"seq": from, "next_by_subj": ">"})
}

// removeMessage returns when the leader of the stream has removed the message. All other callers get mq.ErrNotFound.
func (b *Broker) removeMessage(ctx context.Context, stream string, sequence uint64) error {
	return b.change(ctx, func(ctx context.Context) error {
		_, err := b.callStream(ctx, "MSG.DELETE", stream, map[string]any{"seq": sequence, "no_erase": true})
		return err
	})
}

// store publishes one message.
func (b *Broker) store(ctx context.Context, m *nats.Msg) error {
	return b.change(ctx, func(ctx context.Context) error {
		_, err := b.publishOnce(ctx, m)
		return err
	})
}

func (b *Broker) publishOnce(ctx context.Context, m *nats.Msg) (sequence uint64, err error) {
	ack, err := b.js.PublishMsg(ctx, m, natsjs.WithRetryAttempts(0))
	if err != nil {
		return 0, err
	}
	return ack.Sequence, nil
}

// lostStream reports whether a publish has failed because its stream is deleted. The error alone looks like an outage.
func (b *Broker) lostStream(ctx context.Context, stream string, err error) bool {
	if !unheard(err) {
		return false
	}
	_, err = b.streamInfo(ctx, stream)
	return errors.Is(err, natsjs.ErrStreamNotFound)
}

// streamInfo returns the leader's view of a stream.
func (b *Broker) streamInfo(ctx context.Context, stream string) (info *natsjs.StreamInfo, err error) {
	err = b.query(ctx, func(ctx context.Context) error {
		s, err := b.js.Stream(ctx, stream)
		if err != nil {
			return err
		}
		// While a stream has no leader, each replica answers with its own state, which may be old.
		if info = s.CachedInfo(); replicated(info.Cluster) && info.Cluster.Leader == "" {
			return fmt.Errorf("stream %s has no leader: %w", stream, natsjs.ErrNoStreamResponse)
		}
		return nil
	})
	return info, err
}

func replicated(cluster *natsjs.ClusterInfo) bool { return cluster != nil && len(cluster.Replicas) > 0 }
