package mq

import (
	"bytes"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

const oneDay = 24 * time.Hour

// drain acknowledges all available messages of the queue "q", and returns their bodies.
func (d *direct) drain() (bodies string) {
	for taken := d.takeAll("q"); len(taken) > 0; taken = d.takeAll("q") {
		for _, delivery := range taken {
			bodies += string(delivery.Body)
		}
		must(0, d.try(Batch{Ack: taken}))
	}
	return bodies
}

func TestOutageHidesAMessageAndACorrectedClockBringsItBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var offset atomic.Int64
		dir, ctx := t.TempDir(), t.Context()
		start := func() (*raft.Node, *Client) {
			store := must(New(Config{}))
			node := must(raft.Start(raft.Config{
				ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir, StateMachine: store,
				Driver: consensus.Config{Clock: func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }},
			}))
			return node, must(NewClient(ClientConfig{Replica: Watchable(node, store)}))
		}
		node, c := start()
		require.NoError(t, c.Declare(ctx, named("q")))
		require.NoError(t, Publish(ctx, c, Message{Topic: "q", TTL: 2 * oneDay}))
		require.Len(t, must(c.Peek(ctx, Peek{Queue: "q"})), 1) // it waits for the newest rules
		require.NoError(t, node.Close())

		offset.Store(int64(10 * oneDay))
		node, c = start()
		defer node.Close()
		require.Empty(t, must(c.Take(ctx, Take{Queue: "q", Wait: time.Minute})))
		require.Equal(t, 1, must(c.Inspect(ctx, "q")).Delayed)
		for _, brief := range []time.Duration{0, 10 * oneDay} { // a clock that is behind for a moment changes nothing
			offset.Store(int64(brief))
			require.Empty(t, must(c.Take(ctx, Take{Queue: "q", Wait: 10 * time.Minute})))
		}
		offset.Store(0)
		require.Empty(t, must(c.Take(ctx, Take{Queue: "q", Wait: 14 * time.Minute})))
		require.Len(t, must(c.Take(ctx, Take{Queue: "q", Wait: 4 * time.Minute})), 1)
	})
}

func TestHiddenMessageBlocksNeitherItsKeyNorItsIDNorItsQueue(t *testing.T) {
	d := newDirect(Config{})
	d.declare(Queue{Name: "q", Topics: []string{"q"}, TTL: 2 * oneDay, InOrder: true, MaxMessages: 1})
	require.NoError(t, d.publish(Message{Topic: "q", ID: "offer", Body: []byte("old")}))
	used := d.store.state.used()
	d.pass(10 * oneDay)
	require.NoError(t, d.publish(Message{Topic: "q", ID: "offer", Body: []byte("new")}))
	require.Equal(t, "new", d.drain())
	require.Equal(t, used, d.store.state.used())
	require.Equal(t, 1, must(d.Purge(t.Context(), "q")))
	require.NoError(t, balanced(d.store))
}

func TestReturningMessagesKeepTheOrderOfTheirKey(t *testing.T) {
	for want, overtaken := range map[string]bool{"1234": false, "3412": true} {
		d := newDirect(Config{})
		d.declare(Queue{Name: "q", Topics: []string{"q"}, InOrder: true})
		for i, ttl := range []time.Duration{2 * oneDay, 2 * oneDay, 0, 0} {
			require.NoError(t, d.publish(Message{Topic: "q", TTL: ttl, Body: []byte(strconv.Itoa(i + 1))}))
		}
		d.pass(10 * oneDay)
		var inFlight []Delivery
		if overtaken {
			inFlight = d.takeAll("q")
		}
		d.apply(d.store.ClockAhead(10 * oneDay))
		require.Nil(t, d.store.ClockAhead(10*oneDay))
		inFlight = append(inFlight, d.takeAll("q")...)
		require.Len(t, inFlight, 1)
		require.NoError(t, d.try(Batch{Release: inFlight}))
		require.Equal(t, want, d.drain())
	}
}

func TestLeapDoesNotUndoAnEarlierOutage(t *testing.T) {
	d := newDirect(Config{})
	d.declare(named("q"))
	require.NoError(t, d.publish(Message{Topic: "q", TTL: 9 * oneDay, Body: []byte("ended")}, Message{Topic: "q", TTL: 12 * oneDay, Body: []byte("valid")}))
	d.pass(10 * oneDay)
	d.pass(30 * oneDay)
	require.Empty(t, d.drain())
	d.apply(d.store.ClockAhead(30 * oneDay))
	require.Equal(t, "valid", d.drain())
}

func TestHidingWaitsForTheUpgrade(t *testing.T) {
	d := newDirect(Config{})
	d.store.SkipFirstRules()
	d.declare(named("q"))
	for _, want := range []string{"late", ""} {
		require.NoError(t, d.publish(Message{Topic: "q", TTL: 2 * oneDay, Body: []byte("late")}))
		d.pass(10 * oneDay)
		require.Equal(t, want, d.drain())
		require.Equal(t, want == "", d.store.ClockAhead(oneDay) != nil)
		d.apply(d.store.Upgrade())
	}
}

// Outages and corrected leaps alternate with work. The body of a message is the end of its TTL by the true time.
func TestNoMessageIsDeliveredAfterItsTTL(t *testing.T) {
	testsize.Checks(t, 100, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		d, today := newDirect(Config{}), 0
		d.declare(Queue{Name: "q", Topics: []string{"q"}, InOrder: rapid.Bool().Draw(t, "in order"), MaxTimeouts: Unlimited})
		days := func(t *rapid.T) int { return rapid.IntRange(2, 20).Draw(t, "days") }
		pause := func(days int) {
			d.pass(time.Duration(days) * oneDay)
			d.apply(nil)
		}
		take := func(t *rapid.T) {
			for _, delivery := range d.takeAll("q") {
				require.Less(t, today, must(strconv.Atoi(string(delivery.Body))))
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"publish": func(t *rapid.T) {
				ttl := days(t)
				require.NoError(t, d.publish(Message{Topic: "q", TTL: time.Duration(ttl) * oneDay, Body: []byte(strconv.Itoa(today + ttl))}))
			},
			"outage": func(t *rapid.T) {
				length := days(t)
				today += length
				pause(length)
			},
			"leap": func(t *rapid.T) {
				length := days(t)
				pause(length)
				take(t)
				d.apply(d.store.ClockAhead(time.Duration(length) * oneDay))
			},
			"take": take,
			"": func(t *rapid.T) {
				require.NoError(t, balanced(d.store))
				used := d.store.state.used()
				require.NoError(t, d.store.Restore(bytes.NewReader(snapshotOf(d.store))))
				require.Equal(t, used, d.store.state.used())
			},
		})
	})
}
