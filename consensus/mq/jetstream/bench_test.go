package jetstream_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/mq/jetstream"
)

// One operation is the publish, take and acknowledgement of 100 bytes on one embedded server.
func BenchmarkQueue(b *testing.B) {
	js, stop := connect()
	defer stop()
	broker, err := jetstream.New(b.Context(), jetstream.Config{JetStream: js})
	require.NoError(b, err)
	ctx, message := b.Context(), mq.Message{Topic: "job", Body: make([]byte, 100)}
	require.NoError(b, broker.Declare(ctx, mq.Queue{Name: "jobs", Topics: []string{"job"}}))
	b.ReportAllocs()
	for b.Loop() {
		require.NoError(b, mq.Publish(ctx, broker, message))
		taken, err := broker.Take(ctx, mq.Take{Queue: "jobs", Wait: time.Minute})
		require.NoError(b, err)
		_, err = broker.Commit(ctx, mq.Batch{Ack: taken[:1]})
		require.NoError(b, err)
	}
}
