package embed

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
)

func (n *Node) queueRoutes() []route {
	name := func(c *call) string { return c.r.PathValue("name") }
	return []route{
		{"GET /v1/queues", "", 0, n.listQueues},
		{"PUT /v1/queues/{name}", "", once, n.declare},
		{"GET /v1/queues/{name}", "", 0, n.inspect},
		{"DELETE /v1/queues/{name}", "", once, func(c *call) (any, error) { return object{}, n.queues.Delete(c.ctx, name(c)) }},
		{"POST /v1/topics/{topic}", "key id delay ttl priority", once | hasBody, n.publish},
		{"POST /v1/queues/{name}/take", "max wait", 0, n.take},
		{"POST /v1/queues/{name}/{verb}/{token}", "after reason permanent", once | hasNote, n.settle},
		{"GET /v1/queues/{name}/messages", "after max", 0, n.peek},
		{"POST /v1/queues/{name}/purge", "", once, func(c *call) (any, error) {
			return reply(c, "removed", func() (int, error) { return n.queues.Purge(c.ctx, name(c)) })
		}},
		{"POST /v1/queues/{name}/redrive", "", hasNote, func(c *call) (any, error) {
			return reply(c, "moved", func() (int, error) { return n.queues.Redrive(c.ctx, name(c)) })
		}},
		{"POST /v1/groups/{name}/seek/{position}", "partition", once, func(c *call) (any, error) {
			partition, position := int(c.number("partition", 30)), c.pathNumber("position")
			return act(c, func() error { return n.queues.Seek(c.ctx, name(c), partition, position) })
		}},
		{"DELETE /v1/logs/{name}/keys/{key}", "", once, func(c *call) (any, error) {
			return object{}, n.queues.DeleteKey(c.ctx, name(c), c.key())
		}},
	}
}

type queueJSON struct {
	Name        string   `json:"name"`
	Topics      []string `json:"topics"`
	AckWait     duration `json:"ack_wait"`
	Backoff     duration `json:"backoff"`
	MaxBackoff  duration `json:"max_backoff"`
	TTL         duration `json:"ttl"`
	Lifetime    duration `json:"lifetime"`
	MaxFailures int      `json:"max_failures"`
	MaxTimeouts int      `json:"max_timeouts"`
	DeadLetter  string   `json:"dead_letter"`
	MaxMessages int      `json:"max_messages"`
	MaxBytes    int64    `json:"max_bytes"`
	AtMostOnce  bool     `json:"at_most_once"`
	InOrder     bool     `json:"in_order"`
}

func toQueue(q mq.Queue) queueJSON {
	return queueJSON{
		q.Name, append([]string{}, q.Topics...), duration(q.AckWait), duration(q.Backoff), duration(q.MaxBackoff), duration(q.TTL),
		duration(q.Lifetime), q.MaxFailures, q.MaxTimeouts, q.DeadLetter, q.MaxMessages, q.MaxBytes, q.AtMostOnce, q.InOrder,
	}
}

func (n *Node) declare(c *call) (any, error) {
	name := c.r.PathValue("name")
	j := queueJSON{Name: name, Topics: []string{name}}
	c.decode(&j)
	c.require(j.Name == name, "the body names the queue %q, and the path names %q", j.Name, name)
	return act(c, func() error {
		filter, err := n.filterOf(c.ctx, name)
		if err != nil {
			return err
		}
		return n.queues.Declare(c.ctx, mq.Queue{
			Name: name, Topics: j.Topics, Filter: filter, AckWait: time.Duration(j.AckWait), Backoff: time.Duration(j.Backoff),
			MaxBackoff: time.Duration(j.MaxBackoff), TTL: time.Duration(j.TTL), Lifetime: time.Duration(j.Lifetime),
			MaxFailures: j.MaxFailures, MaxTimeouts: j.MaxTimeouts, DeadLetter: j.DeadLetter, MaxMessages: j.MaxMessages,
			MaxBytes: j.MaxBytes, AtMostOnce: j.AtMostOnce, InOrder: j.InOrder,
		})
	})
}

// filterOf returns the filter of a queue, which JSON cannot express. The caller needs no right to read it, and never sees it.
func (n *Node) filterOf(ctx context.Context, name string) (mq.Filter, error) {
	info, err := n.queues.Inspect(context.WithValue(ctx, entranceKey{}, nil), name)
	if errors.Is(err, mq.ErrNotFound) || errors.Is(err, mq.ErrInvalid) { // Declare reports a bad name
		return mq.Filter{}, nil
	}
	q, _ := info.Declaration.(mq.Queue)
	return q.Filter, err
}

func (n *Node) listQueues(c *call) (any, error) {
	all, err := n.queues.List(c.ctx)
	queues, logs, groups := []queueJSON{}, []string{}, []string{}
	for _, d := range all {
		switch d := d.(type) {
		case mq.Queue:
			queues = append(queues, toQueue(d))
		case mq.Log:
			logs = append(logs, d.Name)
		case mq.Group:
			groups = append(groups, d.Name)
		}
	}
	return object{"queues": queues, "logs": logs, "groups": groups}, err
}

