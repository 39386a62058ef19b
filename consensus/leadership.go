package consensus

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/coterie-go/coterie"
)

// Leadership yields the current leader as this node knows it, and then each change, until ctx is done or the node stops. This
// node is the leader while the ID is its own. Each loop over the result starts with the leader at that time.
//
// No reader misses a loss of leadership:
//   - A Leader without an ID separates two terms of one leader, and is the last element when the node stops.
//   - A reader that falls more than 64 changes behind gets a Leader without an ID in place of the older changes.
//
// A leader may notice late that it was deposed, if it is partitioned or its disk hangs.
// Guard work outside the log by [Driver.VerifyLeader], and by a fencing token. To get one, propose a command on this node
// at the start of each leadership, and let the state machine return its [coterie.Entry].Index. Tokens then rise, and none has two holders.
// The Term is not such a token in every protocol: two leaders of Paxos can report the same Term.
func (d *driver) Leadership(ctx context.Context) iter.Seq[Leader] {
	return func(yield func(Leader) bool) {
		var seen uint64
		for {
			changes, count, changed := d.view.changesAfter(seen)
			seen = count
			for _, l := range changes {
				if ctx.Err() != nil || !yield(l) {
					return
				}
			}
			if changed == nil {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}

const keptLeaders = 64

// leaderHistory holds the newest changes of the leader. The zero value has none.
//
// Invariant: two neighbours differ, and never name the same node.
type leaderHistory struct {
	newest []Leader // at most keptLeaders; an element never changes, so readers need no copy
	count  uint64   // also the dropped changes
}

func (h *leaderHistory) add(l Leader) {
	if h.count > 0 {
		last := h.newest[len(h.newest)-1]
		if l == last {
			return
		}
		// Another node may have led between the two terms. A reader that saw no loss would keep a cache that lacks its writes.
		if l.ID == last.ID && l.ID != "" {
			h.add(Leader{Term: last.Term})
		}
	}
	if len(h.newest) == keptLeaders {
		h.newest = h.newest[1:]
	}
	h.newest = append(h.newest, l)
	h.count++
}

// after returns the changes for a reader that has seen so many. A new reader has seen 0, and gets the present leader.
func (h *leaderHistory) after(seen uint64) []Leader {
	unseen := h.count - seen
	if seen == 0 {
		unseen = 1
	}
	if unseen > keptLeaders {
		return append([]Leader{{Term: h.newest[0].Term}}, h.newest...)
	}
	return h.newest[len(h.newest)-int(unseen):]
}

// VerifyLeader returns nil if a quorum confirms that this node was the leader during the call. Its state machine then has all
// writes that were acknowledged before the call. It costs as much as a Read, and relies on the same leases.
// The errors are the same as for Read, and a [*coterie.NotLeaderError]. In a Byzantine group it returns [errors.ErrUnsupported].
func (d *driver) VerifyLeader(ctx context.Context) error {
	if d.comparer != nil {
		return fmt.Errorf("consensus: cannot verify the leader of a Byzantine group: %w", errors.ErrUnsupported)
	}
	leader, leadership := d.currentLeader()
	if leader != d.id {
		return &coterie.NotLeaderError{Leader: leader}
	}
	if err := d.inspect(ctx, func(*Machine) error { return nil }); err != nil {
		return err
	}
	// Suppose that this node was deposed just before the read. The next leader has then served the read, and both would act as leaders.
	if leadership.Err() != nil {
		return &coterie.NotLeaderError{Leader: d.Status().Leader}
	}
	return nil
}

// contactReporter is an optional interface of a Core.
type contactReporter interface {
	LastContact(now time.Time) time.Time
}

// LastContact returns the time at which this node last heard from a leader, or the zero time if it has not since its start. On
// a leader it is the time of the last contact with a quorum. In a quiet Raft group these contacts are rare.
//
// It does not bound the age of the state, because the node may lag; [Driver.ReadStale] does. The errors are the same as for Do, and
// [errors.ErrUnsupported] for a Core without a method LastContact. Raft and Paxos have that method.
func (d *driver) LastContact(ctx context.Context) (at time.Time, err error) {
	unsupported := false
	err = d.do(ctx, func(now time.Time, core Core) {
		if r, ok := core.(contactReporter); ok {
			at = r.LastContact(now)
		} else {
			unsupported = true
		}
	})
	if unsupported {
		return at, fmt.Errorf("consensus: the protocol does not report its last contact: %w", errors.ErrUnsupported)
	}
	return at, err
}
