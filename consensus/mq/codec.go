package mq

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// A format byte and the magic begin each request, snapshot and marshalled filter. The magic tells a newer format from garbage.
// Requests and snapshots have the format of the rules that they need.
const magic = "mq"

func encoder(format byte, size int) *codec {
	return &codec{format: format, out: append(append(make([]byte, 0, size), format), magic...)}
}

// codec encodes or decodes. So a single function describes both directions of a format. Encoding never writes to a field.
type codec struct {
	reading bool
	format  byte
	in      wire.Stream
	out     []byte
	topic   string // the last decoded topic; a run of messages shares this string
}

func decoder(b []byte) *codec { return &codec{reading: true, in: wire.NewStream(b, nil)} }

// decode checks the header, and then that read consumes the rest.
func decode(b []byte, what string, newest byte, read func(*codec)) error {
	return decoder(b).decode(what, newest, read)
}

func (c *codec) decode(what string, newest byte, read func(*codec)) error {
	if header := c.in.Fixed(1 + len(magic)); len(header) == 0 || header[0] == 0 || string(header[1:]) != magic {
		c.in.Fail("bad header")
	} else if c.format = header[0]; c.format > newest {
		return &coterie.FormatError{What: "mq " + what, Got: c.format, Max: newest}
	}
	read(c)
	if err := c.in.Done(); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrInvalid, what, err)
	}
	return nil
}

func number[T ~int | ~int64 | ~uint8 | ~uint16 | ~uint32 | ~uint64](c *codec, fields ...*T) {
	for _, field := range fields {
		if !c.reading {
			c.out = wire.AppendUvarint(c.out, uint64(*field))
			continue
		}
		v := c.in.Uvarint()
		if *field = T(v); uint64(*field) != v {
			c.in.Fail("number %d is out of range", v)
		}
	}
}

// list decodes into the spare capacity of the slice, which must hold zero values.
func list[T any](c *codec, items *[]T, limit int, each func(*T)) {
	if !c.reading {
		c.out = wire.AppendUvarint(c.out, uint64(len(*items)))
	} else if n := c.in.Int(min(limit, c.in.Ahead(limit).Len())); n > 0 {
		*items = slices.Grow((*items)[:0], n)[:n]
	}
	for i := 0; i < len(*items) && c.in.Err() == nil; i++ {
		each(&(*items)[i])
	}
}

// string allocates only if the decoded text differs from the current text.
func (c *codec) string(s *string) {
	if !c.reading {
		c.out = wire.AppendString(c.out, *s)
	} else if b := c.in.Bytes(); string(b) != *s {
		*s = string(b)
	}
}

// bytes decodes to a part of the input.
func (c *codec) bytes(b *[]byte) {
	if c.reading {
		*b = c.in.Bytes()
	} else {
		c.out = wire.AppendBytes(c.out, *b)
	}
}

func (c *codec) bool(b *bool) {
	if c.reading {
		*b = c.in.Bool()
	} else {
		c.out = wire.AppendBool(c.out, *b)
	}
}

func (c *codec) time(t *time.Time) {
	nanoseconds := t.UnixNano()
	if number(c, &nanoseconds); c.reading {
		*t = time.Unix(0, nanoseconds)
	}
}

// content is the stored form of a message, as codec.content writes it. It never changes, so queues and logs share it.
type content []byte

// messageOverhead is the number of bytes that the limits add to each message for its indexes.
const messageOverhead = 80

func (m content) size() int64 { return int64(len(m)) + messageOverhead }

func (m content) priority() uint64 {
	r := wire.NewReader(m)
	return r.Uvarint()
}

func (m content) names() (key, id []byte) {
	r := wire.NewReader(m)
	r.Uvarint()
	return r.Bytes(), r.Bytes()
}

// tombstone reports whether the content stands for a deleted key. Every other content has a topic.
func (m content) tombstone() bool {
	r := wire.NewReader(m)
	r.Uvarint()
	_, _ = r.Bytes(), r.Bytes()
	return len(r.Bytes()) == 0
}

func (c *codec) content(m *Message) {
	number(c, &m.Priority)
	c.string(&m.Key)
	c.string(&m.ID)
	if c.reading {
		c.string(&c.topic)
		m.Topic = c.topic
	} else {
		c.string(&m.Topic)
	}
	c.string(&m.ReplyTo)
	c.string(&m.CorrelationID)
	c.attributes(&m.Attributes)
	c.bytes(&m.Body)
}

func (c *codec) attributes(attributes *map[string]string) {
	if c.reading {
		for i := range c.in.Int(maxAttributes) {
			if i == 0 {
				*attributes = map[string]string{}
			}
			name := c.in.String()
			(*attributes)[name] = c.in.String()
		}
		return
	}
	if c.out = wire.AppendUvarint(c.out, uint64(len(*attributes))); len(*attributes) > 0 {
		for _, name := range slices.Sorted(maps.Keys(*attributes)) {
			c.out = wire.AppendString(wire.AppendString(c.out, name), (*attributes)[name])
		}
	}
}

