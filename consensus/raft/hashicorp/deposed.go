package hashicorp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/coterie-go/coterie"
)

// A proposal of a raft.Node waits until the node learns its outcome, which takes forever without a quorum. Programs for hashicorp/raft
// set no deadline, because they rely on ErrLeadershipLost. This file ends their proposals.
// The raft.Node itself ends reads, transfers and membership changes when it steps down.
//
// The receivers are values. A pointer receiver would remove the promoted method of the same name from the type Node.

const defaultElectionTimeout = time.Second // as in raft.Config

var errLeadershipLost = fmt.Errorf("hashicorp: leadership lost; the next leader may still commit the entry: %w", coterie.ErrUnknownOutcome)

// Barrier is Barrier of the embedded node. After a loss of the leadership it ends as [Node.Apply] does.
func (n Node) Barrier(ctx context.Context) (index uint64, err error) {
	err = n.untilDeposed(ctx, func(ctx context.Context) error {
		index, err = n.Node.Barrier(ctx)
		return err
	})
	return index, err
}

// ImportState is ImportState of the embedded node. After a loss of the leadership it ends as [Node.Apply] does.
func (n Node) ImportState(ctx context.Context, snapshot io.Reader, index uint64) error {
	return n.untilDeposed(ctx, func(ctx context.Context) error { return n.Node.ImportState(ctx, snapshot, index) })
}

// untilDeposed runs a call, and cancels it if this node is no longer likely to learn the outcome. A quick call starts no goroutine.
func (n Node) untilDeposed(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	interval := cmp.Or(n.electionTimeout, defaultElectionTimeout) / checksPerTimeout
	watch := time.AfterFunc(interval, func() {
		n.awaitStall(ctx, interval)
		cancel(errLeadershipLost)
	})
	defer watch.Stop()
	err := call(ctx)
	if errors.Is(err, context.Canceled) && errors.Is(context.Cause(ctx), errLeadershipLost) {
		return errLeadershipLost
	}
	return err
}

const checksPerTimeout = 4

// awaitStall returns when this node has neither led nor had an entry to apply for one election timeout, or when ctx is done.
//
// A loss of the leadership alone is too early: the next leader often commits the entry, or a slow FSM has yet to apply it.
// A known leader is no reason to wait: over a link that works one way, it may never repair this node's log.
func (n Node) awaitStall(ctx context.Context, interval time.Duration) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	previous := n.Status()
	for idle := 0; idle < checksPerTimeout; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		current := n.Status()
		led := previous.Leader == previous.ID || current.Leader == current.ID
		if led || previous.Applied < current.Committed {
			idle = 0
		} else {
			idle++
		}
		previous = current
	}
}
