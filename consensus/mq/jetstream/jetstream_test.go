package jetstream_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/mq/mqtest"
)

var lacking = []string{
	"AtomicCommit", "Consume", "Delay", "Group", "InOrder", "Priority", "Producer", "Timeouts",
	"Broker.GroupNames", "Log.CompactRetention", "Message.Batch", "Message.Delay", "Message.Producer",
	"Queue.FullDeadLetter", "Queue.InOrder",
}

func conformance(t *testing.T, count int) {
	t.Parallel()
	s := startServers(t, count, nil)
	mqtest.Run(t, mqtest.Config{Unsupported: lacking, New: func(t *testing.T) mq.Broker {
		t.Parallel()
		r := s.rig(t)
		t.Cleanup(r.deleteStreams)
		t.Cleanup(func() {
			_, check, _ := strings.Cut(t.Name(), "/")
			assert.True(t, !t.Skipped() || slices.Contains(lacking, check), "the Broker has lost a feature")
		})
		return r.Broker
	}})
}

func TestConformanceOnThreeServers(t *testing.T) { conformance(t, 3) }

func TestConformanceOnOneServer(t *testing.T) { conformance(t, 1) }

func TestConcurrentDeclarationsAllCount(t *testing.T) {
	r := single(t)
	var group errgroup.Group
	for i := range 4 {
		b := r.with(r.cfg)
		group.Go(func() error { return b.Declare(r.ctx, mq.Log{Name: fmt.Sprint(i), Topics: []string{"t"}}) })
	}
	r.NoError(group.Wait())
	r.publish("one")
	for i := range 4 {
		r.Equal(1, r.depth(fmt.Sprint(i)))
	}
}

func TestPartitionsTakeTurnsWhileDeclarationsChange(t *testing.T) {
	r := single(t)
	for range 2 {
		r.log(mq.Log{Partitions: 2})
		r.publish("one")
	}
	info, err := r.Inspect(r.ctx, "l")
	r.NoError(err)
	r.Equal([]mq.PartitionInfo{{Oldest: 1, End: 2}, {Oldest: 1, End: 2}}, info.Partitions)
}

// The acknowledgement has passed all checks of the Broker when the queue is replaced.
func TestDelayedAcknowledgementSparesANewQueue(t *testing.T) {
	r := single(t)
	held, replaced, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	resume := sync.OnceFunc(func() { close(replaced) })
	defer resume()
	slow := r.through(link{sending: func(data []byte) bool {
		if bytes.Contains(data, []byte("+ACK")) {
			close(held)
			<-replaced
		}
		return false
	}}, 0)
	r.queue(mq.Queue{})
	r.publish("old")
	old := slow.take("q", "old")
	go func() { result <- slow.ack(old) }()
	<-held
	r.NoError(r.Delete(r.ctx, "q"))
	r.queue(mq.Queue{})
	r.publish("new")
	d := r.take("q", "new")
	resume()
	<-result
	r.Equal(1, r.depth("q"))
	r.NoError(r.ack(d))
}

// On a cluster, the server of the consumer may hear of a Delete after it has returned. Here that server is never asked.
func TestDeleteEndsTheDeliveriesOfItsBroker(t *testing.T) {
	var deleted atomic.Bool
	r := single(t).through(link{sending: func(data []byte) bool {
		return deleted.Load() && bytes.Contains(data, []byte("CONSUMER.INFO"))
	}}, 0)
	r.queue(mq.Queue{})
	r.publish("one")
	d := r.take("q", "one")
	r.NoError(r.Delete(r.ctx, "q"))
	deleted.Store(true)
	r.ErrorIs(r.ack(d), mq.ErrNotFound)
}

func TestShorterAckWaitEndsADeliveryForItsHolderToo(t *testing.T) {
	r := single(t)
	r.queue(mq.Queue{AckWait: time.Hour})
	r.publish("one")
	first := r.take("q", "one")
	r.queue(mq.Queue{AckWait: 20 * time.Millisecond})
	r.with(r.cfg).take("q", "one")
	r.ErrorIs(r.ack(first), mq.ErrStale)
}

func TestHistoriesEndWithTheirMessages(t *testing.T) {
	r := single(t)
	histories := func() int {
		stream, err := r.js.Stream(r.ctx, r.cfg.Prefix+"_histories")
		r.NoError(err)
		return int(stream.CachedInfo().State.Msgs)
	}
	r.queue(mq.Queue{Backoff: time.Millisecond, MaxFailures: 2})
	failed := func() mq.Delivery {
		r.publish("one")
		r.NoError(r.retry(mq.Retry{Delivery: r.take("q", "one")}))
		r.Equal(1, histories())
		return r.take("q", "one")
	}
	r.NoError(r.ack(failed()))
	r.NoError(r.retry(mq.Retry{Delivery: failed()}))
	failed()
	r.NoError(r.Delete(r.ctx, "q"))
	r.Equal(1, histories(), "only the tombstone stays")
}