func (c *codec) message(m *Message) {
	c.content(m)
	number(c, &m.Delay, &m.TTL)
	c.bool(&m.AllowUnrouted)
	c.string(&m.Producer)
	number(c, &m.Number, &m.Previous)
	conditional := m.IfNewest != nil
	if c.bool(&conditional); conditional {
		if c.reading {
			m.IfNewest = new(uint64)
		}
		number(c, m.IfNewest)
	}
}

func (c *codec) token(d *Delivery) {
	c.string(&d.Queue)
	number(c, &d.Token)
}

// delivery codes the fields that precede the content in the response to a Take.
func (c *codec) delivery(d *Delivery) {
	number(c, &d.Token)
	number(c, &d.Attempt)
	c.time(&d.Time)
	number(c, &d.AckWait)
	c.string(&d.LastError)
}

func (c *codec) retry(r *Retry) {
	c.token(&r.Delivery)
	number(c, &r.After)
	reason := wire.Clip(r.Reason, maxString)
	c.string(&reason)
	if c.reading {
		// Apply decodes too, so this cut must stay by bytes. Otherwise replicas of two versions would store different reasons.
		r.Reason = reason[:min(len(reason), maxString)]
	}
	c.bool(&r.Permanent)
}

func (c *codec) claim(claim *Claim) {
	c.string(&claim.Group)
	number(c, &claim.Partition)
	number(c, &claim.Token, &claim.Next)
}

func (c *codec) batch(b *Batch) {
	list(c, &b.Publish, MaxBatch, c.message)
	list(c, &b.Ack, MaxBatch, c.token)
	list(c, &b.Retry, MaxBatch, c.retry)
	list(c, &b.Release, MaxBatch, c.token)
	list(c, &b.Extend, MaxBatch, c.token)
	list(c, &b.Positions, MaxBatch, c.claim)
	c.string(&b.Heartbeat.Group)
	c.string(&b.Heartbeat.Member)
	c.bool(&b.Heartbeat.Leave)
}

func (c *codec) receipt(r *Receipt) {
	list(c, &r.Published, MaxBatch, func(p *Published) {
		c.bool(&p.Duplicate)
		number(c, &p.Partition)
		number(c, &p.Position)
	})
	list(c, &r.Claims, maxPartitions, c.claim)
}

// info codes the time of the oldest message in place of its age, because the clock of an idle log stands still.
func (c *codec) info(i *Info, oldest *uint64) {
	c.declaration(&i.Declaration)
	number(c, &i.Depth, &i.Waiting, &i.Delayed, &i.InFlight)
	number(c, &i.Bytes)
	number(c, oldest, &i.Accepted, &i.Acknowledged, &i.Dead, &i.Expired)
	list(c, &i.Partitions, maxPartitions, func(p *PartitionInfo) {
		number(c, &p.Oldest, &p.End, &p.Next)
		c.string(&p.Owner)
	})
}

// declaration codes one flag for each type, up to the type that the declaration has.
func (c *codec) declaration(d *Declaration) {
	if !variant(c, d, c.queue) && !variant(c, d, c.log) && !variant(c, d, c.group) && !variant(c, d, c.producer) {
		c.in.Fail("unknown declaration")
	}
}

func variant[T Declaration](c *codec, d *Declaration, fields func(*T)) bool {
	value, chosen := (*d).(T)
	if c.bool(&chosen); chosen {
		if fields(&value); c.reading {
			*d = value
		}
	}
	return chosen
}

func (c *codec) queue(q *Queue) {
	c.string(&q.Name)
	list(c, &q.Topics, maxPatterns, c.string)
	c.filter(&q.Filter, 1)
	number(c, &q.AckWait, &q.Backoff, &q.MaxBackoff, &q.TTL, &q.Lifetime)
	number(c, &q.MaxFailures, &q.MaxTimeouts, &q.MaxMessages)
	number(c, &q.MaxBytes)
	c.string(&q.DeadLetter)
	c.bool(&q.AtMostOnce)
	c.bool(&q.InOrder)
}

func (c *codec) log(l *Log) {
	c.string(&l.Name)
	list(c, &l.Topics, maxPatterns, c.string)
	c.filter(&l.Filter, 1)
	number(c, &l.Partitions, &l.MaxMessages)
	number(c, &l.MaxAge)
	number(c, &l.MaxBytes)
	c.bool(&l.Compact)
}

func (c *codec) group(g *Group) {
	c.string(&g.Name)
	c.string(&g.Log)
	number(c, &g.Lease)
}

func (c *codec) producer(p *Producer) {
	c.string(&p.Name)
	number(c, &p.Last)
}

func (c *codec) config(cfg *Config) {
	number(c, &cfg.MaxBytes)
	number(c, &cfg.MaxProducers)
}
