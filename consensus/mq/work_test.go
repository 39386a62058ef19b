package mq

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/testkit"
)

func (c *cluster) run(w Worker, handle func(context.Context, Delivery) error) (stop func()) {
	w.Broker, w.Queue = c, "q"
	return c.background(func(ctx context.Context) error { return w.Work(ctx, handle) })
}

// limitedService returns a call that succeeds twenty times in each second.
func limitedService() func() error {
	var mu sync.Mutex
	calls := map[int64]int{}
	return func() error {
		mu.Lock()
		defer mu.Unlock()
		second := time.Now().Unix()
		if calls[second]++; calls[second] > 20 {
			return errors.New("status 429")
		}
		return nil
	}
}

// The handler is that of the package comment.
func TestJitterLetsABurstPassALimitedService(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		c.publish(slices.Repeat([]Message{{Topic: "q"}}, 1000)...)
		send := limitedService()
		stop := c.run(Worker{Workers: 8, Timeout: time.Minute, Grace: 20 * time.Second}, func(_ context.Context, d Delivery) error {
			if err := send(); err != nil {
				return errors.Join(err, RetryAfter(rand.N(time.Second<<min(d.Attempt, 12))))
			}
			return nil
		})
		for c.info("q").Depth > 0 {
			time.Sleep(10 * time.Second)
		}
		stop()
		t.Logf("%d of 1000 jobs have succeeded", c.info("q").Acknowledged)
		c.GreaterOrEqual(c.info("q").Acknowledged, uint64(950))
	})
}

func TestHandlerChoosesItsRetryDelay(t *testing.T) {
	for name, test := range map[string]struct {
		err  error
		want time.Duration
	}{
		"alone":           {RetryAfter(7 * time.Second), 7 * time.Second},
		"wrapped":         {fmt.Errorf("mail: %w", errors.Join(io.EOF, RetryAfter(time.Minute))), time.Minute},
		"over MaxBackoff": {RetryAfter(2 * time.Hour), 2 * time.Hour},
		"zero":            {RetryAfter(0), 0},
		"negative":        {RetryAfter(-time.Hour), 0},
		"no choice":       {io.EOF, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			onOneNode(t, func(c *cluster) {
				c.queue(Queue{Name: "q", Backoff: 3 * time.Second, MaxFailures: 2})
				c.publish(Message{Topic: "q"})
				attempts := make(chan time.Time, 3)
				defer c.run(Worker{Workers: 1}, func(context.Context, Delivery) error {
					attempts <- time.Now()
					return test.err
				})()
				first := <-attempts
				c.InDelta(test.want, (<-attempts).Sub(first), float64(time.Second/2))
				c.Equal(test.err.Error(), c.take("q.dead").LastError)
			})
		})
	}
}

func TestExtremeAndPermanentRetryDelays(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		c.publish(Message{Topic: "q", Key: "far"}, Message{Topic: "q", Key: "permanent"})
		defer c.run(Worker{Workers: 1}, func(_ context.Context, d Delivery) error {
			if d.Key == "permanent" {
				return errors.Join(RetryAfter(time.Second), ErrPermanent)
			}
			return RetryAfter(math.MaxInt64)
		})()
		c.Equal("permanent", c.take("q.dead").Key)
		c.Equal(1, c.info("q").Delayed)
	})
}

// undelayed is a Broker that cannot delay a retry.
type undelayed struct{ Broker }

func (b undelayed) Commit(ctx context.Context, batch Batch) (Receipt, error) {
	if slices.ContainsFunc(batch.Retry, func(r Retry) bool { return r.After != 0 }) {
		return Receipt{}, errors.ErrUnsupported
	}
	return b.Broker.Commit(ctx, batch)
}

func TestWorkEndsIfTheBrokerCannotDelayARetry(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		c.publish(Message{Topic: "q"})
		err := Work(c.ctx, undelayed{c}, "q", 1, func(context.Context, Delivery) error { return RetryAfter(time.Minute) })
		c.ErrorIs(err, errors.ErrUnsupported)
		c.Equal(1, c.info("q").Waiting)
	})
}

func TestGraceLetsRunningHandlersFinish(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AckWait: time.Second, Backoff: time.Hour})
		for _, key := range []string{"10ms", "19s", "fails", "never"} {
			c.publish(Message{Topic: "q", Key: key})
		}
		stop := c.run(Worker{Workers: 3, Grace: 20 * time.Second}, func(ctx context.Context, d Delivery) error {
			c.NotEqual("never", d.Key, "a handler has started after the stop")
			length, err := time.ParseDuration(d.Key)
			return errors.Join(err, backoff.Sleep(ctx, max(length, time.Millisecond)))
		})
		began := time.Now()
		stop()
		c.InDelta(19*time.Second, time.Since(began), float64(time.Second/2), "Work does not wait for the rest of the grace period")
		info := c.info("q")
		c.Equal([]int{2, 1, 1, 0}, []int{int(info.Acknowledged), info.Delayed, info.Waiting, info.InFlight})
	})
}

