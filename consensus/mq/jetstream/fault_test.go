package jetstream_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	natsjs "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/mq/jetstream"
)

func outage(err error) bool {
	return errors.Is(err, coterie.ErrNoQuorum) || errors.Is(err, coterie.ErrUnknownOutcome)
}

// persist repeats a call until the outage is over.
func (r *rig) persist(call func() error) {
	err := call()
	for ; outage(err) && r.ctx.Err() == nil; err = call() {
		r.t.Log(err)
	}
	r.NoError(err)
}

// The server falls silent at each request of each call. The deadline of the context is far away, so only Config.Timeout can end the call.
func TestEachRequestHasATimeLimit(t *testing.T) {
	healthy := single(t)
	var countdown atomic.Int32
	countdown.Store(math.MaxInt32)
	r := healthy.through(link{sending: func(data []byte) bool {
		return bytes.Contains(data, []byte("PUB ")) && countdown.Add(-1) <= 0
	}}, 250*time.Millisecond)
	var taken []mq.Delivery
	take := func() (err error) {
		taken, err = r.Take(r.ctx, mq.Take{Queue: "q"})
		return err
	}
	for name, call := range map[string]func() error{
		"Declare": func() error { return r.Declare(r.ctx, mq.Queue{Name: "q"}) },
		"Delete":  func() error { return r.Delete(r.ctx, "q") },
		"Publish": func() error { return mq.Publish(r.ctx, r, mq.Message{Topic: "t"}) },
		"Take":    take,
		"Retry":   func() error { return r.retry(mq.Retry{Delivery: taken[0], Permanent: true}) },
		"Read":    func() error { _, err := r.Read(r.ctx, mq.Read{Log: "l"}); return err },
		"Inspect": func() error { _, err := r.Inspect(r.ctx, "q"); return err },
	} {
		for lost := int32(1); ; lost++ {
			healthy.queue(mq.Queue{AckWait: time.Hour})
			healthy.log(mq.Log{MaxMessages: 1})
			for taken = nil; len(taken) == 0; _ = take() {
				healthy.publish("one", "two")
			}
			countdown.Store(lost)
			err := call()
			if countdown.Swap(math.MaxInt32) > 0 {
				r.Greater(lost, int32(2), "requests of %s", name)
				break
			}
			r.True(err == nil || outage(err), "request %d of %s: %v", lost, name, err)
			r.NotErrorIs(err, context.DeadlineExceeded, "request %d of %s", lost, name)
		}
	}
}

func TestLostQueryIsSentAgain(t *testing.T) {
	var armed atomic.Bool
	r := single(t).through(link{sending: func(data []byte) bool {
		return bytes.Contains(data, []byte("PUB ")) && armed.Swap(false)
	}}, 0)
	r.queue(mq.Queue{})
	armed.Store(true)
	r.publish("one")
	r.False(armed.Load())
}

func TestRepeatedRetryMakesOneDeadLetter(t *testing.T) {
	healthy := single(t)
	var lost atomic.Bool
	r := healthy.through(link{sending: func(data []byte) bool {
		return bytes.Contains(data, []byte("+ACK")) && !lost.Swap(true)
	}}, time.Second)
	healthy.queue(mq.Queue{})
	healthy.publish("one")
	final := mq.Retry{Delivery: r.take("q", "one"), Permanent: true}
	r.ErrorIs(r.retry(final), coterie.ErrUnknownOutcome)
	r.NoError(r.retry(final))
	r.Equal([]int{0, 1}, []int{healthy.depth("q"), healthy.depth("q.dead")})
}

func TestFullServerCanBeWorkedOff(t *testing.T) {
	t.Parallel()
	r := startServers(t, 1, &server.Options{JetStreamMaxStore: 1 << 20, JetStreamMaxMemory: 1 << 20}).rig(t)
	r.ErrorIs(r.Declare(r.ctx, mq.Log{Name: "l", MaxBytes: 2 << 20}), coterie.ErrOverloaded)
	r.queue(mq.Queue{})
	m := mq.Message{Topic: "t", Body: make([]byte, 200<<10)}
	var err error
	for err == nil {
		err = mq.Publish(r.ctx, r, m)
	}
	r.ErrorIs(err, coterie.ErrOverloaded)
	r.NoError(r.retry(mq.Retry{Delivery: r.take("q", string(m.Body)), After: time.Millisecond}))
	for range r.depth("q") {
		r.NoError(r.ack(r.take("q", string(m.Body))))
	}
	r.NoError(mq.Publish(r.ctx, r, m))
}

