package mq

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
)

// cuttable is a Broker whose link can be cut. Reads pass, as the records in the hands of a consumer do.
type cuttable struct {
	Broker
	cut atomic.Bool
}

func (b *cuttable) Commit(ctx context.Context, batch Batch) (Receipt, error) {
	if b.cut.Load() {
		return Receipt{}, coterie.ErrNoQuorum
	}
	return b.Broker.Commit(ctx, batch)
}

// beside runs f until stop is called, and returns its error there.
func (c *cluster) beside(f func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(c.ctx)
	done := make(chan error)
	go func() { done <- f(ctx) }()
	return sync.OnceValue(func() error {
		cancel()
		return <-done
	})
}

func TestHandlerOfAWorkerThatIsCutOffEndsWithItsAckWait(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AckWait: 3 * time.Second})
		c.publish(Message{Topic: "q"})
		link, ended := &cuttable{Broker: c}, make(chan error, 1)
		defer c.beside(func(ctx context.Context) error {
			return Work(ctx, link, "q", 1, func(ctx context.Context, _ Delivery) error {
				<-ctx.Done()
				ended <- context.Cause(ctx)
				return ctx.Err()
			})
		})()
		time.Sleep(10500 * time.Millisecond)
		link.cut.Store(true)
		cut := time.Now()
		c.ErrorIs(<-ended, ErrStale)
		c.Equal(2500*time.Millisecond, time.Since(cut), "the last extension was sent at 10 s")
	})
}

func TestWorkFollowsAChangedAckWait(t *testing.T) {
	for _, waits := range [][2]time.Duration{{30 * time.Second, time.Second}, {time.Second, 30 * time.Second}} {
		onOneNode(t, func(c *cluster) {
			c.queue(Queue{Name: "q", AckWait: waits[0]})
			c.publish(Message{Topic: "q"})
			ended := make(chan error, 9)
			defer c.beside(func(ctx context.Context) error {
				return Work(ctx, c, "q", 2, func(ctx context.Context, _ Delivery) error {
					time.Sleep(time.Minute)
					ended <- context.Cause(ctx)
					return nil
				})
			})()
			time.Sleep(time.Second)
			c.queue(Queue{Name: "q", AckWait: waits[1]})
			c.NoError(<-ended)
			time.Sleep(2 * time.Minute)
			c.Empty(ended)
		})
	}
}

func TestMemberThatIsCutOffStartsNoHandlerAfterItsLease(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.NoError(c.Declare(c.ctx, Log{Name: "l", Topics: []string{"l"}}))
		c.NoError(c.Declare(c.ctx, Group{Name: "g", Log: "l", Lease: time.Minute}))
		for range 40 {
			c.publish(Message{Topic: "l"})
		}
		var position atomic.Uint64
		link := &cuttable{Broker: c}
		stop := c.beside(func(ctx context.Context) error {
			return Consume(ctx, link, "g", func(_ context.Context, r Record) error {
				position.Store(r.Position)
				time.Sleep(time.Second)
				return nil
			})
		})
		time.Sleep(500 * time.Millisecond)
		c.NoError(c.Declare(c.ctx, Group{Name: "g", Log: "l", Lease: 4500 * time.Millisecond}))
		time.Sleep(5 * time.Second)
		link.cut.Store(true)
		time.Sleep(time.Minute)
		c.EqualValues(10, position.Load(), "the last heartbeat was sent at 5 s")
		link.cut.Store(false)
		time.Sleep(time.Minute)
		c.EqualValues(40, position.Load())
		c.ErrorIs(stop(), context.Canceled)
	})
}

