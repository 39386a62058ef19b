package consensus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
)

// The calls of this file count entries as the state machine does, in Entry.Index. After a restore that is more than in Status.

// ProposeIndexed is Propose that also returns the Entry.Index of the command. Give the index to [Driver.WaitApplied] on another node,
// to read your own write there. With a [Proposer], let the state machine put the index into its result.
func (d *driver) ProposeIndexed(ctx context.Context, command []byte) (result []byte, index uint64, err error) {
	o, err := d.propose(ctx, &envelope{kind: kindPlain, body: command})
	return o.Result, o.Index, err
}

// Barrier commits an entry that the state machine does not see, and returns its index, counted as Entry.Index. Call it on the leader.
// Each command that Raft had accepted before has then been applied here, or never will be. In Paxos that holds for the commands
// of the current leadership, and for all acknowledged commands. The errors are the same as for Propose.
func (d *driver) Barrier(ctx context.Context) (index uint64, err error) {
	// The session 0 is never open, so its end changes nothing in any release.
	o, err := d.propose(ctx, &envelope{kind: kindEnd})
	return o.Index, err
}

// AppliedIndex returns the last index that this node has applied, counted as Entry.Index.
// After a restore or a recovery it is above Status.Applied, which counts the entries of the log.
func (d *driver) AppliedIndex() uint64 { return d.indexWaits.current() }

// WaitApplied waits until [Driver.AppliedIndex] is at least index. It asks no other node.
// It returns the error of ctx, or coterie.ErrClosed.
func (d *driver) WaitApplied(ctx context.Context, index uint64) error {
	w := d.indexWaits.enter(index)
	if w == nil {
		return nil
	}
	defer d.indexWaits.leave(w)
	select {
	case <-w.reached:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("consensus: this node has applied entry %d, but not yet entry %d: %w", d.AppliedIndex(), index, ctx.Err())
	case <-d.Done():
		return d.run.Cause()
	}
}

// indexWaits wakes each call when its index is applied, and no other call. It is safe for concurrent use.
//
// Invariant: waits is sorted, and each of its elements has callers and an index above applied.
type indexWaits struct {
	mu      sync.Mutex
	applied uint64
	waits   []*indexWait
}

type indexWait struct {
	index   uint64
	callers int
	reached chan struct{}
}

func (q *indexWaits) current() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.applied
}

// enter returns nil if the index is applied.
func (q *indexWaits) enter(index uint64) *indexWait {
	q.mu.Lock()
	defer q.mu.Unlock()
	// A caller that went on before its index would read a state without its own write.
	if index <= q.applied {
		return nil
	}
	at, found := q.find(index)
	if !found {
		q.waits = slices.Insert(q.waits, at, &indexWait{index: index, reached: make(chan struct{})})
	}
	q.waits[at].callers++
	return q.waits[at]
}

func (q *indexWaits) leave(w *indexWait) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w.callers--
	if at, found := q.find(w.index); found && w.callers == 0 {
		q.waits = slices.Delete(q.waits, at, at+1)
	}
}

func (q *indexWaits) find(index uint64) (at int, found bool) {
	return slices.BinarySearchFunc(q.waits, index, func(w *indexWait, index uint64) int { return cmp.Compare(w.index, index) })
}

// advance wakes the calls through an index. See enter for the stale read after an earlier wake.
func (q *indexWaits) advance(applied uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.applied = applied
	for len(q.waits) > 0 && q.waits[0].index <= applied {
		close(q.waits[0].reached)
		q.waits[0] = nil
		q.waits = q.waits[1:]
	}
}
