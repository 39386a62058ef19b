// Package watermill offers any [mq.Broker] as the Publisher and Subscriber of Watermill.
//
// Use it to run Watermill's router and components on an mq.Store. Use package mq directly for logs, delays, and results that are
// published together with an acknowledgement.
//
// # Guarantees
//
// Each consumer group has one durable queue for each topic, named "GROUP.TOPIC". The group gets each message at least once. A Nack
// is a failure: the message returns after the backoff, and finally goes to the dead letters. A subscription that ends gives its
// messages back at once. Messages keep their order only with InOrder in Config.Queue.
//
// # Limits
//
// A queue exists from the first Subscribe or SubscribeInitialize on. Before that, Publish returns mq.ErrUnrouted, unless
// Config.AllowUnrouted is set. Topics have the form of mq, without wildcards. Metadata become attributes, and the limits of
// [mq.Message] apply. A Publish of several messages is not atomic.
//
// Publish rejects metadata over those limits with coterie.ErrTooLarge. It cuts only "reason_poisoned", the error text from
// Watermill's PoisonQueue middleware. A cut text ends with "... [cut]". If the other metadata leave no room for the
// middleware's four entries, the message goes to the dead letters instead of the poison topic.
package watermill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/wire"
)

// uuidAttribute carries the UUID. Message.ID does not suit, because Watermill lets several messages share a UUID.
const uuidAttribute = "_watermill_message_uuid"

const (
	reasonAttribute   = "reason_poisoned" // middleware.ReasonForPoisonedKey; an import would add the dependencies of all middleware
	cutSuffix         = "... [cut]"
	maxAttributeBytes = 32 << 10 // the limit of mq.Message.Attributes
)

// lateLimit is the least time for the Publish of a message whose context is done.
const lateLimit = 30 * time.Second

var (
	errClosed = fmt.Errorf("watermill: %w", coterie.ErrClosed)
	errNack   = errors.New("watermill: the handler sent a Nack")
)

// Config configures a PubSub.
type Config struct {
	Broker        mq.Broker // required; the PubSub does not close it
	ConsumerGroup string    // one word of a topic; its subscribers share the messages; default "watermill"
	Queue         mq.Queue  // the settings of the queues; leave Name and Topics empty
	Workers       int       // unacknowledged messages of one subscription; default 1
	AllowUnrouted bool      // drop a message that no queue takes

	Key func(*message.Message) string // gives mq.Message.Key; default the empty key
	// Log reports a subscription that an error has ended. As [mq.Worker].Log, it also gets rare warnings about
	// a Nack, and about a message that stays unacknowledged. Default slog.Default from Warn up.
	Log *slog.Logger
}

// PubSub is a message.Publisher, message.Subscriber and message.SubscribeInitializer. It is safe for concurrent use.
// Close ends both roles, so make two values if the publisher and the subscriber close at different times.
type PubSub struct {
	cfg     Config
	alive   context.Context // ends with Close
	stop    context.CancelFunc
	mu      sync.Mutex // orders the start of a subscription and Close
	running sync.WaitGroup
}

// New makes a PubSub. The error names the field of the Config.
func New(cfg Config) (*PubSub, error) {
	cfg.ConsumerGroup = cmp.Or(cfg.ConsumerGroup, "watermill")
	cfg.Workers = cmp.Or(cfg.Workers, 1)
	cfg.Log = notice.Log(cfg.Log)
	p := &PubSub{cfg: cfg}
	err := p.queue("topic").Validate()
	require := func(ok bool, fault string) {
		if !ok {
			err = errors.Join(err, fmt.Errorf("%w: Config.%s", mq.ErrInvalid, fault))
		}
	}
	require(cfg.Broker != nil, "Broker is required")
	require(cfg.Workers > 0, "Workers is negative")
	require(!strings.ContainsAny(cfg.ConsumerGroup, ". *>"), "ConsumerGroup must be one word")
	require(cfg.Queue.Name == "" && len(cfg.Queue.Topics) == 0, "Queue must have no Name and no Topics")
	if err != nil {
		return nil, err
	}
	p.alive, p.stop = context.WithCancel(context.Background())
	return p, nil
}

func (p *PubSub) queue(topic string) mq.Queue {
	q := p.cfg.Queue
	q.Name, q.Topics = p.cfg.ConsumerGroup+"."+topic, []string{topic}
	return q
}

// bind returns a context that also ends with Close.
func (p *PubSub) bind(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	unbind := context.AfterFunc(p.alive, cancel)
	return ctx, func() {
		unbind()
		cancel()
	}
}

