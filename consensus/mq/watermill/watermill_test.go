package watermill_test

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/tests"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/mq/watermill"
)

func TestWatermillSuite(t *testing.T) {
	for name, inOrder := range map[string]bool{"InOrder": true, "AnyOrder": false} {
		t.Run(name, func(t *testing.T) {
			broker, stop := open()
			t.Cleanup(stop)
			inGroup := func(t *testing.T, group string) (message.Publisher, message.Subscriber) {
				// The suite sends hundreds of Nacks for one message.
				queue := mq.Queue{InOrder: inOrder, MaxBackoff: time.Microsecond, MaxFailures: mq.Unlimited}
				publisher, err := watermill.New(watermill.Config{Broker: broker})
				require.NoError(t, err)
				subscriber, err := watermill.New(watermill.Config{Broker: broker, ConsumerGroup: group, Queue: queue})
				require.NoError(t, err)
				t.Cleanup(func() { subscriber.Close() })
				return publisher, subscriber
			}
			short := inOrder || os.Getenv("COTERIE_SOAK") != "1" // the long form sends 20,000 messages in real time
			features := tests.Features{ConsumerGroups: true, Persistent: true, GuaranteedOrder: inOrder, ForceShort: short}
			tests.TestPubSub(t, features, func(t *testing.T) (message.Publisher, message.Subscriber) { return inGroup(t, "") }, inGroup)
		})
	}
}

func TestPublishSplitsLargeBatchesAndRejectsBadInput(t *testing.T) {
	broker, stop := open()
	defer stop()
	_, err := watermill.New(watermill.Config{Broker: broker, ConsumerGroup: "a.b"})
	require.ErrorContains(t, err, "Config.ConsumerGroup")
	p, err := watermill.New(watermill.Config{Broker: broker})
	require.NoError(t, err)
	large := slices.Repeat([]*message.Message{message.NewMessage("1", make([]byte, mq.MaxBodyBytes))}, 5)
	require.ErrorIs(t, p.Publish("t", large...), mq.ErrUnrouted)
	require.ErrorIs(t, p.Publish("t", nil), mq.ErrInvalid)
	require.NoError(t, p.SubscribeInitialize("t"))
	require.NoError(t, p.Publish("t", large...))
	info, err := broker.Inspect(t.Context(), "watermill.t")
	require.NoError(t, err)
	require.Equal(t, len(large), info.Depth)
	require.NoError(t, p.Close())
	require.ErrorIs(t, p.Publish("t", large...), coterie.ErrClosed)
}

func TestSubscribeToTheDeadLettersOfAnInOrderQueue(t *testing.T) {
	broker, stop := open()
	defer stop()
	p, err := watermill.New(watermill.Config{Broker: broker, Queue: mq.Queue{InOrder: true, MaxFailures: 1}})
	require.NoError(t, err)
	defer p.Close()
	messages, err := p.Subscribe(t.Context(), "t")
	require.NoError(t, err)
	dead, err := p.Subscribe(t.Context(), "t.dead")
	require.NoError(t, err)
	require.NoError(t, p.Publish("t", message.NewMessage("1", nil)))
	(<-messages).Nack()
	require.Equal(t, "1", (<-dead).UUID)
}

func TestOrderOfSubscriptionsDoesNotChangeTheDeadLetters(t *testing.T) {
	broker, stop := open()
	defer stop()
	p, err := watermill.New(watermill.Config{Broker: broker, Queue: mq.Queue{TTL: time.Minute, MaxFailures: 1}})
	require.NoError(t, err)
	defer p.Close()
	for _, topic := range []string{"a", "a.dead", "b.dead", "b"} {
		require.NoError(t, p.SubscribeInitialize(topic))
	}
	settings := func(name string) mq.Queue {
		info, err := broker.Inspect(t.Context(), name)
		require.NoError(t, err)
		q := info.Declaration.(mq.Queue)
		q.Name, q.Topics = "", nil
		return q
	}
	require.Equal(t, settings("watermill.a.dead"), settings("watermill.b.dead"))
}

// silent is a Broker that never answers a Commit.
type silent struct{ mq.Broker }

