package mq

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// fullStore returns a store at its limit of about 32 MB, and four deliveries of the queue "in". The queues "a", "b" and "c" are
// empty. The topics "ballast" and "wide" have 100 queues each, so their messages count a hundred times and take little memory.
func fullStore() (*direct, []Delivery) {
	d := newDirect(Config{})
	d.declare(named("in"), named("a"), named("b"), named("c"))
	for i := range 100 {
		d.declare(Queue{Name: fmt.Sprint("ballast", i), Topics: []string{"ballast"}, TTL: time.Second})
		d.declare(Queue{Name: fmt.Sprint("wide", i), Topics: []string{"wide"}})
	}
	d.put("in", "in", "in", "in")
	must(0, d.publish(sized("ballast", 320_000)))
	d.limit(d.store.Metrics().Bytes)
	return d, d.takeAll("in")
}

// finish acknowledges deliveries, and publishes one result.
func (d *direct) finish(held []Delivery, topic string, bytes int) error {
	return d.try(Batch{Ack: held, Publish: []Message{sized(topic, bytes)}})
}

func TestReserveBeyondAnEighthIsForIdleQueues(t *testing.T) {
	d, in := fullStore()
	require.NoError(t, d.finish(in[:1], "a", 1000))
	require.NoError(t, d.finish(in[1:2], "a", 1000))
	require.NoError(t, d.finish(in[2:3], "wide", 50_000))
	require.ErrorIs(t, d.finish(in[3:], "a", 1000), coterie.ErrOverloaded)
	require.NoError(t, d.finish(in[3:], "b", 1000))
}

func TestLaterStageHasMoreReserve(t *testing.T) {
	d, in := fullStore()
	require.NoError(t, d.finish(in[:1], "wide", 120_000))
	require.NoError(t, d.finish(d.takeAll("wide0"), "a", 10), "a stage that needs no space")
	require.ErrorIs(t, d.finish(in[1:], "b", 1000), coterie.ErrOverloaded)
	require.NoError(t, d.finish(append(in[1:], d.takeAll("a")...), "b", 1000), "the latest stage of a batch counts")

	require.ErrorIs(t, d.publish(sized("c", 1000)), coterie.ErrOverloaded)
	require.NoError(t, Publish(context.WithValue(t.Context(), resultsKey{}, "b"), d, sized("c", 1000)), "results without a token")
}

func TestLoweredLimitAddsReserveUntilTheStoreFits(t *testing.T) {
	d, in := fullStore()
	d.limit(16_000_000)
	require.NoError(t, d.finish(in[:1], "a", 1000))
	d.pass(time.Second) // the ballast expires
	require.NoError(t, d.publish(sized("ballast", 150_000)))
	require.NoError(t, d.finish(in[1:2], "wide", 150_000))
	require.ErrorIs(t, d.finish(in[2:], "b", 1000), coterie.ErrOverloaded)
}

func TestStoreFarOverItsLimitGoesOnWithoutGrowing(t *testing.T) {
	d := newDirect(Config{})
	d.declare(named("q"))
	d.put("q")
	d.limit(1)
	used := d.store.Metrics().Bytes
	d.timeOut("q", 1)
	require.Equal(t, used, d.store.Metrics().Bytes)
	d.kill("q")
	require.Equal(t, used, d.store.Metrics().Bytes)
	letters := d.takeAll("q.dead")
	require.Equal(t, reasonDropped, letters[0].LastError)
	require.NoError(t, d.finish(letters, "q", 0))
}
