package mq

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/backoff"
)

func TestBadInputDoesNotReachTheLog(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", InOrder: true})
		deep := Eq("a", "b")
		for range maxFilterDepth - 1 {
			deep = Not(deep)
		}
		c.queue(Queue{Name: "deep", Filter: deep, DeadLetter: "q"})
		c.queue(Queue{Name: "brief", Lifetime: time.Hour})
		declare := func(d Declaration) error { return c.Declare(c.ctx, d) }
		c.NoError(declare(Log{Name: "l"}))
		before := c.entries()
		publish := func(n int, m Message) error { return Publish(c.ctx, c, slices.Repeat([]Message{m}, n)...) }
		_, configErr := New(Config{MaxProducers: -1})
		_, outboxErr := SQLOutbox{Table: "a; DROP TABLE b"}.Pending(c.ctx)
		for text, err := range map[string]error{
			"Queue.Name":                 declare(Queue{}),
			"Queue.Filter is deeper":     declare(Queue{Name: "x", Filter: Not(deep)}),
			"Log.Filter has more":        declare(Log{Name: "x", Filter: Or(make([]Filter, maxFilterTerms)...)}),
			"NaN":                        declare(Log{Name: "x", Filter: Less("a", math.NaN())}),
			`DeadLetter "deep" closes a`: declare(Queue{Name: "q.dead", DeadLetter: "deep"}),
			"Queue.DeadLetter names":     declare(Queue{Name: "x", DeadLetter: "x"}),
			"Queue.Lifetime":             declare(Queue{Name: "q.dead", Lifetime: time.Hour}),
			"Queue.InOrder":              declare(Queue{Name: "q"}),
			"without a Lifetime":         declare(Queue{Name: "x", DeadLetter: "brief"}),
			`Group.Name "q" belongs`:     declare(Group{Name: "q", Log: "l"}),
			"Group.Lease":                declare(Group{Name: "g", Log: "l", Lease: -1}),
			"by value":                   declare((*Queue)(nil)),
			"Message.Topic":              publish(1, Message{Topic: "a..b"}),
			"Message.Delay":              publish(1, Message{Topic: "q", Delay: math.MaxInt64}),
			"Message.Number":             publish(1, Message{Topic: "q", Producer: "p"}),
			"Message.Body":               publish(1, Message{Topic: "q", Body: make([]byte, MaxBodyBytes+1)}),
			"Batch.Len":                  publish(MaxBatch+1, Message{Topic: "q"}),
			"Batch is too large":         publish(5000, Message{Topic: "q", Key: strings.Repeat("k", 255)}),
			"Batch.Release repeats":      c.try(Batch{Ack: []Delivery{{Queue: "q"}}, Release: []Delivery{{Queue: "q"}}}),
			"handle":                     Work(c.ctx, c, "q", 1, nil),
			"Config.MaxProducers":        configErr,
			"SQLOutbox.DB":               SQLOutbox{Table: "outbox"}.Remove(c.ctx, 1),
			"SQLOutbox.Table":            outboxErr,
		} {
			c.ErrorIs(err, ErrInvalid, text)
			c.ErrorContains(err, text)
		}
		c.Equal(before, c.entries())
		err := publish(1, Message{Topic: "q", Priority: 1}) // it depends on the state, so Apply rejects it
		c.ErrorIs(err, ErrInvalid)
		c.ErrorContains(err, "Message.Priority")
	})
}

func TestFullStoreRejectsAndRecovers(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		m := Message{Topic: "q", Body: make([]byte, MaxBodyBytes)}
		for range 3 {
			c.publish(m)
		}
		c.ErrorIs(Publish(c.ctx, c, m), coterie.ErrOverloaded)
		deliveries := must(c.Take(c.ctx, Take{Queue: "q", Max: 3}))
		c.Len(deliveries, 1, "a response is bounded")
		c.NoError(c.try(Batch{Ack: deliveries, Publish: []Message{m}}))
	})
}

