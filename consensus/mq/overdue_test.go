package mq

import (
	"context"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/testkit"
)

// untilReturn runs a consumer until its callback has returned. The consumer passes that callback on.
func untilReturn(c *cluster, block func(), consume func(ctx context.Context, callback func()) error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	err := consume(ctx, func() {
		block()
		cancel()
	})
	c.ErrorIs(err, context.Canceled)
}

func TestAHangingHandlerIsLogged(t *testing.T) {
	testkit.Overdue(t, "callback=handle queue=q topic=q id=job attempt=1", func(t *testing.T, block func()) {
		c := newCluster(t, "a")
		c.queue(Queue{Name: "q"})
		c.publish(Message{Topic: "q", ID: "job"})
		untilReturn(c, block, func(ctx context.Context, callback func()) error {
			return Work(ctx, c, "q", 1, func(context.Context, Delivery) error { callback(); return nil })
		})
	})
	testkit.Overdue(t, "callback=handle group=g partition=0 position=1", func(t *testing.T, block func()) {
		c := newCluster(t, "a")
		c.NoError(c.Declare(t.Context(), Log{Name: "l", Topics: []string{"l"}}))
		c.NoError(c.Declare(t.Context(), Group{Name: "g", Log: "l"}))
		c.publish(Message{Topic: "l"})
		untilReturn(c, block, func(ctx context.Context, callback func()) error {
			return Consume(ctx, c, "g", func(context.Context, Record) error { callback(); return nil })
		})
	})
}

// hangingOutbox has one message, and calls block in one method.
type hangingOutbox struct {
	method string
	block  func()
}

func (o hangingOutbox) Pending(context.Context) ([]Message, error) {
	if o.method == "Pending" {
		o.block()
	}
	return []Message{{Topic: "q", Number: 1, AllowUnrouted: true}}, nil
}

func (o hangingOutbox) Remove(context.Context, uint64) error {
	if o.method == "Remove" {
		o.block()
	}
	return nil
}

func TestAHangingOutboxIsLogged(t *testing.T) {
	for _, method := range []string{"Pending", "Remove"} {
		testkit.Overdue(t, "callback="+method+" producer=p", func(t *testing.T, block func()) {
			c := newCluster(t, "a")
			untilReturn(c, block, func(ctx context.Context, callback func()) error {
				return Relay(ctx, c, "p", hangingOutbox{method, callback})
			})
		})
	}
}

func TestAHandlerWithinALongLimitIsNotLogged(t *testing.T) {
	for _, limits := range []struct{ timeout, ackWait time.Duration }{{timeout: time.Hour}, {ackWait: time.Hour}} {
		onOneNode(t, func(c *cluster) {
			var log testkit.Log
			c.queue(Queue{Name: "q", AckWait: limits.ackWait})
			c.publish(Message{Topic: "q"})
			w := Worker{Broker: c, Queue: "q", Workers: 1, Timeout: limits.timeout, Log: log.Logger()}
			untilReturn(c, func() { time.Sleep(3 * time.Minute) }, func(ctx context.Context, callback func()) error {
				return w.Work(ctx, func(context.Context, Delivery) error { callback(); return nil })
			})
			c.Empty(log.String())
		})
	}
}
