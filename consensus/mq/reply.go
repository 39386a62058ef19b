package mq

import (
	"cmp"
	"context"
	"crypto/rand"
	"time"
)

// Request publishes a message and waits for its response, which the consumer makes by [Message.Reply]. If ctx has no deadline,
// Request waits for one minute. The message expires at the deadline, unless it has a TTL.
//
// Each call has a reply queue of its own, with a topic under "_reply". The queue goes away even if the caller dies. A request
// and its response take six log entries, so use transport/rpc for calls that need no durability.
func Request(ctx context.Context, b Broker, m Message) (Message, error) {
	if err := (Batch{Publish: []Message{m}}).Validate(); err != nil {
		return Message{}, err
	}
	wait := time.Minute
	if end, ok := ctx.Deadline(); ok {
		wait = min(max(time.Until(end), 1), MaxDuration-grace)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	id := rand.Text()
	m.ReplyTo, m.CorrelationID, m.TTL = "_reply."+id, cmp.Or(m.CorrelationID, id), cmp.Or(m.TTL, wait)
	replies := Queue{Name: m.ReplyTo, Topics: []string{m.ReplyTo}, AtMostOnce: true, Lifetime: wait + grace}
	if err := b.Declare(ctx, replies); err != nil {
		return Message{}, err
	}
	defer func() {
		cleanup, cancel := withGrace(ctx)
		defer cancel()
		_ = b.Delete(cleanup, m.ReplyTo) // otherwise the Lifetime ends the queue
	}()
	if err := Publish(ctx, b, m); err != nil {
		return Message{}, err
	}
	for {
		responses, err := takePersistently(ctx, b, m.ReplyTo, 1)
		if err != nil {
			return Message{}, err
		}
		if responses[0].CorrelationID == m.CorrelationID {
			return responses[0].Message, nil
		}
	}
}

// Reply returns the response to a [Request], ready to publish. The broker drops the response if the caller has given up.
func (m Message) Reply(body []byte) Message {
	return Message{Topic: m.ReplyTo, CorrelationID: m.CorrelationID, Body: body, AllowUnrouted: true}
}
