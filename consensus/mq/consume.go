package mq

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/notice"
)

// Consume joins a group, and passes the records of this member's partitions to handle. The records of one partition come in
// order. Different partitions run concurrently.
//
// Consume commits the positions of handled records only. After a crash or a change of the owner, up to 256 records of a
// partition come again. A former owner may still be handling them until its next heartbeat. A member that is cut off starts no
// handler after its lease, by its own clock. So the lease must exceed one and a half times the duration of a Commit. For an
// effect that happens once, use Broker.Commit with Batch.Heartbeat, Batch.Positions and Batch.Publish.
//
// The context of handle ends when the lease has run out by the local clock. After each heartbeat Consume calls Broker.Inspect,
// to learn the current Group.Lease. A handler that has not returned for a minute causes a rare warning in slog.Default.
//
// Consume leaves the group and returns the cause when ctx is done, handle fails or ends its goroutine, or the broker has a
// lasting error. After a [*TruncatedError], accept the loss by [Client.Seek], or commit a newer position.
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
	c := consumer{broker: b, log: g.Log, handle: handle, fail: fail, readers: map[uint64]reader{}}
	c.overdue = notice.NewOverdue(notice.Log(nil), notice.Grace, "mq: a handler has not returned, and its partition waits for it",
		func(at Claim) []any { return []any{"group", group, "partition", at.Partition, "position", at.Next} })
	beat := Heartbeat{Group: group, Member: rand.Text()}
	c.attend(ctx, beat, g.Lease)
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
	readers map[uint64]reader     // by the token of the claim
	busy    map[int]chan struct{} // by partition; closed when the newest reader has ended
	running sync.WaitGroup
	overdue *notice.Overdue[Claim] // Claim.Next is the position of the record
}

// reader is the goroutine of one claim.
type reader struct {
	ended <-chan struct{}
	stop  context.CancelFunc
}

// attend sends heartbeats until ctx is done.
func (c *consumer) attend(ctx context.Context, beat Heartbeat, length time.Duration) {
	var held context.Context // the context of the readers; it ends with the lease
	var l *lease
	r := renewer{broker: c.broker, batch: Batch{Heartbeat: beat}, name: beat.Group, length: length, most: time.Second}
	r.shortened = func(end time.Time) { l.renew(end) }
	r.renewed = func(end time.Time, receipt Receipt) {
		if l == nil || held.Err() != nil {
			var lose context.CancelCauseFunc
			held, lose = context.WithCancelCause(ctx)
			l = newLease(end, lose)
		}
		l.renew(end)
		c.assign(held, l, receipt.Claims)
	}
	c.fail(r.run(ctx))
	if l != nil {
		l.stop()
	}
}

// assign stops the readers of lost claims, and starts readers for new claims. The other readers go on.
func (c *consumer) assign(held context.Context, l *lease, claims []Claim) {
	for token, r := range c.readers {
		if !slices.ContainsFunc(claims, func(claim Claim) bool { return claim.Token == token }) {
			r.stop()
		}
		select {
		case <-r.ended:
			delete(c.readers, token)
		default:
		}
	}
	for _, claim := range claims {
		if _, runs := c.readers[claim.Token]; runs {
			continue
		}
		ctx, stop := context.WithCancel(held)
		predecessor, done := c.busy[claim.Partition], make(chan struct{})
		c.readers[claim.Token] = reader{ctx.Done(), stop}
		set(&c.busy, claim.Partition, done)
		c.running.Go(func() {
			defer close(done)
			if predecessor != nil {
				<-predecessor
			}
			c.read(ctx, l, claim, stop)
		})
	}
}

// read handles the records of a claim until ctx is done.
func (c *consumer) read(ctx context.Context, l *lease, claim Claim, lost func()) {
	defer func() {
		if ctx.Err() == nil {
			c.fail(fmt.Errorf("mq: %w", errGoexit))
		}
	}()
	for ctx.Err() == nil {
		if err := c.step(ctx, l, &claim, lost); err != nil && ctx.Err() == nil {
			c.fail(err)
		}
	}
}

// step handles the next records of a claim, and commits the position. It calls lost if the partition has another owner.
func (c *consumer) step(ctx context.Context, l *lease, claim *Claim, lost func()) error {
	from := claim.Next
	records, failure := c.broker.Read(ctx, Read{Log: c.log, Partition: claim.Partition, From: from, Max: 256, Wait: maxTimeout})
	if from == 0 && len(records) > 0 {
		// The group gets a position when retention removes one of its records. That may have happened since the heartbeat.
		info, err := c.broker.Inspect(ctx, claim.Group)
		if err != nil {
			return err
		}
		if claim.Partition < len(info.Partitions) && info.Partitions[claim.Partition].Next != 0 {
			claim.Next = info.Partitions[claim.Partition].Next
			return nil
		}
	}
	for i := 0; i < len(records) && failure == nil; i++ {
		if l.check(); ctx.Err() != nil {
			break
		}
		if failure = c.call(ctx, claim.Partition, records[i]); failure == nil {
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

func (c *consumer) call(ctx context.Context, partition int, r Record) error {
	defer c.overdue.Begin("handle", Claim{Partition: partition, Next: r.Position}, 0).End()
	return c.handle(ctx, r)
}
