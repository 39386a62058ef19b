package mq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func (d *direct) names() (names []string) {
	for _, declaration := range must(d.List(context.Background())) {
		names = append(names, declaration.name())
	}
	return names
}

// kill makes all ready messages of a queue dead letters.
func (d *direct) kill(queue string) {
	var b Batch
	for _, delivery := range d.takeAll(queue) {
		b.Retry = append(b.Retry, Retry{Delivery: delivery, Reason: "no", Permanent: true})
	}
	must(0, d.try(b))
}

func TestListAndPeekComeInPages(t *testing.T) {
	d := newDirect(Config{})
	var want []string
	for i := range 40 {
		want = append(want, fmt.Sprintf("q%02d", i))
		d.declare(Log{Name: want[i], Filter: Eq("a", strings.Repeat("x", 30_000))})
	}
	require.Equal(t, want, d.names())

	d.declare(named("q"))
	require.NoError(t, d.publish(Message{Topic: "q", Key: "a"}, Message{Topic: "q", Key: "b", Delay: time.Hour}))
	first := must(d.Peek(t.Context(), Peek{Queue: "q", Max: 1}))
	rest := must(d.Peek(t.Context(), Peek{Queue: "q", After: first[0].Place}))
	require.Equal(t, []any{1, "a", true}, []any{len(first), first[0].Key, first[0].Until.IsZero()})
	require.Equal(t, []any{1, "b", epoch.Add(time.Hour)}, []any{len(rest), rest[0].Key, rest[0].Until})
}

func TestRedriveReturnsOnlyTheLettersOfItsQueue(t *testing.T) {
	d := newDirect(Config{})
	d.store.Rules() // the client does not upgrade the store
	d.declare(Queue{Name: "a", Topics: []string{"a", "both"}, DeadLetter: "dead"}, Queue{Name: "b", Topics: []string{"b", "both"}, DeadLetter: "dead"})
	require.NoError(t, d.publish(Message{Topic: "a"}, Message{Topic: "b"}))
	d.kill("a")
	d.kill("b")
	d.apply(d.store.Upgrade())
	size := testsize.N(30, 3000)
	for range 2 {
		require.NoError(t, d.publish(slices.Repeat([]Message{{Topic: "both"}}, size)...))
		d.kill("b")
		d.kill("a")
	}
	require.Equal(t, 2*size+1, must(d.Redrive(t.Context(), "a")))
	require.Equal(t, []int{2*size + 1, 0, 2*size + 1}, []int{d.info("a").Depth, d.info("b").Depth, d.info("dead").Depth})
	_, err := d.Redrive(t.Context(), "dead")
	require.ErrorIs(t, err, ErrInvalid)
}

// busyReplica lets other clients work after each command.
type busyReplica struct {
	coterie.Replica
	others func()
}

func (r busyReplica) Propose(ctx context.Context, command []byte) ([]byte, error) {
	defer r.others()
	return r.Replica.Propose(ctx, command)
}

func TestRedriveLeavesLettersThatDieDuringTheCall(t *testing.T) {
	d := newDirect(Config{})
	d.declare(Queue{Name: "q", Topics: []string{"q"}, MaxMessages: 1}) // so each entry moves one letter
	for range 3 {
		d.put("q")
		d.kill("q")
	}
	operator := must(NewClient(ClientConfig{Replica: busyReplica{d.replica, func() {
		d.kill("q")
		require.Less(t, d.entries, 100, "Redrive does not end")
	}}}))
	require.Equal(t, 3, must(operator.Redrive(t.Context(), "q")))
}

func TestCallsOfOperatorsWaitForTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDirect(Config{})
		d.store.Rules()
		d.declare(named("q"))
		before := d.entries
		_, err := d.Purge(t.Context(), "q")
		require.ErrorIs(t, err, errors.ErrUnsupported)
		require.Equal(t, before, d.entries, "the client must not propose the command")
		require.ErrorIs(t, readResponse(d.apply((&request{verb: verbPurge, name: "q"}).encode()), nil), errors.ErrUnsupported)
		require.EqualValues(t, firstRules, snapshotOf(d.store)[0])
		d.apply(d.store.Upgrade())
		require.Zero(t, must(d.Purge(t.Context(), "q")))
		require.Nil(t, d.store.Upgrade())
	})
}

// withoutThirdRules rejects the queries that need thirdRules.
type withoutThirdRules struct{ coterie.Replica }

func (r withoutThirdRules) Read(ctx context.Context, query []byte) ([]byte, error) {
	if err := decode(query, "request", secondRules, new(request).code); err != nil {
		return answer(func(*codec) error { return err }), nil
	}
	return r.Replica.Read(ctx, query)
}

func TestClientProposesNoRulesThatTheStoreRejects(t *testing.T) {
	d := newDirect(Config{})
	c := must(NewClient(ClientConfig{Replica: withoutThirdRules{d.replica}}))
	require.ErrorContains(t, c.Declare(t.Context(), named("q")), "format 3")
	require.Zero(t, d.entries)
}

