package jetstream_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

// release2 writes streams as the adapter of release 2 did.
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

// Release 2 has stored no histories, no TTL of a message, and no base for tokens.
func TestStreamsOfRelease2Open(t *testing.T) {
	t.Run("as stored", func(t *testing.T) { checkStreamsOfRelease2(single(t), false) })
	t.Run("declared again", func(t *testing.T) { checkStreamsOfRelease2(single(t), true) })
}

func checkStreamsOfRelease2(r *rig, declareAgain bool) {
	q := mq.Queue{TTL: time.Hour, MaxMessages: 2, MaxFailures: 4, Backoff: time.Millisecond}
	old := release2{r}
	old.declare(q)
	r.NoError(old.publish("q"))
	old.take(natsjs.Msg.Nak)
	lastToken := old.take(natsjs.Msg.Nak)
	r.NoError(old.publish("q"))
	if declareAgain {
		r.queue(q)
	}

	r.ErrorIs(mq.Publish(r.ctx, r, mq.Message{Topic: "t"}), coterie.ErrOverloaded)
	failed := r.take("q", "old")
	r.Equal(lastToken+1, failed.Token)
	r.Equal(3, failed.Attempt)
	r.NoError(r.ack(r.take("q", "old")))
	r.NoError(r.retry(mq.Retry{Delivery: failed}))
	r.NoError(r.retry(mq.Retry{Delivery: r.take("q", "old")}))
	r.take("q.dead", "old") // the two stored attempts count as failures
}