func (silent) Commit(ctx context.Context, _ mq.Batch) (mq.Receipt, error) {
	<-ctx.Done()
	return mq.Receipt{}, ctx.Err()
}

func TestDeadlineThatHasPassedLeavesTimeToPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, err := watermill.New(watermill.Config{Broker: silent{}})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		m := message.NewMessageWithContext(ctx, "1", nil)
		for _, want := range []time.Duration{time.Second, 30 * time.Second} {
			begun := time.Now()
			require.ErrorIs(t, p.Publish("t", m), context.DeadlineExceeded)
			require.Equal(t, want, time.Since(begun))
		}
	})
}

// The Timeout middleware cancels the context when the handler returns.
func TestHandlerThatGivesUpEarlyLeavesTimeToPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, err := watermill.New(watermill.Config{Broker: silent{}})
		require.NoError(t, err)
		for left, want := range map[time.Duration]time.Duration{time.Millisecond: 30 * time.Second, time.Hour: time.Hour} {
			ctx, cancel := context.WithTimeout(t.Context(), left)
			cancel()
			begun := time.Now()
			require.ErrorIs(t, p.Publish("t", message.NewMessageWithContext(ctx, "1", nil)), context.DeadlineExceeded)
			require.Equal(t, want, time.Since(begun))
		}
	})
}

func TestSubscribeToANamedDeadLetterQueue(t *testing.T) {
	broker, stop := open()
	defer stop()
	p, err := watermill.New(watermill.Config{Broker: broker, Queue: mq.Queue{MaxFailures: 1, DeadLetter: "watermill.failed"}})
	require.NoError(t, err)
	defer p.Close()
	dead, err := p.Subscribe(t.Context(), "failed")
	require.NoError(t, err)
	messages, err := p.Subscribe(t.Context(), "t")
	require.NoError(t, err)
	require.NoError(t, p.Publish("t", message.NewMessage("1", nil)))
	(<-messages).Nack()
	require.Equal(t, "1", (<-dead).UUID)
}

func TestPublishCutsOnlyTheReasonOfAPoisonedMessage(t *testing.T) {
	broker, stop := open()
	defer stop()
	p, err := watermill.New(watermill.Config{Broker: broker})
	require.NoError(t, err)
	defer p.Close()
	poisoned, err := p.Subscribe(t.Context(), "poison")
	require.NoError(t, err)
	long := strings.Repeat("€", 40_000)
	publish := func(own, reason string) error {
		m := message.NewMessage("1", nil)
		m.Metadata = message.Metadata{"own": own, "reason_poisoned": reason}
		err := p.Publish("poison", m)
		require.Equal(t, reason, m.Metadata["reason_poisoned"], "the caller's message stays as it is")
		return err
	}
	for _, size := range []int{0, 1, 2, 32_000} {
		for _, reason := range []string{"short", long} {
			own := strings.Repeat("x", size)
			require.NoError(t, publish(own, reason))
			m := <-poisoned
			m.Ack()
			require.Equal(t, own, m.Metadata["own"])
			start, cut := strings.CutSuffix(m.Metadata["reason_poisoned"], "... [cut]")
			require.Equal(t, reason == long, cut)
			require.True(t, start != "" && strings.HasPrefix(reason, start) && utf8.ValidString(start))
		}
	}
	require.ErrorIs(t, publish(long, long), coterie.ErrTooLarge)
}

// logLines receives the lines of a log.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestAnUnacknowledgedMessageIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lines := make(logLines, 10)
		broker, stop := open()
		defer stop()
		p, err := watermill.New(watermill.Config{Broker: broker, Log: slog.New(slog.NewTextHandler(lines, nil))})
		require.NoError(t, err)
		defer p.Close()
		messages, err := p.Subscribe(t.Context(), "t")
		require.NoError(t, err)
		require.NoError(t, p.Publish("t", message.NewMessage("1", nil)))
		m := <-messages
		require.Regexp(t, "level=WARN.*callback=handle queue=watermill.t topic=t", <-lines)
		m.Ack()
	})
}