func TestClientUpgradesNoStoreThatHasData(t *testing.T) {
	d := newDirect(Config{})
	d.apply((&request{verb: verbDeclare, declaration: named("old")}).encode())
	d.declare(named("new"))
	require.NotNil(t, d.store.Upgrade())
}

func TestTemporaryQueueLeavesOnlyItsDeadLetters(t *testing.T) {
	d := newDirect(Config{})
	for _, name := range []string{"empty", "deleted", "failed", "again", "shared"} {
		d.declare(Queue{Name: name, Topics: []string{name}, Lifetime: time.Minute})
	}
	d.declare(Queue{Name: "other", DeadLetter: "shared.dead"})
	require.NoError(t, d.publish(Message{Topic: "failed"}, Message{Topic: "again"}))
	d.kill("failed")
	d.kill("again")
	require.NoError(t, d.Delete(t.Context(), "deleted"))
	d.pass(time.Minute)
	require.Equal(t, []string{"again.dead", "failed.dead", "other", "shared.dead"}, d.names())
	d.declare(named("again"))
	require.NoError(t, d.try(Batch{Ack: append(d.takeAll("failed.dead"), d.takeAll("again.dead")...)}))
	d.pass(0)
	require.Equal(t, []string{"again", "again.dead", "other", "shared.dead"}, d.names())
}

func TestDeadLetterQueueThatAUserHasNamedOutlivesATemporaryQueue(t *testing.T) {
	d := newDirect(Config{})
	d.declare(Queue{Name: "p", DeadLetter: "named", Lifetime: time.Minute}, Queue{Name: "q", Topics: []string{"q"}, Lifetime: time.Minute})
	d.put("q")
	d.kill("q")
	d.pass(time.Minute)
	d.declare(d.info("q.dead").Declaration)
	must(d.Purge(t.Context(), "q.dead"))
	d.pass(0)
	require.Equal(t, []string{"named", "q.dead"}, d.names())
	require.NoError(t, balanced(d.store))
}

func TestTombstoneStaysUntilEveryGroupHasPassedIt(t *testing.T) {
	d := newDirect(Config{})
	d.declare(Log{Name: "l", Topics: []string{"l"}, Compact: true}, Group{Name: "g", Log: "l"}, Group{Name: "slow", Log: "l"}, Log{Name: "plain"})
	require.NoError(t, d.publish(Message{Topic: "l", Key: "k"}))
	require.NoError(t, d.DeleteKey(t.Context(), "l", "k"))
	d.pass(2 * keepTombstones)
	records := must(d.Read(t.Context(), Read{Log: "l"}))
	require.True(t, len(records) == 1 && records[0].Deleted() && records[0].Key == "k")
	require.NoError(t, d.Seek(t.Context(), "g", 0, records[0].Position+1))
	d.pass(0)
	require.Equal(t, 1, d.info("l").Depth)
	require.NoError(t, d.Delete(t.Context(), "slow"))
	d.pass(0)
	require.Zero(t, d.info("l").Bytes)
	require.ErrorIs(t, d.DeleteKey(t.Context(), "plain", "k"), ErrInvalid)
	require.ErrorIs(t, d.DeleteKey(t.Context(), "l", ""), ErrInvalid)
}

func TestSeekMovesARunningConsumer(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.NoError(errors.Join(c.Declare(c.ctx, Log{Name: "l", Topics: []string{"l"}}), c.Declare(c.ctx, Group{Name: "g", Log: "l"})))
		c.publish(Message{Topic: "l"}, Message{Topic: "l"}, Message{Topic: "l"})
		seen := make(chan uint64, 5)
		defer c.background(func(ctx context.Context) error {
			return Consume(ctx, c, "g", func(_ context.Context, r Record) error {
				seen <- r.Position
				return nil
			})
		})()
		c.Equal([]uint64{1, 2, 3}, []uint64{<-seen, <-seen, <-seen})
		c.NoError(c.Seek(c.ctx, "g", 0, 2))
		c.Equal([]uint64{2, 3}, []uint64{<-seen, <-seen})
		c.ErrorIs(c.Seek(c.ctx, "g", 0, 5), ErrInvalid)
		c.ErrorIs(c.Seek(c.ctx, "g", 1, 1), ErrInvalid)
	})
}

// See tulios/kafkajs#1119.
func TestGroupWithoutAPositionLearnsOfItsLoss(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		burst := func(n int) { c.publish(slices.Repeat([]Message{{Topic: "l"}}, n)...) }
		var handled atomic.Int64
		consume := func() error {
			ctx, cancel := context.WithTimeout(c.ctx, time.Minute)
			defer cancel()
			return Consume(ctx, c, "g", func(context.Context, Record) error {
				handled.Add(1)
				return nil
			})
		}
		c.NoError(c.Declare(c.ctx, Log{Name: "l", Topics: []string{"l"}, MaxMessages: 3}))
		c.NoError(c.Declare(c.ctx, Group{Name: "g", Log: "l"}))
		time.AfterFunc(time.Second/2, func() { burst(4) }) // while the consumer waits
		c.ErrorAs(consume(), new(*TruncatedError))
		c.restart()
		c.ErrorAs(consume(), new(*TruncatedError))
		c.Zero(handled.Load())

		c.NoError(c.Seek(c.ctx, "g", 0, 0))
		burst(3) // displaces only records from before the Seek
		c.ErrorIs(consume(), context.DeadlineExceeded)
		c.EqualValues(3, handled.Load())
	})
}

