package mq

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

// Consume joins a group, and passes the records of this member's partitions to handle. The records of one partition come in
// order. Different partitions run concurrently.
//
// Consume commits the positions of handled records only. After a crash or a change of the owner, up to 256 records of a
// partition come again. A former owner may still be handling them until its next heartbeat. For an effect that happens once,
// use Broker.Commit with Batch.Heartbeat, Batch.Positions and Batch.Publish.
//
// Consume leaves the group and returns the cause when ctx ends, handle fails, or the broker has a lasting error. After a
// [*TruncatedError], commit a newer position to accept the loss.
func Consume(ctx context.Context, b Broker, group string, handle func(context.Context, Record) error) error {
	if handle == nil {
		return errNoHandler
	}
	info, err := b.Inspect(ctx, group)
	if err != nil {
		return err
	}
	g, ok := info.Declaration.(Group)
	if !ok {
		return fmt.Errorf("%w: %q is an %T, not a group", ErrNotFound, group, info.Declaration)
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	c := consumer{broker: b, log: g.Log, handle: handle, fail: fail, readers: map[uint64]context.CancelFunc{}}
	beat := Heartbeat{Group: group, Member: rand.Text()}
	for more := true; more; more = backoff.Sleep(ctx, min(g.Lease/3, time.Second)) == nil {
		receipt, err := commitPersistently(ctx, b, Batch{Heartbeat: beat})
		if err != nil {
			fail(err)
		}
		c.assign(ctx, receipt.Claims)
	}
	c.running.Wait()
	cleanup, cancel := withGrace(ctx)
	defer cancel()
	beat.Leave = true
	_, _ = commitPersistently(cleanup, b, Batch{Heartbeat: beat}) // otherwise the lease ends the membership
	return context.Cause(ctx)
}

// consumer is one member of a group.
type consumer struct {
	broker  Broker
	log     string
	handle  func(context.Context, Record) error
	fail    context.CancelCauseFunc
	readers map[uint64]context.CancelFunc // by the token of the claim
	busy    map[int]chan struct{}         // by partition; closed when the newest reader has ended
	running sync.WaitGroup
}

// assign stops the readers of lost claims, and starts readers for new claims. The other readers go on.
func (c *consumer) assign(ctx context.Context, claims []Claim) {
	for token, stop := range c.readers {
		if !slices.ContainsFunc(claims, func(claim Claim) bool { return claim.Token == token }) {
			stop()
			delete(c.readers, token)
		}
	}
	for _, claim := range claims {
		if c.readers[claim.Token] != nil {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		predecessor, done := c.busy[claim.Partition], make(chan struct{})
		c.readers[claim.Token] = stop
		set(&c.busy, claim.Partition, done)
		c.running.Go(func() {
			defer close(done)
			if predecessor != nil {
				<-predecessor
			}
			for ctx.Err() == nil {
				if err := c.step(ctx, &claim, stop); err != nil && ctx.Err() == nil {
					c.fail(err)
				}
			}
		})
	}
}

// step handles the next records of a claim, and commits the position. It calls lost if the partition has another owner.
func (c *consumer) step(ctx context.Context, claim *Claim, lost func()) error {
	from := claim.Next
	records, failure := c.broker.Read(ctx, Read{Log: c.log, Partition: claim.Partition, From: from, Max: 256, Wait: maxPatience})
	for i := 0; i < len(records) && failure == nil && ctx.Err() == nil; i++ {
		if failure = c.handle(ctx, records[i]); failure == nil {
			claim.Next = records[i].Position + 1
		}
	}
	if claim.Next == from {
		return failure
	}
	cleanup, cancel := withGrace(ctx)
	defer cancel()
	_, err := commitPersistently(cleanup, c.broker, Batch{Positions: []Claim{*claim}})
	if errors.Is(err, ErrStale) {
		lost()
	}
	return errors.Join(failure, err)
}
