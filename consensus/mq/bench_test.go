package mq_test

import (
	"testing"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/kvload"
)

// One operation is the publish, take and acknowledgement of 100 bytes on one node in memory.
func BenchmarkQueue(b *testing.B) {
	store, err := mq.New(mq.Config{})
	workload.Check(b, err)
	broker, err := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(kvload.Solo(b, store), store)})
	workload.Check(b, err)
	ctx, message := b.Context(), mq.Message{Topic: "job", Body: make([]byte, 100)}
	workload.Check(b, broker.Declare(ctx, mq.Queue{Name: "jobs", Topics: []string{"job"}}))
	b.ReportAllocs()
	for b.Loop() {
		workload.Check(b, mq.Publish(ctx, broker, message))
		taken, err := broker.Take(ctx, mq.Take{Queue: "jobs"})
		workload.Check(b, err)
		_, err = broker.Commit(ctx, mq.Batch{Ack: taken[:1]})
		workload.Check(b, err)
	}
}