func TestMessagesThatShouldDieDoNotBlockAFullServer(t *testing.T) {
	t.Parallel()
	r := startServers(t, 1, &server.Options{JetStreamMaxStore: 1 << 20}).rig(t)
	q, body := mq.Queue{MaxFailures: 1}, strings.Repeat("x", 200<<10)
	r.queue(q)
	for err := error(nil); err == nil; {
		err = mq.Publish(r.ctx, r, mq.Message{Topic: "t", Body: []byte(body)})
	}
	r.queue(q) // as a consumer does at its start
	count, held := r.depth("q"), []mq.Delivery{}
	for range 10 { // beyond MaxFailures and MaxTimeouts
		for _, d := range held {
			r.NoError(r.retry(mq.Retry{Delivery: d, After: time.Millisecond}))
		}
		for held = nil; len(held) < count; {
			held = append(held, r.take("q", body))
		}
	}
	for _, d := range held[1:] {
		r.NoError(r.ack(d))
	}
	r.NoError(r.retry(mq.Retry{Delivery: held[0]}))
	r.take("q.dead", body)
}

func TestLastDeliveriesRunAlone(t *testing.T) {
	r := single(t)
	r.queue(mq.Queue{AckWait: 100 * time.Millisecond})
	r.publish("job", "job", "job")
	for range 3 * (mq.Queue{}.WithDefaults().MaxTimeouts - 1) {
		r.take("q", "job")
	}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	r.queue(mq.Queue{AckWait: time.Second})
	var running, done atomic.Int32
	_ = mq.Work(ctx, r, "q", 8, func(context.Context, mq.Delivery) error {
		assert.EqualValues(t, 1, running.Add(1))
		time.Sleep(50 * time.Millisecond)
		if running.Add(-1); done.Add(1) == 3 {
			cancel()
		}
		return nil
	})
	r.Zero(r.depth("q") + r.depth("q.dead"))
}

func TestLostStreamIsNotSilent(t *testing.T) {
	r := single(t)
	r.log(mq.Log{})
	r.publish("a", "b")
	r.NoError(r.js.DeleteStream(r.ctx, r.stream("l")))
	r.ErrorIs(mq.Publish(r.ctx, r, mq.Message{Topic: "t", AllowUnrouted: true}), mq.ErrNotFound)
	r.log(mq.Log{})
	r.log(mq.Log{MaxMessages: 10})
	r.publish("c", "d", "e")
	_, err := r.Read(r.ctx, mq.Read{Log: "l", From: 3})
	var gap *mq.TruncatedError
	r.ErrorAs(err, &gap)
	records, err := r.Read(r.ctx, mq.Read{Log: "l", From: gap.Oldest})
	r.NoError(err)
	r.Len(records, 3)
}

func TestLastingErrorsAreNoOutage(t *testing.T) {
	r := single(t)
	lasting := func(err, want error) {
		r.ErrorIs(err, want)
		r.False(outage(err), err)
	}
	_, err := jetstream.New(r.ctx, jetstream.Config{JetStream: r.js, Replicas: 3})
	lasting(err, errors.ErrUnsupported)
	lasting(r.Declare(r.ctx, mq.Log{Name: "l", MaxAge: time.Millisecond}), errors.ErrUnsupported)
	r.queue(mq.Queue{MaxMessages: 1})
	m := mq.Message{Topic: "t"}
	lasting(mq.Publish(r.ctx, r, m, m), coterie.ErrTooLarge)
	r.NoError(r.js.DeleteStream(r.ctx, r.stream("q")))
	lasting(mq.Publish(r.ctx, r, m), mq.ErrNotFound)
	r.queue(mq.Queue{})
	r.publish("one")
	r.js.Conn().Close()
	lasting(mq.Publish(r.ctx, r, m), coterie.ErrClosed)
}

func TestDeclareRestoresTheCatalog(t *testing.T) {
	r := single(t)
	r.queue(mq.Queue{})
	r.publish("one", "two")
	catalog, err := r.js.Stream(r.ctx, r.cfg.Prefix+"_declarations")
	r.NoError(err)
	r.NoError(catalog.Purge(r.ctx))
	r.with(r.cfg).queue(mq.Queue{})
	r.take("q", "one")
	r.NoError(r.js.DeleteStream(r.ctx, r.cfg.Prefix+"_declarations"))
	r.queue(mq.Queue{})
	r.take("q", "two")
}

