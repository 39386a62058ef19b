package mq

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock"
)

func TestLateAcknowledgementChangesNothing(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AckWait: time.Second})
		c.queue(Queue{Name: "out"})
		c.publish(Message{Topic: "q", ID: "job"})
		late := c.take("q")
		c.restart()
		timely := c.take("q")
		result := []Message{{Topic: "out"}}
		c.ErrorIs(c.try(Batch{Ack: []Delivery{late}, Publish: result}), ErrStale)
		c.NoError(c.try(Batch{Ack: []Delivery{timely}, Publish: result}))
		c.Equal(1, c.info("out").Depth)
		fence := must(lock.NewFence(lock.FenceConfig{}))
		c.NoError(fence.Check(timely.ID, timely.Token))
		c.Error(fence.Check(late.ID, late.Token))
	})
}

// See nats-io/nats-server#7302.
func TestRepeatsOfAProducerAreNeverPublished(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		first := func(name string) Message { return Message{Topic: "q", Producer: name, Number: 3} }
		c.publish(first("a"))
		c.restart()
		c.publish(first("a"))
		time.Sleep(3 * time.Minute) // the session expires too
		c.publish(first("a"), first("b"), first("c"))
		c.restart()
		next := Message{Topic: "q", Producer: "a", Previous: 3, Number: 9}
		c.ErrorIs(Publish(c.ctx, c, first("a")), ErrProducerExpired)
		c.ErrorIs(Publish(c.ctx, c, next), ErrProducerExpired)
		c.NoError(c.Declare(c.ctx, Producer{Name: "a", Last: 3}))
		c.publish(first("a"), next)
		c.Equal(4, c.info("q").Depth)
	})
}

// See nats-io/nats-server#2921.
func TestIDIsUniqueUntilTheAcknowledgement(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		m := Message{Topic: "q", ID: "job"}
		c.publish(m, m)
		c.restart()
		c.publish(m)
		c.ack(c.take("q"))
		c.Zero(c.info("q").Depth)
		c.publish(m)
		c.Equal(1, c.info("q").Depth)
	})
}

// See nats-io/nats-server#7817 and nats-io/nats-server#3361.
func TestDeadLetterMovesInOneEntryAndStaysDead(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q.dead", MaxMessages: 1})
		c.queue(Queue{Name: "q", MaxFailures: 1})
		for i := range 2 { // Neither the limit nor the repeated ID may cost the second dead letter.
			c.publish(Message{Topic: "q", ID: "job"})
			d, before := c.take("q"), c.entries()
			c.retry(d)
			c.Equal(i+1, c.info("q.dead").Depth)
			c.Equal(before+1, c.entries())
		}
		c.restart()
		c.Equal([]int{0, 2}, []int{c.info("q").Depth, c.info("q.dead").Depth})
	})
}

func (c *cluster) entries() uint64 {
	synctest.Wait()
	return c.node.Status().Applied
}

// See nsqio/nsq#1107.
func TestDelayAndBackoffSurviveARestartAndEndOnAnIdleLog(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", Backoff: 20 * time.Second})
		begun := time.Now()
		c.publish(Message{Topic: "q"}, Message{Topic: "q", Delay: 30 * time.Second})
		c.retry(c.take("q"))
		time.Sleep(5 * time.Second)
		c.restart()
		for _, due := range []float64{20, 30, 50, 60} {
			c.retry(c.take("q"))
			c.InDelta(due, time.Since(begun).Seconds(), 0.1)
		}
	})
}

// See riverqueue/river#773 and hibiken/asynq#1015.
func TestDeathsShutdownsAndFailuresCountSeparately(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", AckWait: 3 * time.Second, MaxFailures: 2, MaxTimeouts: 2})
		c.publish(Message{Topic: "q"})
		begun := time.Now()
		stop := c.work(func(ctx context.Context, _ Delivery) error {
			<-ctx.Done()
			return ctx.Err()
		})
		stop()
		c.Greater(c.take("q").Attempt, 1)
		c.Zero(time.Since(begun), "a shutdown gives the message back at once")
		c.retry(c.take("q"))
		c.InDelta(3, time.Since(begun).Seconds(), 0.1, "a death gives it back after AckWait")
		c.Zero(c.info("q").Dead)
		c.take("q")
		c.Contains(c.take("q.dead").LastError, "AckWait")
	})
}

