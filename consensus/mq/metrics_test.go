package mq

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMetricsAgreeWithInspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDirect(Config{MaxBytes: 10_000})
		d.now = time.Now()
		d.declare(Queue{Name: "q", Topics: []string{"t"}}, Log{Name: "l", Topics: []string{"t"}}, Group{Name: "g", Log: "l"})
		require.Zero(t, d.store.Metrics().Queues["q"])
		require.NoError(t, d.publish(Message{Topic: "t"}, Message{Topic: "t"}))
		time.Sleep(time.Minute)

		m, queue := d.store.Metrics(), d.info("q")
		queue.Declaration = nil
		require.Equal(t, map[string]Info{"q": queue, "q.dead": {}}, m.Queues)
		require.InDelta(t, time.Minute, queue.OldestAge, float64(time.Millisecond))
		require.Equal(t, map[string]Backlog{"l": {2, d.info("l").OldestAge}}, m.Logs)
		require.Equal(t, map[string]Backlog{"g": {2, d.info("g").OldestAge}}, m.Groups)

		d.pass(time.Hour)
		d.apply(nil)
		require.Equal(t, time.Hour, d.info("l").OldestAge, "the broker's clock is ahead")

		d.fill(func(int) Message { return Message{Topic: "t"} })
		require.InDelta(t, 1, d.store.Metrics().Fill, 0.05)
	})
}