func TestNextConsumerWakesIfTheWokenConsumerDies(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		go Watchable(c.node, c.store).Read(c.ctx, (&request{verb: verbTake, take: Take{Queue: "q", Wait: time.Hour}}).encode())
		synctest.Wait()
		c.publish(Message{Topic: "q"})
		begun := time.Now()
		c.take("q")
		c.Equal(noShow, time.Since(begun))
		synctest.Wait()
		c.Empty(c.store.lobbies)
	})
}

func TestLifetimeAndCloseEndAWait(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		c.queue(Queue{Name: "brief", Lifetime: time.Second})
		begun := time.Now()
		time.AfterFunc(2*time.Second, func() { c.Close(c.ctx) })
		_, err := c.Take(c.ctx, Take{Queue: "brief", Wait: time.Hour})
		c.ErrorIs(err, ErrNotFound)
		c.ErrorIs(Work(c.ctx, c, "q", 1, func(context.Context, Delivery) error { return nil }), coterie.ErrClosed)
		c.Equal(2*time.Second, time.Since(begun))
		c.NoError(c.Close(c.ctx))
	})
}

func TestWorkHoldsALongJobThroughItsShutdown(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AckWait: time.Second})
		c.publish(slices.Repeat([]Message{{Topic: "q"}}, 3)...)
		stop := c.work(func(context.Context, Delivery) error {
			time.Sleep(2 * grace)
			return nil
		})
		stop()
		c.EqualValues(2, c.info("q").Acknowledged)
		c.Equal(1, c.take("q").Attempt, "two workers take two messages")
	})
}

func TestWorkEndsTheContextOfALostDelivery(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		c.publish(Message{Topic: "q"})
		cause := make(chan error)
		stop := c.work(func(ctx context.Context, d Delivery) error {
			c.ack(d)
			<-ctx.Done()
			cause <- context.Cause(ctx)
			return nil
		})
		c.ErrorIs(<-cause, ErrStale)
		stop()
	})
}

func TestProcessReportsPanicsRejectedResultsAndPermanentErrors(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		c.publish(Message{Topic: "q"})
		var reasons []string
		stop := c.background(func(ctx context.Context) error {
			return Process(ctx, c, "q", 1, func(_ context.Context, d Delivery) ([]Message, error) {
				switch reasons = append(reasons, d.LastError); d.Attempt {
				case 1:
					panic("boom")
				case 2:
					return []Message{{Topic: "nowhere"}}, nil
				}
				return nil, fmt.Errorf("%w: %s", ErrPermanent, strings.Repeat("x", 1000))
			})
		})
		c.Len(c.take("q.dead").LastError, maxString)
		stop()
		c.Equal([]string{"", "panic: boom", `mq: no queue or log takes the message: topic "nowhere"`}, reasons)
	})
}

func TestConsumersShareALogAndTakeOver(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.NoError(c.Declare(c.ctx, Log{Name: "l", Topics: []string{"l"}, Partitions: 4}))
		c.NoError(c.Declare(c.ctx, Group{Name: "g", Log: "l"}))
		var first, second atomic.Int32
		join := func(count *atomic.Int32) func() {
			return c.background(func(ctx context.Context) error {
				return Consume(ctx, c, "g", func(context.Context, Record) error {
					count.Add(1)
					return nil
				})
			})
		}
		round := func() []int32 {
			time.Sleep(1500 * time.Millisecond) // one heartbeat
			c.publish(slices.Repeat([]Message{{Topic: "l"}}, 4)...)
			synctest.Wait()
			return []int32{first.Swap(0), second.Swap(0)}
		}
		leave := join(&first)
		c.Equal([]int32{4, 0}, round())
		defer join(&second)()
		c.Equal([]int32{2, 2}, round())
		leave()
		c.Equal([]int32{0, 4}, round())
	})
}

var errCrash = errors.New("crash")

// crashingOutbox fails every second Remove.
type crashingOutbox struct {
	rows  []Message
	crash bool
}