func TestRetryOutlastsDeletedStreams(t *testing.T) {
	r := single(t)
	r.queue(mq.Queue{Backoff: time.Millisecond})
	r.publish("one")
	r.NoError(r.js.DeleteStream(r.ctx, r.cfg.Prefix+"_histories"))
	r.NoError(r.js.DeleteStream(r.ctx, r.stream("q.dead")))
	r.NoError(r.retry(mq.Retry{Delivery: r.take("q", "one"), Permanent: true, Reason: "first"}))
	r.queue(mq.Queue{})
	d := r.take("q", "one")
	r.Equal("first", d.LastError)
	r.NoError(r.retry(mq.Retry{Delivery: d, Permanent: true}))
	r.take("q.dead", "one")
}

func TestDeliveryOutlastsARestart(t *testing.T) {
	r := single(t)
	r.queue(mq.Queue{AckWait: time.Hour})
	r.publish("one", "two")
	first := r.take("q", "one")
	r.queue(mq.Queue{AckWait: 2 * time.Hour})
	r.servers.stop(0)
	r.servers.start(t, 0)
	r.persist(func() error { return r.ack(first) })
	r.Greater(r.take("q", "two").Token, first.Token)
}

// At a restart the server applies MaxAge also to the messages that never expire.
func TestLongerTTLOutlastsARestart(t *testing.T) {
	r := single(t)
	r.queue(mq.Queue{TTL: 100 * time.Millisecond})
	r.NoError(mq.Publish(r.ctx, r, mq.Message{Topic: "t", TTL: time.Hour, Body: []byte("long")}))
	r.queue(mq.Queue{TTL: 100 * time.Millisecond})
	r.publish("brief")
	r.awaitDepth(1)
	r.servers.stop(0)
	r.servers.start(t, 0)
	r.awaitDepth(1)
	r.take("q", "long")
}

func TestConcurrentCallsKeepALongerTTL(t *testing.T) {
	r := single(t)
	for i := range 10 {
		name := fmt.Sprint("q", i)
		q := mq.Queue{Name: name, Topics: []string{name}, TTL: time.Second}
		r.NoError(r.Declare(r.ctx, q))
		var calls errgroup.Group
		calls.Go(func() error { return mq.Publish(r.ctx, r, mq.Message{Topic: name, TTL: time.Hour}) })
		calls.Go(func() error { return mq.Publish(r.ctx, r, mq.Message{Topic: name, TTL: 2 * time.Second}) })
		calls.Go(func() error { return r.Declare(r.ctx, q) })
		r.NoError(calls.Wait())
		stream, err := r.js.Stream(r.ctx, r.stream(name))
		r.NoError(err)
		r.Zero(stream.CachedInfo().Config.MaxAge, "a restart of the server would apply it")
	}
}

func TestLongerTTLRepairsAStreamButCreatesNone(t *testing.T) {
	r := single(t)
	r.queue(mq.Queue{TTL: time.Second})
	long := mq.Message{Topic: "t", TTL: time.Hour}
	config := func() natsjs.StreamConfig {
		stream, err := r.js.Stream(r.ctx, r.stream("q"))
		r.NoError(err)
		return stream.CachedInfo().Config
	}
	before := config()
	r.NoError(mq.Publish(r.ctx, r, long))
	_, err := r.js.UpdateStream(r.ctx, before) // the last act of a concurrent Declare that crashes
	r.NoError(err)
	r.NoError(mq.Publish(r.ctx, r, long))
	r.Zero(config().MaxAge)

	r.queue(mq.Queue{TTL: time.Second})
	r.NoError(r.js.DeleteStream(r.ctx, r.stream("q")))
	r.ErrorIs(mq.Publish(r.ctx, r, long), mq.ErrNotFound)
}

func TestTokensRiseAfterTheConsumerIsDeleted(t *testing.T) {
	t.Parallel()
	for _, count := range []int{1, 3} {
		r := startServers(t, count, nil).rig(t)
		r.queue(mq.Queue{})
		r.publish("one")
		old := r.take("q", "one")
		for _, declare := range []bool{false, true} {
			r.NoError(r.js.DeleteConsumer(r.ctx, r.stream("q"), "queue"))
			if declare {
				r.queue(mq.Queue{})
			}
			d := r.with(r.cfg).take("q", "one")
			r.Greater(d.Token, old.Token)
			r.ErrorIs(r.ack(old), mq.ErrStale)
			r.NoError(r.js.DeleteConsumer(r.ctx, r.stream("q"), "queue"))
			old = r.take("q", "one")
			r.Greater(old.Token, d.Token)
		}
		r.NoError(r.ack(old))
	}
}

