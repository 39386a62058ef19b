package jetstream_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

// release2 sends the requests of the adapter of release 2.
type release2 struct{ *rig }

// declare declares the queue "q" for the topic "t", and its dead-letter queue. It drops all other declarations.
func (r release2) declare(q mq.Queue) {
	type entry struct {
		Name, Filter string
		Queue        mq.Queue
	}
	var catalog []entry
	q.Name, q.Topics = "q", []string{"t"}
	for _, q := range []mq.Queue{q, {Name: "q.dead", MaxFailures: mq.Unlimited, MaxTimeouts: mq.Unlimited}} {
		q = q.WithDefaults()
		stream := r.stream(q.Name)
		_, err := r.js.CreateOrUpdateStream(r.ctx, natsjs.StreamConfig{
			Name: stream, Subjects: []string{stream + ".*"}, Description: q.Name, MaxAge: q.TTL, MaxMsgs: int64(q.MaxMessages),
			Retention: natsjs.WorkQueuePolicy, Discard: natsjs.DiscardNew, AllowMsgTTL: true, AllowAtomicPublish: true,
		})
		r.NoError(err)
		_, err = r.js.CreateOrUpdateConsumer(r.ctx, stream, natsjs.ConsumerConfig{
			Durable: "queue", AckWait: q.AckWait, MaxAckPending: -1, MaxWaiting: 1 << 16,
		})
		r.NoError(err)
		catalog = append(catalog, entry{q.Name, "AW1xAAAAAAA=", q})
	}
	data, err := json.Marshal(catalog)
	r.NoError(err)
	_, err = r.js.Publish(r.ctx, r.cfg.Prefix+"_declarations", append([]byte("1"), data...))
	r.NoError(err)
}

func (r release2) publish(queue string) error {
	_, err := r.js.PublishMsg(r.ctx, &nats.Msg{
		Subject: r.stream(queue) + ".e3b0c44298fc1c149afbf4c8996fb924", Header: nats.Header{"Coterie-Message": {"1topic=t"}}, Data: []byte("old"),
	})
	return err
}

// take answers the next message, and returns its token.
func (r release2) take(answer func(natsjs.Msg) error) uint64 {
	consumer, err := r.js.Consumer(r.ctx, r.stream("q"), "queue")
	r.NoError(err)
	m, err := consumer.Next()
	r.NoError(err)
	r.Equal(byte('1'), m.Headers().Get("Coterie-Message")[0])
	r.NoError(answer(m))
	meta, err := m.Metadata()
	r.NoError(err)
	return meta.Sequence.Consumer
}

// inEachOrder runs a test after each sequence of two declarations.
func inEachOrder(t *testing.T, q mq.Queue, test func(*rig, release2)) {
	t.Parallel()
	for _, order := range []string{"old,old", "old,new", "new,old", "new,new"} {
		t.Run(order, func(t *testing.T) {
			r := single(t)
			for release := range strings.SplitSeq(order, ",") {
				if release == "old" {
					release2{r}.declare(q)
				} else {
					r.queue(q)
				}
			}
			test(r, release2{r})
		})
	}
}

func (r *rig) awaitDepth(most int) {
	r.Eventually(func() bool {
		info, err := r.Inspect(r.ctx, "q")
		return err == nil && info.Depth <= most
	}, timeout, 20*time.Millisecond)
}

func TestReleasesShareTokens(t *testing.T) {
	inEachOrder(t, mq.Queue{}, func(r *rig, old release2) {
		r.publish("one", "two", "three")
		r.Equal([]uint64{1, 2, 3}, []uint64{r.take("q", "one").Token, old.take(natsjs.Msg.Ack), r.take("q", "three").Token})
		old.declare(mq.Queue{})
		info, err := r.Inspect(r.ctx, "q")
		r.NoError(err)
		r.EqualValues(3, info.Accepted)
	})
}

func TestReleasesShareTTLAndLimit(t *testing.T) {
	inEachOrder(t, mq.Queue{TTL: 2 * time.Second, MaxMessages: 2}, func(r *rig, old release2) {
		r.publish("one")
		r.NoError(old.publish("q"))
		r.ErrorContains(old.publish("q"), "maximum messages")
		r.awaitDepth(0)
	})
}

func TestFailuresOfRelease2AreNoTimeouts(t *testing.T) {
	inEachOrder(t, mq.Queue{Backoff: time.Millisecond}, func(r *rig, old release2) {
		r.publish("one")
		for attempt := 1; attempt <= 10; attempt++ {
			if attempt > 1 && attempt < 9 {
				old.take(natsjs.Msg.Nak)
				continue
			}
			d := r.take("q", "one")
			r.Equal(attempt, d.Attempt)
			r.NoError(r.retry(mq.Retry{Delivery: d}))
		}
		r.take("q.dead", "one")
	})
}

func TestLowerLimitKeepsTheFormerLimitForRelease2(t *testing.T) {
	r := single(t)
	old := release2{r}
	old.declare(mq.Queue{MaxMessages: 2})
	r.queue(mq.Queue{MaxMessages: 1})
	r.publish("one")
	r.ErrorIs(mq.Publish(r.ctx, r, mq.Message{Topic: "t"}), coterie.ErrOverloaded)
	r.NoError(old.publish("q"))
	r.ErrorContains(old.publish("q"), "maximum messages")
}

// Release 2 would trim a dead-letter queue that holds more than its limit.
func TestFullDeadLetterQueueLeavesTheMessageInItsQueue(t *testing.T) {
	r := single(t)
	r.NoError(r.Declare(r.ctx, mq.Queue{Name: "q.dead", MaxMessages: 1}))
	r.queue(mq.Queue{})
	r.NoError(release2{r}.publish("q.dead"))
	r.ErrorContains(release2{r}.publish("q.dead"), "maximum messages")
	r.publish("one")
	final := mq.Retry{Delivery: r.take("q", "one"), Permanent: true}
	r.ErrorIs(r.retry(final), coterie.ErrOverloaded)
	r.NoError(r.ack(r.take("q.dead", "old")))
	r.NoError(r.retry(final))
	r.take("q.dead", "one")
}

func TestDeclareOfRelease2SparesMessagesWithALongerTTL(t *testing.T) {
	r := single(t)
	q := mq.Queue{TTL: 100 * time.Millisecond}
	r.queue(mq.Queue{})
	r.publish("forever")
	r.queue(q)
	r.NoError(mq.Publish(r.ctx, r, mq.Message{Topic: "t", TTL: time.Hour, Body: []byte("long")}))
	release2{r}.declare(q)
	r.NoError(release2{r}.publish("q"))
	r.awaitDepth(2)
	r.take("q", "forever")
	r.take("q", "long")
}

// The new queue repeats the positions and tokens of the previous queue.
func TestQueueThatRelease2ReplacesStartsClean(t *testing.T) {
	r := single(t)
	r.queue(mq.Queue{})
	r.publish("former")
	previous := r.take("q", "former")
	other := r.with(r.cfg)
	r.publish("failed")
	r.NoError(other.retry(mq.Retry{Delivery: other.take("q", "failed"), Reason: "former"}))
	r.NoError(r.js.DeleteStream(r.ctx, r.stream("q")))
	release2{r}.declare(mq.Queue{})
	r.publish("one", "two")
	r.take("q", "one")
	r.ErrorIs(r.ack(previous), mq.ErrStale)
	release2{r}.take(natsjs.Msg.Nak)
	r.NotEqual("former", r.take("q", "two").LastError)
}