// See ThreeDotsLabs/watermill#224, apache/pulsar#8115 and riverqueue/river#1060.
func TestKeysDoNotDelayEachOther(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q", InOrder: true, Backoff: time.Hour})
		c.publish(slices.Repeat([]Message{{Topic: "q", Key: "large"}}, 10_000)...)
		c.publish(slices.Repeat([]Message{{Topic: "q", Key: "small"}}, 3)...)
		c.ack(c.take("q"))
		c.restart()
		small := c.take("q")
		c.Equal("small", small.Key)
		c.retry(c.take("q"))
		stop := c.work(func(context.Context, Delivery) error { return nil })
		c.NoError(c.try(Batch{Release: []Delivery{small}})) // one consumer has joined, and the other one leaves
		synctest.Wait()
		stop()
		c.EqualValues(4, c.info("q").Acknowledged)
	})
}

func TestPartitionHasOneOwnerAndMovesOnlyForBalance(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		const partitions = 11
		c.NoError(c.Declare(c.ctx, Log{Name: "l", Partitions: partitions}))
		c.NoError(c.Declare(c.ctx, Group{Name: "g", Log: "l", Lease: time.Hour}))
		owners := map[int]Claim{}
		for members := 1; members <= partitions+1; members++ {
			claims := must(c.Commit(c.ctx, Batch{Heartbeat: Heartbeat{Group: "g", Member: strconv.Itoa(members)}})).Claims
			c.Len(claims, partitions/members)
			if members == 3 {
				c.restart()
			}
			for _, claim := range claims {
				if previous, ok := owners[claim.Partition]; ok {
					c.ErrorIs(c.try(Batch{Positions: []Claim{previous}}), ErrStale)
				}
				owners[claim.Partition] = claim
			}
			for _, claim := range owners {
				c.NoError(c.try(Batch{Positions: []Claim{claim}}), "the other members read on")
			}
		}
	})
}

func TestCompactionKeepsPositionsAndRetentionIsReported(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.NoError(c.Declare(c.ctx, Log{Name: "l", Topics: []string{"l"}, Compact: true, MaxMessages: 2}))
		for _, key := range "abbcc" {
			c.publish(Message{Topic: "l", Key: string(key)})
			c.restart()
		}
		var got string
		for _, r := range must(c.Read(c.ctx, Read{Log: "l", From: 2})) {
			got += fmt.Sprint(r.Key, r.Position)
		}
		c.Equal("b3c5", got)
		_, err := c.Read(c.ctx, Read{Log: "l", From: 1})
		c.Equal(&TruncatedError{Log: "l", Oldest: 3}, err)
	})
}

// countedReads counts the reads that have returned.
type countedReads struct {
	consensus.Replica
	count atomic.Int32
}

func (r *countedReads) Read(ctx context.Context, query []byte) ([]byte, error) {
	defer r.count.Add(1)
	return r.Replica.Read(ctx, query)
}

func TestWaitingConsumersWriteNothingAndOneMessageWakesOne(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.queue(Queue{Name: "q"})
		replica, before := &countedReads{Replica: Watchable(c.node, c.store)}, c.entries()
		for range testsize.N(100, 1000) {
			go must(NewClient(ClientConfig{Replica: replica})).Take(c.ctx, Take{Queue: "q", Wait: time.Hour})
		}
		time.Sleep(maxTimeout + time.Second)
		c.Equal(before, c.entries())
		replica.count.Store(0)
		c.publish(Message{Topic: "q"})
		time.Sleep(time.Second)
		c.EqualValues(1, replica.count.Load())
		c.Equal(before+3, c.entries(), "the publish, a session and the take")
		c.Equal(1, c.info("q").InFlight)
	})
}

func TestQueueGrowsFromOneNodeToThreeUnderLoad(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.restartWithJoin()
		c.queue(Queue{Name: "q", InOrder: true})
		c.publish(slices.Repeat([]Message{{Topic: "q"}}, 100)...)
		c.NoError(c.node.Snapshot(c.ctx))
		first, client := c.node, c.Client
		stop := c.background(func(ctx context.Context) error {
			return Process(ctx, client, "q", 1, func(ctx context.Context, d Delivery) ([]Message, error) {
				_ = backoff.Sleep(ctx, 20*time.Millisecond)
				return []Message{d.Message}, nil
			})
		})
		ctx, cancel := context.WithTimeout(c.ctx, 20*time.Second)
		defer cancel()
		for _, id := range []coterie.NodeID{"b", "c"} {
			c.add(id)
			c.NoError(first.AddLearner(ctx, id, ""))
			time.Sleep(time.Second)
			c.NoError(c.node.Err())
			c.NoError(first.Promote(ctx, id))
		}
		time.Sleep(time.Second)
		stop()
		acknowledged := c.info("q").Acknowledged
		c.Greater(acknowledged, uint64(100))
		c.NoError(first.Close())
		c.ack(c.take("q"))
		c.Equal(99, c.info("q").Depth)
		c.Equal(acknowledged+1, c.info("q").Acknowledged)
	})
}