func TestEachAcceptedMessageFitsTheDeadLetterQueue(t *testing.T) {
	t.Parallel()
	r := startServers(t, 1, &server.Options{MaxPayload: 8 << 10}).rig(t)
	r.queue(mq.Queue{})
	r.NoError(r.Declare(r.ctx, mq.Queue{Name: "q.dead", TTL: mq.MaxDuration}))
	body := make([]byte, 8<<10)
	for {
		err := mq.Publish(r.ctx, r, mq.Message{Topic: "t", Body: body})
		if err == nil {
			break
		}
		r.ErrorIs(err, coterie.ErrTooLarge)
		body = body[1:]
	}
	r.NoError(r.retry(mq.Retry{Delivery: r.take("q", string(body)), Permanent: true, Reason: strings.Repeat("\x00", 1000)}))
	r.Len(r.take("q.dead", string(body)).LastError, 255)
}

func TestForeignMessagesDoNotEndWork(t *testing.T) {
	for name, c := range map[string]struct {
		queue        mq.Queue
		header       string
		stays, moves int
	}{
		"plain":           {moves: 1},
		"malformed":       {header: "1%", moves: 1},
		"newer":           {header: "9", stays: 1},
		"no dead letters": {queue: mq.Queue{AtMostOnce: true}, stays: 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := single(t)
			var log bytes.Buffer
			r.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
			r = r.with(r.cfg)
			r.queue(c.queue)
			subject := r.stream("q") + ".test"
			_, err := r.js.PublishMsg(r.ctx, &nats.Msg{Subject: subject, Header: nats.Header{"Coterie-Message": {c.header}}, Data: []byte("hi")})
			r.NoError(err)
			r.publish("one")
			ctx, cancel := context.WithCancel(r.ctx)
			defer cancel()
			r.ErrorIs(mq.Work(ctx, r, "q", 1, func(_ context.Context, d mq.Delivery) error {
				assert.Equal(t, "one", string(d.Body))
				cancel()
				return nil
			}), context.Canceled)
			r.Equal(c.stays, r.depth("q"))
			r.Contains(log.String(), "cannot be decoded")
			if c.moves > 0 {
				dead := r.take("q.dead", "hi")
				r.Equal(subject, dead.Topic)
				r.Contains(dead.LastError, "jetstream")
			}
		})
	}
}

func TestForeignRecordHidesNoRecord(t *testing.T) {
	r := single(t)
	r.log(mq.Log{})
	_, err := r.js.Publish(r.ctx, r.stream("l")+".test", []byte("hi"))
	r.NoError(err)
	r.publish(slices.Repeat([]string{"one"}, 20)...)
	for _, limit := range []int{2, 21} { // from the leader, and from a consumer
		records, err := r.Read(r.ctx, mq.Read{Log: "l", Max: limit})
		r.NoError(err)
		r.Len(records, limit)
		r.Equal(mq.Message{Topic: r.stream("l") + ".test", Body: []byte("hi")}, records[0].Message)
	}
}

// lagging makes consumers that see only the messages of one subject, as if their replica lacked the later messages.
type lagging struct {
	natsjs.JetStream
	subject string
}

func (l lagging) CreateConsumer(ctx context.Context, stream string, cfg natsjs.ConsumerConfig) (natsjs.Consumer, error) {
	cfg.FilterSubject = l.subject
	return l.JetStream.CreateConsumer(ctx, stream, cfg)
}

func TestLaggingReplicaHidesNoRecord(t *testing.T) {
	r := single(t)
	r.log(mq.Log{Compact: true})
	_, err := r.js.Publish(r.ctx, r.stream("l")+".early", nil)
	r.NoError(err)
	for i := range 40 {
		r.NoError(mq.Publish(r.ctx, r, mq.Message{Topic: "t", Key: fmt.Sprint(i / 2)}))
	}
	for _, subject := range []string{".early", ".none"} {
		r.cfg.JetStream = lagging{r.js, r.stream("l") + subject}
		records, err := r.with(r.cfg).Read(r.ctx, mq.Read{Log: "l"})
		r.NoError(err)
		r.Len(records, 21)
		for i, record := range records {
			r.EqualValues(2*i+1, record.Position)
		}
	}
}

// The link delays the delivery beyond the second that Fetch of the client library waits.
func TestSlowLinkHidesNoMessage(t *testing.T) {
	r := single(t).through(link{received: func(data []byte) {
		if bytes.Contains(data, []byte("$JS.ACK.")) {
			time.Sleep(1200 * time.Millisecond)
		}
	}}, 0)
	r.queue(mq.Queue{})
	r.publish("one")
	deliveries, err := r.Take(r.ctx, mq.Take{Queue: "q"})
	require.NoError(t, err)
	require.Len(t, deliveries, 1)
}

// A server acknowledges a publish before it tells the consumer. So a pull can find nothing although the stream has a message.
// Here the message enters the stream while the empty response is in flight.
func TestLaggingConsumerHidesNoMessage(t *testing.T) {
	direct := single(t)
	direct.queue(mq.Queue{})
	r := direct.through(link{received: func(data []byte) {
		if bytes.Contains(data, []byte("404 No Messages")) {
			assert.NoError(t, mq.Publish(direct.ctx, direct, mq.Message{Topic: "t"}))
		}
	}}, 0)
	deliveries, err := r.Take(r.ctx, mq.Take{Queue: "q"})
	require.NoError(t, err)
	require.Len(t, deliveries, 1)
}