func TestHandlerThatEndsItsGoroutineHasFailed(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", MaxFailures: 2})
		c.NoError(c.Declare(c.ctx, Log{Name: "l", Topics: []string{"q"}}))
		c.NoError(c.Declare(c.ctx, Group{Name: "g", Log: "l"}))
		c.publish(Message{Topic: "q", Key: "exit"}, Message{Topic: "q"})
		stop := c.beside(func(ctx context.Context) error {
			return Work(ctx, c, "q", 1, func(_ context.Context, d Delivery) error {
				if d.Key == "exit" {
					runtime.Goexit()
				}
				return nil
			})
		})
		dead := must(c.Take(c.ctx, Take{Queue: "q.dead", Wait: time.Minute}))
		c.Equal(errGoexit.Error(), dead[0].LastError)
		c.ErrorIs(stop(), context.Canceled)
		c.EqualValues(1, must(c.Inspect(c.ctx, "q")).Acknowledged)
		c.ErrorIs(Consume(c.ctx, c, "g", func(context.Context, Record) error {
			runtime.Goexit()
			return nil
		}), errGoexit)
	})
}

func TestWorkerLimitsTheTimeOfHandlersAndLogsRarely(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AckWait: time.Second, MaxFailures: 3, MaxTimeouts: 1})
		c.publish(Message{Topic: "q", Key: "slow"}, Message{Topic: "q", Key: "stuck"})
		var log bytes.Buffer
		w := Worker{Broker: c, Queue: "q", Workers: 2, Timeout: 5 * time.Second}
		w.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		freed := make(chan struct{})
		stop := c.beside(func(ctx context.Context) error {
			return w.Work(ctx, func(ctx context.Context, d Delivery) error {
				if d.Key == "stuck" {
					<-freed
					return nil
				}
				<-ctx.Done()
				return ctx.Err()
			})
		})
		for _, want := range []string{"AckWait", "deadline exceeded"} {
			dead := must(c.Take(c.ctx, Take{Queue: "q.dead", Wait: time.Minute}))
			c.Contains(dead[0].LastError, want)
			c.ack(dead[0])
		}
		close(freed)
		c.ErrorIs(stop(), context.Canceled)
		c.Equal([]int{3, 2}, []int{strings.Count(log.String(), "WARN"), strings.Count(log.String(), "DEBUG")})

		err := Worker{Workers: 1, Timeout: -1}.Work(c.ctx, func(context.Context, Delivery) error { return errors.ErrUnsupported })
		c.ErrorContains(err, "Worker.Broker")
		c.ErrorContains(err, "Worker.Timeout")
	})
}

// distant is a Broker whose renewals and inspections take 0.6 of a lease.
type distant struct {
	Broker
	lease time.Duration
}

func (b distant) Commit(ctx context.Context, batch Batch) (Receipt, error) {
	time.Sleep(b.lease * 3 / 10)
	defer time.Sleep(b.lease * 3 / 10)
	return b.Broker.Commit(ctx, batch)
}

func (b distant) Inspect(ctx context.Context, name string) (Info, error) {
	defer time.Sleep(b.lease * 6 / 10)
	return b.Broker.Inspect(ctx, name)
}

func TestShortLeaseHoldsOnASlowLink(t *testing.T) {
	holdsOnASlowLink(t, time.Second)
	holdsOnASlowLink(t, 10*time.Second) // longer than three heartbeats
}

func holdsOnASlowLink(t *testing.T, lease time.Duration) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AckWait: lease})
		c.NoError(c.Declare(c.ctx, Log{Name: "l", Topics: []string{"q"}}))
		c.NoError(c.Declare(c.ctx, Group{Name: "g", Log: "l", Lease: lease}))
		c.publish(Message{Topic: "q"})
		ended := make(chan error, 99)
		handle := func(ctx context.Context) error {
			time.Sleep(8 * lease)
			ended <- context.Cause(ctx)
			return ctx.Err()
		}
		defer c.beside(func(ctx context.Context) error {
			return Work(ctx, distant{c, lease}, "q", 1, func(ctx context.Context, _ Delivery) error { return handle(ctx) })
		})()
		defer c.beside(func(ctx context.Context) error {
			return Consume(ctx, distant{c, lease}, "g", func(ctx context.Context, _ Record) error { return handle(ctx) })
		})()
		c.NoError(errors.Join(<-ended, <-ended))
	})
}