func TestReaderOfADeletedLogSkipsNothingOfItsSuccessor(t *testing.T) {
	d, l := newDirect(Config{}), Log{Name: "l", Topics: []string{"l"}}
	three := slices.Repeat([]Message{{Topic: "l"}}, 3)
	d.declare(l)
	require.NoError(t, errors.Join(d.publish(three...), d.Delete(t.Context(), "l")))
	d.declare(Log{Name: "other"}, l)
	require.NoError(t, d.publish(three...))
	_, err := d.Read(t.Context(), Read{Log: "l", From: 3})
	require.ErrorAs(t, err, new(*TruncatedError))
	require.Len(t, must(d.Read(t.Context(), Read{Log: "l", From: 4})), 3)
	require.EqualValues(t, 1, d.info("other").Partitions[0].End)
}

// listOutbox stops its Relay when it is empty.
type listOutbox struct{ rows []Message }

var errDrained = errors.New("drained")

func (o *listOutbox) add(first, last uint64) *listOutbox {
	for n := first; n <= last; n++ {
		o.rows = append(o.rows, Message{Topic: "q", Previous: n - 1, Number: n})
	}
	return o
}

func (o *listOutbox) Pending(context.Context) ([]Message, error) {
	if len(o.rows) == 0 {
		return nil, errDrained
	}
	return slices.Clone(o.rows[:min(len(o.rows), 5)]), nil
}

func (o *listOutbox) Remove(context.Context, uint64) error {
	o.rows = o.rows[min(len(o.rows), 5):]
	return nil
}

func TestRelayNoticesNumbersThatWentBack(t *testing.T) {
	d := newDirect(Config{})
	d.declare(named("q"))
	for when, outbox := range []*listOutbox{new(listOutbox).add(1, 10).add(9, 12), new(listOutbox).add(3, 4)} {
		order, ok := errors.AsType[*OutOfOrderError](Relay(t.Context(), d.Client, "shop", outbox))
		require.True(t, ok && order.Last == 10 && len(outbox.rows) > 0, when)
	}
	require.ErrorIs(t, Relay(t.Context(), d.Client, "shop", new(listOutbox).add(6, 12)), errDrained, "repeats after a crash")
	require.Equal(t, 12, d.info("q").Depth)
}

func TestWrongClockOfTheLeader(t *testing.T) {
	const month = 30 * 24 * time.Hour
	onOneNode(t, func(c *cluster) {
		var ahead atomic.Int64
		c.ctx = c.t.Context()
		c.config.Driver.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		c.restart()
		c.NoError(c.Declare(c.ctx, Log{Name: "l", Topics: []string{"l"}, MaxAge: 7 * 24 * time.Hour}))
		c.publish(Message{Topic: "l"})
		wrongFor := func(d time.Duration) {
			ahead.Store(int64(month))
			c.NoError(c.try(Batch{}))
			time.Sleep(d)
			ahead.Store(0)
		}
		wrongFor(11 * time.Second)
		c.Equal(1, c.info("l").Depth)

		wrongFor(16 * time.Minute) // now the log's clock is ahead
		c.InDelta(16, c.info("l").OldestAge.Minutes(), 1)
		c.queue(Queue{Name: "q"})
		c.publish(Message{Topic: "q", Delay: 10 * time.Minute})
		for range 2 {
			time.Sleep(4*time.Minute + 30*time.Second)
			c.NoError(c.node.Close())
			c.start()
		}
		c.InDelta(9, c.info("q").OldestAge.Minutes(), 1.5)
		c.Equal(1, c.info("q").Delayed)
		time.Sleep(3 * time.Minute)
		c.Equal(1, c.info("q").Waiting)
	})
}

func TestLeapOfTheClockTakesADayFromTheMessages(t *testing.T) {
	const day = 24 * time.Hour
	d := newDirect(Config{})
	d.declare(Log{Name: "l", Topics: []string{"t"}, MaxAge: 7 * day}, Queue{Name: "q", Topics: []string{"t"}, TTL: 7 * day, Lifetime: 9 * day})
	depths := func() []int { return []int{d.info("l").Depth, d.info("q").Depth} }
	wait := func(days int) {
		for range days {
			d.pass(day)
		}
	}
	require.NoError(t, d.publish(Message{Topic: "t"}))
	d.pass(30 * day)
	require.NoError(t, d.publish(Message{Topic: "t"}))
	d.pass(30 * day)
	wait(4)
	require.Equal(t, []int{2, 2}, depths())
	wait(1)
	require.Equal(t, []int{1, 1}, depths())
	wait(1)
	require.Equal(t, []int{0, 0}, depths())
	wait(1)
	require.Equal(t, []string{"l"}, d.names())
}