func (o *crashingOutbox) Pending(context.Context) ([]Message, error) {
	return slices.Clone(o.rows), nil
}

func (o *crashingOutbox) Remove(_ context.Context, through uint64) error {
	if o.crash = !o.crash; o.crash {
		return errCrash
	}
	o.rows = slices.DeleteFunc(o.rows, func(m Message) bool { return m.Number <= through })
	return nil
}

func TestRelayPublishesOnceAndKeepsARejectedRow(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		outbox := new(crashingOutbox)
		for i, topic := range []string{"q", "q", "q", "nowhere", "q"} {
			outbox.rows = append(outbox.rows, Message{Topic: topic, Previous: uint64(i), Number: uint64(i + 1)})
		}
		err := errCrash
		for errors.Is(err, errCrash) {
			err = Relay(c.ctx, c, "shop", outbox)
		}
		c.ErrorIs(err, ErrUnrouted)
		c.ErrorContains(err, "number 4")
		c.Len(outbox.rows, 2)
		c.Equal(3, c.info("q").Depth)
	})
}

func TestProcessOfAnAtMostOnceQueueWaitsWhileTheNextQueueIsFull(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AtMostOnce: true})
		c.queue(Queue{Name: "out", MaxMessages: 1})
		c.publish(Message{Topic: "q"}, Message{Topic: "out"})
		stop := c.background(func(ctx context.Context) error {
			return Process(ctx, c, "q", 1, func(context.Context, Delivery) ([]Message, error) {
				return []Message{{Topic: "out", Key: "result"}}, nil
			})
		})
		c.ack(c.take("out"))
		c.Equal("result", c.take("out").Key)
		stop()
	})
}

// interrupted is a Broker whose caller shuts down during a Take.
type interrupted struct {
	Broker
	cancel func()
}

func (b interrupted) Take(ctx context.Context, t Take) ([]Delivery, error) {
	defer b.cancel()
	return b.Broker.Take(ctx, t)
}

func TestShutdownStartsAHandlerOnlyIfTheMessageCannotReturn(t *testing.T) {
	for _, atMostOnce := range []bool{false, true} {
		onOneNode(t, func(c *cluster) {
			c.queue(Queue{Name: "q", AtMostOnce: atMostOnce})
			c.publish(Message{Topic: "q"})
			ctx, cancel := context.WithCancel(c.ctx)
			handled := false
			err := Work(ctx, interrupted{c, cancel}, "q", 1, func(context.Context, Delivery) error { handled = true; return nil })
			c.ErrorIs(err, context.Canceled)
			c.Equal([]bool{atMostOnce, !atMostOnce}, []bool{handled, c.info("q").Waiting == 1})
		})
	}
}

// slowEnd is a Replica that needs a second to end a session.
type slowEnd struct {
	consensus.Replica
	ended atomic.Bool
}

func (s *slowEnd) EndSession(ctx context.Context, id uint64) error {
	if err := backoff.Sleep(ctx, time.Second); err != nil {
		return err
	}
	s.ended.Store(true)
	return s.Replica.EndSession(ctx, id)
}

func TestCloseKeepsItsDeadlineAndEndsTheSession(t *testing.T) {
	for _, want := range []struct {
		timeout, took time.Duration
		err           error
	}{{200 * time.Millisecond, 200 * time.Millisecond, context.DeadlineExceeded}, {0, time.Second, nil}} {
		onOneNode(t, func(c *cluster) {
			replica := &slowEnd{Replica: c.node}
			client := must(NewClient(ClientConfig{Replica: replica}))
			c.NoError(client.Declare(c.ctx, Queue{Name: "q"}))
			ctx, cancel := context.WithTimeout(c.ctx, want.timeout)
			defer cancel()
			began := time.Now()
			c.ErrorIs(client.Close(ctx), want.err)
			c.Equal(want.took, time.Since(began))
			time.Sleep(2 * time.Second) // the try in the background begins at the deadline
			c.True(replica.ended.Load())
		})
	}
}
