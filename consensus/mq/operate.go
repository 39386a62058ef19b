package mq

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// This file has the calls for operators, each beside its effect on the state. They need secondRules.

// ask is query for a verb of secondRules.
func (c *Client) ask(ctx context.Context, r *request, read func(*codec)) error {
	if err := c.awaitUpgrade(ctx); err != nil {
		return err
	}
	return c.query(ctx, r, read)
}

// order is command for a verb of secondRules.
func (c *Client) order(ctx context.Context, r *request, read func(*codec)) error {
	if err := c.awaitUpgrade(ctx); err != nil {
		return err
	}
	return c.command(ctx, r, read)
}

// List returns all queues, logs and groups by name, with their defaults filled in. A long list takes several queries, and may
// then lack a declaration that was made meanwhile.
func (c *Client) List(ctx context.Context) (all []Declaration, err error) {
	for r := (request{verb: verbList}); ; r.name = all[len(all)-1].name() {
		before := len(all)
		err := c.ask(ctx, &r, func(in *codec) {
			for in.in.Len() > 0 && in.in.Err() == nil {
				all = append(all, nil)
				in.declaration(&all[len(all)-1])
			}
		})
		if err != nil {
			return nil, err
		}
		if len(all) == before {
			return all, nil
		}
	}
}

func (s *state) list(after string, c *codec) {
	var names []string
	for name := range s.resources {
		if name > after {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for i := 0; i < len(names) && len(c.out) < MaxBodyBytes; i++ {
		c.declaration(new(s.resources[names[i]].declaration()))
	}
}

// Peek asks for the messages of a queue, oldest first. A response holds about 1 MB at most.
type Peek struct {
	Queue string
	After uint64 // the Place of the last message of the preceding response; default the beginning
	Max   int    // default DefaultReadMax, at most MaxBatch
}

func (p Peek) validate() error {
	c := checker{owner: "Peek"}
	c.topic("Queue", p.Queue)
	within(&c, "Max", p.Max, 0, MaxBatch)
	within(&c, "After", p.After, 0, 1<<63)
	return c.err
}

// Held is a message in a queue.
type Held struct {
	Message
	Place     uint64    // rises in the order in which messages entered the queue
	Time      time.Time // when the message entered the queue
	Attempts  int       // the deliveries by this queue
	InFlight  bool
	Until     time.Time // the end of its delivery, delay or backoff; zero if it has none
	LastError string    // as in Delivery
}

// Peek returns messages of a queue, and changes nothing. The result is empty at the end of the queue.
func (c *Client) Peek(ctx context.Context, p Peek) (held []Held, err error) {
	err = c.ask(ctx, &request{verb: verbPeek, peek: p}, func(in *codec) {
		for in.in.Len() > 0 && in.in.Err() == nil {
			var h Held
			var until uint64
			in.held(&h, &until)
			in.content(&h.Message)
			if h.Time = time.Unix(0, int64(h.Place)); until != 0 {
				h.Until = time.Unix(0, int64(until))
			}
			held = append(held, h)
		}
	})
	return held, err
}

func (c *codec) held(h *Held, until *uint64) {
	number(c, &h.Place, until)
	number(c, &h.Attempts)
	c.bool(&h.InFlight)
	c.string(&h.LastError)
}

func (s *state) peek(p Peek, c *codec) error {
	q, err := lookup[*queue](s, p.Queue)
	if err != nil {
		return err
	}
	left := cmp.Or(p.Max, DefaultReadMax)
	for pair := range q.items.from(rank{major: p.After + 1}) {
		it := pair.value
		c.held(&Held{Place: pair.major, Attempts: it.attempts, InFlight: it.phase == inFlight, LastError: it.lastError}, &it.until)
		c.out = append(c.out, it.content...)
		if left--; left == 0 || len(c.out) >= MaxBodyBytes {
			break
		}
	}
	return nil
}

// Purge removes all messages of a queue, and returns their number. Info counts them as Expired. Deliveries in flight get ErrStale.
func (c *Client) Purge(ctx context.Context, queue string) (removed int, err error) {
	err = c.order(ctx, &request{verb: verbPurge, name: queue}, func(in *codec) { number(in, &removed) })
	return removed, err
}

func (s *state) purge(name string, c *codec) error {
	q, err := lookup[*queue](s, name)
	if err != nil {
		return err
	}
	number(c, new(q.depth()))
	q.expired += uint64(q.depth())
	q.backlog = backlog{}
	q.grow(-q.bytes, -q.extra)
	s.touch(q)
	return nil
}

// Redrive moves the dead letters of a queue back into it, and returns their number. They begin again with no attempts, behind
// the waiting messages. No other queue or log gets a copy, and no message is dropped because of its ID.
//
// Messages stay in the dead-letter queue if they come from another queue, are in flight, or die during the call. A
// letter that died under the first rules moves if the topics and the filter of the queue match it; see [Store.Upgrade].
//
// Each message moves in one log entry, but the call takes several entries. When the queue is full, it stops with
// coterie.ErrOverloaded. Call it again to move the rest. An empty queue takes a letter of any size.
func (c *Client) Redrive(ctx context.Context, queue string) (moved int, err error) {
	for r := (request{verb: verbRedrive, peek: Peek{Queue: queue}}); ; {
		var step redriven
		if err := c.order(ctx, &r, func(in *codec) { in.redriven(&step) }); err != nil {
			return moved, err
		}
		if moved += step.moved; step.after == 0 {
			return moved, nil
		}
		r.peek.After, r.until = step.after, step.until
	}
}

// redriven is the result of one entry of a Redrive.
type redriven struct {
	moved        int
	after, until uint64 // the places that are left; after is 0 if there are none
}

func (c *codec) redriven(r *redriven) {
	number(c, &r.moved)
	number(c, &r.after, &r.until)
}

func (s *state) redrive(p Peek, until uint64, c *codec) error {
	q, err := lookup[*queue](s, p.Queue)
	if err != nil {
		return err
	}
	dead, ok := s.resources[q.DeadLetter].(*queue)
	if !ok {
		return fmt.Errorf("%w: queue %q has no dead-letter queue", ErrInvalid, q.Name)
	}
	r := redriven{after: p.After, until: cmp.Or(until, s.lastStamp)}
	for range MaxBatch {
		pair := dead.items.next(rank{major: r.after + 1})
		if pair.major == 0 || pair.major > r.until {
			r.after = 0
			break
		}
		if m := pair.value.content; pair.value.phase != inFlight && q.owns(pair.value) {
			if !q.fitsMessages(amount{messages: 1}) || q.MaxBytes > 0 && q.items.len > 0 && q.bytes+m.size() > q.MaxBytes {
				if r.moved == 0 {
					return fmt.Errorf("mq: %w: queue %q is full, and dead letters are left", coterie.ErrOverloaded, q.Name)
				}
				break
			}
			dead.acknowledge(pair.major)
			q.accept(m, 0, 0, progress{})
			r.moved++
		}
		r.after = pair.major
	}
	c.redriven(&r)
	return nil
}

// owns reports whether a dead letter has died in this queue.
func (q *queue) owns(letter item) bool {
	if letter.origin != 0 {
		return letter.origin == q.mark()
	}
	var m Message
	decoder(letter.content).content(&m)
	return q.takes(&m)
}

// Seek moves the position of a group in one partition. PartitionInfo.End skips all records. The position 0 makes the group
// begin like a new one, at the oldest record that is left when it reads. The owner of the partition gets a new token, so it
// cannot undo the move, and [Consume] goes on from there.
func (c *Client) Seek(ctx context.Context, group string, partition int, next uint64) error {
	return c.order(ctx, &request{verb: verbSeek, claim: Claim{Group: group, Partition: partition, Next: next}}, nil)
}

func (s *state) seek(to Claim) error {
	g, err := lookup[*group](s, to.Group)
	if err != nil {
		return err
	}
	c := checker{owner: "Seek"}
	if within(&c, "partition", to.Partition, 0, len(g.assignments)-1); c.err != nil {
		return c.err
	}
	if within(&c, "next", to.Next, 0, g.log.partitions[to.Partition].last+1); c.err != nil {
		return c.err
	}
	if _, err := s.partitionFor(Read{Log: g.Log, Partition: to.Partition, From: to.Next}); err != nil {
		return err
	}
	g.move(to)
	g.assignments[to.Partition].token = s.stamp()
	return nil
}

// DeleteKey removes the record of a key from a compacted log, also if the store is full. It appends a record for which
// [Record.Deleted] is true. That record stays for a day, and until all groups have passed it. Until then it counts for
// Message.IfNewest. A reader without a group that is further behind misses the deletion.
//
// DeleteKey does nothing if the log lacks the key.
func (c *Client) DeleteKey(ctx context.Context, log, key string) error {
	return c.order(ctx, &request{verb: verbDeleteKey, name: log, key: key}, nil)
}

// Deleted reports whether the record comes from [Client.DeleteKey]. Such a record has a Key, and no Topic.
func (r Record) Deleted() bool { return r.Topic == "" }

func (s *state) deleteKey(name, key string) error {
	l, err := lookup[*eventLog](s, name)
	if err != nil {
		return err
	}
	if !l.Compact {
		return fmt.Errorf("%w: log %q is not compacted", ErrInvalid, name)
	}
	if r := l.newestIn(&l.partitions[l.PartitionOf(key)], key); r.major != 0 && !r.value.tombstone() {
		var c codec
		c.content(&Message{Key: key})
		l.append(key, bytes.Clone(c.out))
	}
	return nil
}
