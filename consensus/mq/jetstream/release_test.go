package jetstream_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie/consensus/mq"
)

// storeAsRelease2 stores the queue "q" with one message, and its dead-letter queue, as release 2 does.
func (r *rig) storeAsRelease2(ttl time.Duration) {
	const entry = `{"Name":%[1]q,"Queue":{"Name":%[1]q,"Topics":%s,"AckWait":30000000000,"Backoff":1000000,"MaxBackoff":1000000,` +
		`"TTL":%d,"MaxFailures":%d,"MaxTimeouts":%d,"DeadLetter":%q},"Filter":"AW1xAAAAAAA="}`
	for name, age := range map[string]time.Duration{"q": ttl, "q.dead": 0} {
		_, err := r.js.CreateStream(r.ctx, natsjs.StreamConfig{
			Name: r.stream(name), Subjects: []string{r.stream(name) + ".*"}, Description: name, MaxAge: age,
			Retention: natsjs.WorkQueuePolicy, Discard: natsjs.DiscardNew, AllowMsgTTL: true, AllowAtomicPublish: true,
		})
		r.NoError(err)
		_, err = r.js.CreateConsumer(r.ctx, r.stream(name), natsjs.ConsumerConfig{Durable: "queue", MaxAckPending: -1, MaxWaiting: 1 << 16})
		r.NoError(err)
	}
	catalog := "1[" + fmt.Sprintf(entry, "q", `["t"]`, ttl, 10, 5, "q.dead") + "," + fmt.Sprintf(entry, "q.dead", "null", 0, -1, -1, "") + "]"
	_, err := r.js.Publish(r.ctx, r.cfg.Prefix+"_declarations", []byte(catalog))
	r.NoError(err)
	_, err = r.js.PublishMsg(r.ctx, &nats.Msg{
		Subject: r.stream("q") + ".e3b0c44298fc1c149afbf4c8996fb924", Header: nats.Header{"Coterie-Message": {"1topic=t"}}, Data: []byte("old"),
	})
	r.NoError(err)
}

func TestFailuresOfRelease2AreNoTimeouts(t *testing.T) {
	r := single(t)
	r.storeAsRelease2(0)
	consumer, err := r.js.Consumer(r.ctx, r.stream("q"), "queue")
	r.NoError(err)
	for range 8 {
		m, err := consumer.Next()
		r.NoError(err)
		r.NoError(m.Nak())
	}
	r.queue(mq.Queue{Backoff: time.Millisecond})
	for _, attempt := range []int{9, 10} {
		d := r.take("q", "old")
		r.Equal(attempt, d.Attempt)
		r.NoError(r.retry(mq.Retry{Delivery: d}))
	}
	r.take("q.dead", "old")
	info, err := r.Inspect(r.ctx, "q")
	r.NoError(err)
	r.Equal([]int{0, 1}, []int{info.Depth, int(info.Accepted)})
}

func TestTTLOfRelease2HoldsOnlyForItsMessages(t *testing.T) {
	r := single(t)
	r.storeAsRelease2(2 * time.Second)
	r.NoError(mq.Publish(r.ctx, r, mq.Message{Topic: "t", TTL: time.Hour, Body: []byte("long")}))
	r.queue(mq.Queue{})
	r.publish("for ever")
	r.NoError(mq.Publish(r.ctx, r, mq.Message{Topic: "t", TTL: 2 * time.Second})) // the last message to expire
	r.Eventually(func() bool {
		info, err := r.Inspect(r.ctx, "q")
		return err == nil && info.Depth <= 2
	}, patience, 20*time.Millisecond)
	r.take("q", "long")
	r.take("q", "for ever")
}
