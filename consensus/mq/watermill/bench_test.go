package watermill_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/mq/watermill"
)

// One operation is the publish, receipt and acknowledgement of 100 bytes on one node in memory.
func BenchmarkPubSub(b *testing.B) {
	broker, stop := open()
	defer stop()
	pubSub, err := watermill.New(watermill.Config{Broker: broker, ConsumerGroup: "mail"})
	require.NoError(b, err)
	defer func() { require.NoError(b, pubSub.Close()) }()
	messages, err := pubSub.Subscribe(b.Context(), "orders")
	require.NoError(b, err)
	body := make([]byte, 100)
	b.ReportAllocs()
	for b.Loop() {
		if err := pubSub.Publish("orders", message.NewMessage("7", body)); err != nil {
			b.Fatal(err)
		}
		(<-messages).Ack()
	}
}