func TestEndOfGraceGivesTheMessageBackWithoutAFailure(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", MaxFailures: 1})
		c.publish(Message{Topic: "q"})
		ctx, cancel := context.WithTimeoutCause(c.ctx, time.Second, io.EOF)
		defer cancel()
		began := time.Now()
		err := Worker{Broker: c, Queue: "q", Workers: 2, Grace: time.Minute}.Work(ctx, func(ctx context.Context, _ Delivery) error {
			<-ctx.Done()
			c.Equal(io.EOF, context.Cause(ctx))
			return errors.Join(ctx.Err(), RetryAfter(time.Hour))
		})
		c.Equal(io.EOF, err)
		c.InDelta(time.Minute+time.Second, time.Since(began), float64(time.Second/2))
		c.Equal(1, c.info("q").Waiting)
		c.ErrorContains(Worker{Broker: c, Workers: 1, Grace: -1}.Work(ctx, func(context.Context, Delivery) error { return nil }), "Worker.Grace")
	})
}

func TestRollingStopsWithGraceRepeatNoJob(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		const jobs = 300
		c.queue(Queue{Name: "q"})
		c.publish(slices.Repeat([]Message{{Topic: "q"}}, jobs)...)
		var starts atomic.Int64
		for c.info("q").Depth > 0 {
			stop := c.run(Worker{Workers: 8, Grace: time.Second}, func(ctx context.Context, _ Delivery) error {
				return backoff.Sleep(ctx, time.Duration(starts.Add(1)%100)*10*time.Millisecond)
			})
			time.Sleep(1230 * time.Millisecond)
			stop()
		}
		c.EqualValues(jobs, starts.Load())
	})
}

func TestHandlersThatIgnoreTheirTimeoutAreLogged(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AckWait: time.Minute})
		c.publish(Message{Topic: "q", ID: "stuck"})
		var log testkit.Log
		freed := make(chan struct{})
		stop := c.run(Worker{Workers: 2, Timeout: 5 * time.Second, Log: log.Logger()}, func(context.Context, Delivery) error {
			<-freed
			return nil
		})
		time.Sleep(5*time.Second + overdueAfter/2)
		c.Empty(log.String())
		time.Sleep(overdueAfter)
		c.Regexp(`^[^\n]*WARN.*ignores Worker.Timeout.*id=stuck.*overdue=1 workers=2\n$`, log.String())
		time.Sleep(2 * time.Minute)
		c.Regexp(`ERROR.*hold all workers.*overdue=2`, log.String())
		close(freed)
		stop()
	})
}

func TestPanicOfAHandlerIsLoggedWithItsStack(t *testing.T) {
	for _, atMostOnce := range []bool{false, true} {
		onOneNode(t, func(c *cluster) {
			c.queue(Queue{Name: "q", AtMostOnce: atMostOnce})
			c.publish(Message{Topic: "q"})
			var log testkit.Log
			stop := c.run(Worker{Workers: 1, Log: log.Logger()}, func(context.Context, Delivery) error { panic("boom") })
			time.Sleep(time.Minute)
			stop()
			c.Regexp(`ERROR.*panicked.*boom.*work_test.go`, log.String())
			c.Equal(1, strings.Count(log.String(), "ERROR"))
		})
	}
}

// unacknowledging is a Broker that rejects each acknowledgement.
type unacknowledging struct {
	Broker
	err error
}

func (b unacknowledging) Commit(ctx context.Context, batch Batch) (Receipt, error) {
	if len(batch.Ack) > 0 {
		return Receipt{}, b.err
	}
	return b.Broker.Commit(ctx, batch)
}

func TestLostAcknowledgementIsLogged(t *testing.T) {
	for _, failure := range []error{ErrStale, io.ErrClosedPipe} {
		onOneNode(t, func(c *cluster) {
			c.queue(Queue{Name: "q"})
			c.publish(Message{Topic: "q", ID: "done"})
			var log testkit.Log
			ctx, cancel := context.WithCancel(c.ctx)
			w := Worker{Broker: unacknowledging{c, failure}, Queue: "q", Workers: 1, Grace: time.Second, Log: log.Logger()}
			c.Equal(context.Canceled, w.Work(ctx, func(context.Context, Delivery) error {
				cancel()
				return nil
			}))
			c.Regexp(`^[^\n]*WARN.*not recorded.*id=done.*`+failure.Error()+`"\n$`, log.String())
		})
	}
}

func TestHandlerThatHoldsUpAStopIsLogged(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		c.publish(Message{Topic: "q"})
		var log testkit.Log
		c.run(Worker{Workers: 2, Grace: time.Second, Log: log.Logger()}, func(context.Context, Delivery) error {
			time.Sleep(time.Minute)
			return nil
		})()
		c.Regexp(`^[^\n]*WARN.*the stop waits.*deliveries=1\n$`, log.String())
		c.EqualValues(1, c.info("q").Acknowledged)
	})
}
