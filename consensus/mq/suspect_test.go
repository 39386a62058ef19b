package mq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// timeOut takes the available messages of a queue and lets their deliveries time out, so many times.
func (d *direct) timeOut(queue string, times int) {
	for range times {
		d.takeAll(queue)
		d.pass(time.Minute)
	}
}

// See rabbitmq/rabbitmq-website#2207.
func TestMessageThatKillsItsConsumerDiesAlone(t *testing.T) {
	for _, limit := range []int{2, 3, 5, 10} {
		d := newDirect(Config{})
		d.declare(Queue{Name: "q", Topics: []string{"q"}, MaxTimeouts: limit})
		for _, key := range []string{"a", "poison", "b", "c", "poison", "d"} {
			require.NoError(t, d.publish(Message{Topic: "q", Key: key}))
		}
		for ; d.info("q").Depth > 0; d.pass(time.Minute) {
			if held := d.takeAll("q"); !slices.ContainsFunc(held, func(d Delivery) bool { return d.Key == "poison" }) {
				require.NoError(t, d.try(Batch{Ack: held}))
			}
		}
		require.EqualValues(t, 4, d.info("q").Acknowledged, "MaxTimeouts %d", limit)
	}
}

// mortal is the connection of a process. After its death no call arrives.
type mortal struct {
	Broker
	dead atomic.Bool
}

func (m *mortal) Commit(ctx context.Context, b Batch) (Receipt, error) {
	if m.dead.Load() {
		return Receipt{}, errCrash
	}
	return m.Broker.Commit(ctx, b)
}

// With only two timeouts, a healthy message often has its last delivery while fresh poison is ready.
func TestNoHealthyMessageDiesInAStreamOfPoison(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AckWait: time.Second, MaxTimeouts: 2})
		for i := range 100 {
			c.publish(Message{Topic: "q", Key: fmt.Sprint(i % 10), Delay: time.Duration(i) * 50 * time.Millisecond})
		}
		for c.info("q").Depth > 0 {
			process := &mortal{Broker: c.Client}
			alive, kill := context.WithTimeout(c.ctx, time.Minute)
			_ = Work(alive, process, "q", 8, func(_ context.Context, d Delivery) error {
				if time.Sleep(10 * time.Millisecond); d.Key == "3" {
					process.dead.Store(true)
					kill()
				}
				time.Sleep(200 * time.Millisecond)
				return nil
			})
			kill()
		}
		c.EqualValues(10, c.info("q").Dead)
	})
}

func TestSuspectsOfAnOutageSoonRunTogether(t *testing.T) {
	d := newDirect(Config{})
	d.declare(named("q"))
	require.NoError(t, d.publish(slices.Repeat([]Message{{Topic: "q"}}, 15)...))
	d.timeOut("q", 2)
	for _, want := range []int{1, 2, 4, 8} {
		held := d.takeAll("q")
		require.Len(t, held, want)
		require.NoError(t, d.try(Batch{Ack: held}))
	}
}

func TestSuspectsGoOutAloneAgainAfterATimeOutOrARelease(t *testing.T) {
	d := newDirect(Config{})
	d.declare(named("q"))
	d.put("q", "q", "q")
	d.timeOut("q", 2)
	require.NoError(t, d.try(Batch{Ack: d.takeAll("q")}))
	d.timeOut("q", 1)
	held := d.takeAll("q")
	require.Len(t, held, 1)
	require.NoError(t, errors.Join(d.try(Batch{Extend: held}), d.try(Batch{Release: held})))
	require.Len(t, d.takeAll("q"), 1)
}

func TestOneOrUnlimitedTimeOutsIsolateNothing(t *testing.T) {
	for _, limit := range []int{1, Unlimited} {
		d := newDirect(Config{})
		d.declare(Queue{Name: "q", Topics: []string{"q"}, MaxTimeouts: limit})
		d.put("q", "q")
		require.NoError(t, d.try(Batch{Release: d.takeAll("q")}))
		require.Len(t, d.takeAll("q"), 2, limit)
	}
}

func TestIdleWorkerDoesNotGiveALastDeliveryBack(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", MaxTimeouts: 2})
		c.publish(Message{Topic: "q"})
		c.take("q")
		attempt := make(chan int, 1)
		defer c.work(func(_ context.Context, d Delivery) error { attempt <- d.Attempt; return nil })()
		c.Equal(2, <-attempt)
	})
}

func TestLastDeliveriesPassAHungHandlerAndABacklog(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", InOrder: true, MaxTimeouts: 2})
		for i := range 10 {
			c.publish(Message{Topic: "q", Key: fmt.Sprint("suspect", i)})
		}
		c.Len(must(c.Take(c.ctx, Take{Queue: "q", Max: 10})), 10)
		time.Sleep(time.Minute)
		for i := range 100 {
			c.publish(Message{Topic: "q", Key: fmt.Sprint(i % 20)})
		}
		defer c.background(func(ctx context.Context) error {
			return Work(ctx, c, "q", 8, func(ctx context.Context, d Delivery) error {
				if time.Sleep(10 * time.Millisecond); d.Key == "suspect0" {
					<-ctx.Done()
				}
				return nil
			})
		})()
		time.Sleep(6 * time.Minute) // one pause for the hung handler
		c.Equal(1, c.info("q").Depth)
	})
}

func TestLastDeliveryRunsAloneAfterAHungHandlerHasEnded(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", MaxTimeouts: 2, Backoff: time.Hour})
		c.publish(Message{Topic: "q", Key: "hung"}, Message{Topic: "q", Key: "healthy"})
		c.Len(must(c.Take(c.ctx, Take{Queue: "q", Max: 2})), 2)
		time.Sleep(time.Minute)
		var running, most atomic.Int32
		defer c.background(func(ctx context.Context) error {
			return Worker{Broker: c, Queue: "q", Workers: 8, Timeout: 20 * time.Second}.Work(ctx, func(ctx context.Context, d Delivery) error {
				if d.Key == "hung" {
					<-ctx.Done()
					time.Sleep(time.Second)
					return ctx.Err()
				}
				most.Store(max(most.Load(), running.Add(1)))
				defer running.Add(-1)
				if d.Key == "healthy" {
					c.publish(Message{Topic: "q", Key: "fresh"})
				}
				time.Sleep(5 * time.Second)
				return nil
			})
		})()
		time.Sleep(time.Minute)
		c.EqualValues(2, c.info("q").Acknowledged)
		c.EqualValues(1, most.Load())
	})
}