// Publish publishes the messages in order, and returns when they are durable. It gives up at Close, or at the deadline of the first
// message's context. It ignores a cancellation of that context, so an acknowledged message can be published again. If that
// context is done before the call, Publish waits at least 30 s for the broker. So a message reaches a poison topic if its
// handler has used up all or nearly all of its time.
func (p *PubSub) Publish(topic string, messages ...*message.Message) error {
	if p.alive.Err() != nil {
		return errClosed
	}
	if len(messages) == 0 {
		return nil
	}
	converted := make([]mq.Message, len(messages))
	for i, m := range messages {
		if m == nil || m.Metadata[uuidAttribute] != "" {
			return fmt.Errorf("%w: message %d is nil, or has the reserved metadata %s", mq.ErrInvalid, i, uuidAttribute)
		}
		attributes := map[string]string{}
		maps.Copy(attributes, m.Metadata)
		attributes[uuidAttribute] = m.UUID
		cutReason(attributes)
		converted[i] = mq.Message{Topic: topic, Attributes: attributes, Body: m.Payload, AllowUnrouted: p.cfg.AllowUnrouted}
		if p.cfg.Key != nil {
			converted[i].Key = p.cfg.Key(m)
		}
	}
	if deadline, ok := messages[0].Context().Deadline(); ok {
		now := time.Now()
		if left := deadline.Sub(now); left <= 0 || left < lateLimit && messages[0].Context().Err() != nil {
			deadline = now.Add(lateLimit)
		}
		ctx, cancel := context.WithDeadline(p.alive, deadline)
		defer cancel()
		return p.publish(ctx, converted)
	}
	return p.publish(p.alive, converted)
}

// cutReason shortens the error text of a poisoned message until the attributes fit. If that cannot help, it changes nothing.
func cutReason(attributes map[string]string) {
	excess := -maxAttributeBytes
	for name, value := range attributes {
		excess += len(name) + len(value)
	}
	reason := attributes[reasonAttribute]
	end := len(reason) - excess - len(cutSuffix)
	if excess <= 0 || end < 0 {
		return
	}
	attributes[reasonAttribute] = wire.Clip(reason, end) + cutSuffix
}

// publish splits a batch that the broker cannot take as a whole.
func (p *PubSub) publish(ctx context.Context, messages []mq.Message) error {
	err := mq.Publish(ctx, p.cfg.Broker, messages...)
	if half := len(messages) / 2; half > 0 && (errors.Is(err, coterie.ErrTooLarge) || errors.Is(err, errors.ErrUnsupported)) {
		if err = p.publish(ctx, messages[:half]); err == nil {
			err = p.publish(ctx, messages[half:])
		}
	}
	return err
}

// SubscribeInitialize declares the queue of the consumer group, which keeps the messages of the topic from now on.
func (p *PubSub) SubscribeInitialize(topic string) error { return p.declare(p.alive, topic) }

func (p *PubSub) declare(ctx context.Context, topic string) error {
	if p.alive.Err() != nil {
		return errClosed
	}
	q := p.queue(topic)
	if strings.HasSuffix(topic, ".dead") || q.Name == q.DeadLetter { // A dead-letter queue keeps its settings.
		info, err := p.cfg.Broker.Inspect(ctx, q.Name)
		if err != nil && !errors.Is(err, mq.ErrNotFound) {
			return err
		}
		dead, ok := info.Declaration.(mq.Queue)
		if !ok { // as mq would create it with the queue of the topic
			dead = mq.Queue{Name: q.Name, MaxFailures: mq.Unlimited, MaxTimeouts: mq.Unlimited}
		}
		dead.Topics = q.Topics
		q = dead
	}
	return p.cfg.Broker.Declare(ctx, q)
}

// Subscribe returns the messages of a topic. The channel closes when ctx is done, at Close, or after a lasting error of the broker.
//
// The dead letters of a topic are in the queue of the topic TOPIC.dead. If Config.Queue.DeadLetter is "GROUP.NAME", they are in
// the queue of the topic NAME. Config.Queue changes neither queue, so give no other topic a name that ends in ".dead".
func (p *PubSub) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	ctx, cancel := p.bind(ctx)
	err := p.declare(ctx, topic)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil || p.alive.Err() != nil {
		cancel()
		return nil, cmp.Or(err, errClosed)
	}
	out := make(subscription)
	p.running.Go(func() {
		defer cancel()
		defer close(out)
		worker := mq.Worker{Broker: p.cfg.Broker, Queue: p.queue(topic).Name, Workers: p.cfg.Workers, Log: p.cfg.Log}
		if err := worker.Work(ctx, out.deliver); ctx.Err() == nil {
			p.cfg.Log.Error("watermill: the subscription has ended", "topic", topic, "error", err)
		}
	})
	return out, nil
}

type subscription chan *message.Message

func (out subscription) deliver(ctx context.Context, d mq.Delivery) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := message.NewMessage(cmp.Or(d.Attributes[uuidAttribute], d.ID), d.Body)
	maps.Copy(m.Metadata, d.Attributes)
	delete(m.Metadata, uuidAttribute)
	m.SetContext(ctx)
	select {
	case out <- m:
	case <-ctx.Done():
	}
	select {
	case <-m.Acked():
	case <-m.Nacked():
	case <-ctx.Done():
	}
	if m.Nack() { // false after an Ack, so an Ack just before Close counts
		return errNack
	}
	return nil
}

// Close ends all subscriptions, and waits until they have given their messages back. Closing twice is harmless.
func (p *PubSub) Close() error {
	p.mu.Lock()
	p.stop()
	p.mu.Unlock()
	p.running.Wait()
	return nil
}