func TestDefaultReplicasOnACluster(t *testing.T) {
	t.Parallel()
	r := startServers(t, 3, nil).rig(t)
	replicas := func(r *rig) int {
		r.queue(mq.Queue{})
		stream, err := r.js.Stream(r.ctx, r.stream("q"))
		r.NoError(err)
		return stream.CachedInfo().Config.Replicas
	}
	var log strings.Builder
	r.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	r.Equal(3, replicas(r.with(r.cfg)))

	r.cfg.Prefix, r.cfg.Replicas = "old", 1
	r.Equal(1, replicas(r.with(r.cfg)))
	r.Empty(log.String())
	r.cfg.Replicas = 0
	r.Equal(1, replicas(r.with(r.cfg)), "an existing Prefix keeps its number")
	r.Contains(log.String(), "one replica on a cluster")

	for _, name := range []string{"old_declarations", "old_histories"} { // the remedy of the warning
		stream, err := r.js.Stream(r.ctx, name)
		r.NoError(err)
		raised := stream.CachedInfo().Config
		raised.Replicas = 3
		_, err = r.js.UpdateStream(r.ctx, raised)
		r.NoError(err)
	}
	r.Equal(3, replicas(r.with(r.cfg)))
}

// Work goes on while the leader of the queue's stream is down, and that server catches up afterwards.
func TestWorkOutlastsTheLossOfAServer(t *testing.T) {
	t.Parallel()
	r := startServers(t, 3, nil).rig(t)
	r.queue(mq.Queue{AckWait: time.Second, MaxTimeouts: mq.Unlimited})
	r.cfg.Timeout = time.Second
	r = r.with(r.cfg)
	info := func() (info *natsjs.StreamInfo) {
		if stream, err := r.js.Stream(r.ctx, r.stream("q")); err == nil {
			info = stream.CachedInfo()
		}
		return info
	}
	leader := int(info().Cluster.Leader[1] - '0')
	handled := make(chan mq.Delivery)
	ctx, cancel := context.WithCancel(r.ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		defer close(handled)
		t.Log(mq.Work(ctx, r, "q", 1, func(ctx context.Context, d mq.Delivery) error {
			select {
			case handled <- d:
			case <-ctx.Done():
			}
			return ctx.Err()
		}))
	})
	var last mq.Delivery
	for i := range 20 {
		if i == 10 {
			r.servers.stop(leader)
		}
		m := mq.Message{Topic: "t", Key: fmt.Sprint(i)}
		r.persist(func() error { return mq.Publish(r.ctx, r, m) })
		for last.Key != m.Key {
			d := <-handled
			r.Greater(d.Token, last.Token, "Work has ended, or a token has fallen")
			last = d
		}
	}
	r.servers.start(t, leader)
	r.Eventually(func() bool {
		i := info()
		return i != nil && len(i.Cluster.Replicas) == 2 && i.Cluster.Replicas[0].Current && i.Cluster.Replicas[1].Current
	}, timeout, 50*time.Millisecond)
}

func (r *rig) awaitDepth(most int) {
	r.Eventually(func() bool {
		info, err := r.Inspect(r.ctx, "q")
		return err == nil && info.Depth <= most
	}, timeout, 20*time.Millisecond)
}

func TestFullDeadLetterQueueLeavesTheMessageInItsQueue(t *testing.T) {
	r := single(t)
	r.NoError(r.Declare(r.ctx, mq.Queue{Name: "q.dead", MaxMessages: 1}))
	r.queue(mq.Queue{})
	r.publish("first", "second")
	r.NoError(r.retry(mq.Retry{Delivery: r.take("q", "first"), Permanent: true}))
	final := mq.Retry{Delivery: r.take("q", "second"), Permanent: true}
	r.ErrorIs(r.retry(final), coterie.ErrOverloaded)
	r.NoError(r.ack(r.take("q.dead", "first")))
	r.NoError(r.retry(final))
	r.take("q.dead", "second")
}
