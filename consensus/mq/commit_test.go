package mq

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestApplyIfAsksOnlyAboutABatchThatPasses(t *testing.T) {
	for _, c := range []struct {
		topic            string
		agree            bool
		asked, published int
		err              error
	}{{"q", true, 1, 1, nil}, {"q", false, 1, 0, nil}, {"nowhere", true, 0, 0, ErrUnrouted}} {
		d, asked := newDirect(Config{}), 0
		d.declare(named("q"))
		entry := coterie.Entry{Time: d.now, Command: must(Batch{Publish: []Message{{Topic: c.topic}}}.Command())}
		receipt, err := ReadReceipt(d.store.ApplyIf(entry, func() bool { asked++; return c.agree }))
		require.ErrorIs(t, err, c.err)
		require.Equal(t, []int{c.asked, c.published, c.published}, []int{asked, len(receipt.Published), d.info("q").Depth})
	}
}

// Within a batch, the first message of each producer counts.
func TestProducerThatWasSilentForLongestExpires(t *testing.T) {
	d := newDirect(Config{MaxProducers: 2})
	d.declare(named("q"))
	from := func(producer string, n uint64) Message {
		return Message{Topic: "q", Producer: producer, Previous: n - 1, Number: n}
	}
	require.NoError(t, d.publish(from("a", 1), from("b", 1), from("a", 2), from("c", 1)))
	require.ErrorIs(t, d.publish(from("a", 1)), ErrProducerExpired)
	require.NoError(t, d.publish(from("b", 2), from("c", 2)))
}

func TestDelayedMessageStaysBehindTheOlderMessageOfItsKey(t *testing.T) {
	d := newDirect(Config{})
	d.declare(Queue{Name: "q", Topics: []string{"q"}, InOrder: true})
	require.NoError(t, d.publish(Message{Topic: "q", Delay: time.Hour}, Message{Topic: "q", Delay: time.Second}))
	d.pass(time.Minute)
	require.Empty(t, d.takeAll("q"))
}