func (n *Node) inspect(c *call) (any, error) {
	info, err := n.queues.Inspect(c.ctx, c.r.PathValue("name"))
	response := object{
		"depth": info.Depth, "bytes": info.Bytes, "oldest_age": duration(info.OldestAge), "waiting": info.Waiting, "delayed": info.Delayed,
		"in_flight": info.InFlight, "accepted": info.Accepted, "acknowledged": info.Acknowledged, "dead": info.Dead, "expired": info.Expired,
	}
	if q, ok := info.Declaration.(mq.Queue); ok {
		response["settings"] = toQueue(q)
	}
	return response, err
}

type messageJSON struct {
	Topic         string          `json:"topic"`
	Body          blob            `json:"body"`
	Key           blob            `json:"key,omitzero"`
	ID            blob            `json:"id,omitzero"`
	Attributes    map[string]blob `json:"attributes,omitempty"`
	Priority      uint8           `json:"priority,omitzero"`
	ReplyTo       string          `json:"reply_to,omitzero"`
	CorrelationID blob            `json:"correlation_id,omitzero"`
	Delay         duration        `json:"delay,omitzero"`
	TTL           duration        `json:"ttl,omitzero"`
}

func (j messageJSON) message() mq.Message {
	return mq.Message{
		Topic: j.Topic, Body: []byte(j.Body), Key: string(j.Key), ID: string(j.ID), Attributes: retype[string](j.Attributes), Priority: j.Priority,
		ReplyTo: j.ReplyTo, CorrelationID: string(j.CorrelationID), Delay: time.Duration(j.Delay), TTL: time.Duration(j.TTL),
	}
}

func toMessage(m mq.Message) messageJSON {
	return messageJSON{m.Topic, blob(m.Body), blob(m.Key), blob(m.ID), retype[blob](m.Attributes), m.Priority, m.ReplyTo, blob(m.CorrelationID), 0, 0}
}

func retype[To, From ~string](from map[string]From) map[string]To {
	to := make(map[string]To, len(from))
	for name, value := range from {
		to[name] = To(value)
	}
	return to
}

func toPublished(p mq.Published) object { return object{"duplicate": p.Duplicate} }

func (n *Node) publish(c *call) (any, error) {
	res, err := n.commitFor(c, kv.Txn{}, mq.Batch{Publish: []mq.Message{{
		Topic: c.r.PathValue("topic"), Body: c.body(), Key: c.query.Get("key"), ID: c.query.Get("id"),
		Priority: uint8(c.number("priority", 8)), Delay: c.duration("delay"), TTL: c.duration("ttl"),
	}}})
	if err != nil {
		return nil, err
	}
	return toPublished(res.Published[0]), nil
}

func (n *Node) take(c *call) (any, error) {
	take := mq.Take{Queue: c.r.PathValue("name"), Max: int(c.number("max", 30)), Wait: c.duration("wait")}
	return reply(c, "messages", func() ([]object, error) {
		deliveries, err := n.queues.Take(n.withRoomForTake(c, take), take)
		if left := c.r.Context().Err(); left != nil && len(deliveries) > 0 {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), farewell)
			defer cancel()
			_, _ = n.queues.Commit(ctx, mq.Batch{Release: deliveries}) // else they return after their AckWait
			err = cmp.Or(err, left)
		}
		return convert(deliveries, func(d mq.Delivery) object {
			return object{
				"message": toMessage(d.Message), "token": strconv.FormatUint(d.Token, 10), "attempt": d.Attempt, "time": d.Time,
				"ack_wait": duration(d.AckWait), "last_error": d.LastError,
			}
		}), err
	})
}

// settle ends or extends one delivery.
func (n *Node) settle(c *call) (any, error) {
	var batch mq.Batch
	d := []mq.Delivery{{Queue: c.r.PathValue("name"), Token: c.pathNumber("token")}}
	switch verb := c.r.PathValue("verb"); verb {
	case "ack":
		batch.Ack = d
	case "release":
		batch.Release = d
	case "extend":
		batch.Extend = d
	case "retry":
		batch.Retry = []mq.Retry{{Delivery: d[0], After: c.duration("after"), Reason: c.query.Get("reason"), Permanent: c.flag("permanent")}}
	default:
		c.require(false, "%q is none of ack, retry, release and extend", verb)
	}
	c.require(batch.Retry != nil || !c.query.Has("after") && !c.query.Has("reason") && !c.query.Has("permanent"), "only retry has these parameters")
	_, err := n.commitFor(c, kv.Txn{}, batch)
	return object{}, err
}

func (n *Node) peek(c *call) (any, error) {
	peek := mq.Peek{Queue: c.r.PathValue("name"), After: c.number("after", 64), Max: int(c.number("max", 30))}
	return reply(c, "messages", func() ([]object, error) {
		held, err := n.peekWithRoom(c, peek)
		return convert(held, func(h mq.Held) object {
			return object{
				"message": toMessage(h.Message), "place": strconv.FormatUint(h.Place, 10), "attempts": h.Attempts, "time": h.Time,
				"in_flight": h.InFlight, "last_error": h.LastError,
			}
		}), err
	})
}
