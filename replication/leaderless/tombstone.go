package leaderless

import (
	"container/heap"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
)

// tombstones lists the deleted keys of a node, and remembers for at least one more grace the deletions whose tombstones it has dropped.
//   - After the start, each owned item without values has an entry in queue. An entry that is out of date is skipped.
//   - reaped has only deletions that are in reapedLog.
type tombstones struct {
	queue     tombstoneHeap
	retryAt   time.Duration   // the local time before which the tombstones that wait for a replica are not looked at
	reaped    map[uint64]bool // by reapedSum; true if a peer has offered the tombstone since its entry in reapedLog
	reapedLog []reaped        // the oldest first
}

func (t *tombstones) add(it *item) { heap.Push(&t.queue, tombstone{it.deletedAt, it.key}) }

// popUpTo takes out the earliest tombstone, if its deletion was no later than the given local time.
func (t *tombstones) popUpTo(at time.Duration) (tombstone, bool) {
	if len(t.queue) == 0 || t.queue[0].at > at {
		return tombstone{}, false
	}
	return heap.Pop(&t.queue).(tombstone), true
}

// postpone puts back the tombstones that wait for a replica.
func (t *tombstones) postpone(waiting []tombstone, until time.Duration) {
	for _, w := range waiting {
		heap.Push(&t.queue, w)
		t.retryAt = until
	}
}

// next returns the local time at which a tombstone may be dropped next.
func (t *tombstones) next(grace time.Duration) (at time.Duration, ok bool) {
	if len(t.queue) == 0 {
		return 0, false
	}
	return max(t.queue[0].at+grace, t.retryAt), true
}

// remember keeps the reapedSum of a dropped tombstone for a grace.
func (t *tombstones) remember(now time.Duration, sum uint64) {
	t.reaped[sum] = false
	t.reapedLog = append(t.reapedLog, reaped{now, sum})
}

// noteOffer reports whether a peer's set is a deletion whose tombstone this node has dropped, and then notes the offer.
func (t *tombstones) noteOffer(key string, set siblings) bool {
	if len(t.reaped) == 0 || set.len() > 0 {
		return false
	}
	sum := reapedSum(key, set)
	_, dropped := t.reaped[sum]
	if dropped {
		t.reaped[sum] = true
	}
	return dropped
}

// forgetReaped forgets the deletions that no peer has offered for a grace. A tombstone that this node fetches in a round
// gets a new grace. Replicas that drop it at different times could otherwise hand it around forever.
func (t *tombstones) forgetReaped(now, grace time.Duration) {
	for len(t.reapedLog) > 0 && t.reapedLog[0].at <= now-grace {
		sum := t.reapedLog[0].sum
		t.reapedLog = t.reapedLog[1:]
		if t.reaped[sum] {
			t.remember(now, sum)
		} else {
			delete(t.reaped, sum)
		}
	}
}

func (t *tombstones) clear() {
	clear(t.reaped)
	t.queue, t.reapedLog = nil, nil
}

// tombstoneHeap holds tombstones, the earliest deletion first.
type tombstoneHeap []tombstone

// tombstone is a key without values, and the local time of its deletion.
type tombstone struct {
	at  time.Duration
	key string
}

// Len is for package heap.
func (h *tombstoneHeap) Len() int { return len(*h) }

// Less is for package heap.
func (h *tombstoneHeap) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	return a.at < b.at || a.at == b.at && a.key < b.key
}

// Swap is for package heap.
func (h *tombstoneHeap) Swap(i, j int) { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }

// Push is for package heap.
func (h *tombstoneHeap) Push(x any) { *h = append(*h, x.(tombstone)) }

// Pop is for package heap.
func (h *tombstoneHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// reaped is a deletion whose tombstone this node has dropped.
type reaped struct {
	at  time.Duration
	sum uint64
}

// reapedSum names one deletion of one key. A peer that still has the tombstone may send it again.
func reapedSum(key string, set siblings) uint64 { return xxhash.Sum64String(key) ^ versionOf(set) }

// reap drops the tombstones whose grace is over. Each other replica must have the deletion. A replica surely has it
// after a round of anti-entropy that began when this node had it. If no round could be ended for the whole grace, the
// replica may still have the value, and is rejected from now on. Only a node that is in touch with most others rejects a
// replica.
//
// The tombstone then stays for Config.Timeout more. A replica may have got the deletion only now, after it has answered a
// read with the old value. If this node answered the same read without the tombstone, the read would return that value.
func (c *Core) reap() {
	t, graceAgo := &c.tombstones, c.local()-c.cfg.Grace
	t.forgetReaped(c.local(), c.cfg.Grace)
	if !c.serving() || c.local() < t.retryAt {
		return
	}
	var waiting []tombstone
	for old, ok := t.popUpTo(graceAgo); ok; old, ok = t.popUpTo(graceAgo) {
		it := c.items[old.key]
		if it == nil || it.deletedAt != old.at || !it.owned {
			continue
		}
		overdue, wait := c.missingDeletion(it)
		// These replicas may still have the value. Without the tombstone, they would bring it back.
		for _, p := range overdue {
			c.reject(p)
		}
		switch {
		case wait:
			it.knownAt = 0
			waiting = append(waiting, old)
		case it.knownAt == 0:
			it.knownAt = c.local()
			waiting = append(waiting, old)
		case c.local()-it.knownAt < c.cfg.Timeout:
			waiting = append(waiting, old)
		default:
			c.forgetDeletion(it)
		}
	}
	t.postpone(waiting, c.local()+c.cfg.SyncEvery/4)
}

// missingDeletion judges the members that may still have the value of a deleted key. It changes nothing.
// Either the tombstone must wait, or it may go after the caller has rejected the overdue replicas.
//
// No replica is overdue while the tombstone waits for another reason. It may return in that time, and needs no rebuild then.
func (c *Core) missingDeletion(it *item) (overdue []*peer, wait bool) {
	replicas := c.spot(it.key).peers
	for _, p := range c.members {
		switch {
		case p.rejected: // this node takes no data from it
		case !slices.Contains(replicas, p):
			if c.mayHoldFormerKeys(p) {
				return nil, true
			}
		case p.synced > it.heldSince: // a round of anti-entropy has given it the deletion
		case c.graceIsOver(p):
			overdue = append(overdue, p)
		default:
			return nil, true
		}
	}
	// A node that is cut off finds all its peers overdue. It must not reject the healthy majority.
	if len(overdue) > 0 && !c.amongMost() {
		return nil, true
	}
	return overdue, false
}

// graceIsOver reports whether a peer has had a whole grace to end a round of anti-entropy, and has ended none.
func (c *Core) graceIsOver(p *peer) bool {
	return c.local()-max(p.synced, p.graceFrom, c.base) >= c.cfg.Grace
}

// mayHoldFormerKeys reports whether a member may have keys of which it is no longer a replica.
//
// Suppose that c is down while a key is deleted, and while a new ring moves the key from c to d. If the replicas dropped
// the tombstone, c would come back and hand the value over to them. With the new placement, c holds such keys for at most
// Config.HintTTL. A member whose placement is unknown has missed no change that this node knows of.
func (c *Core) mayHoldFormerKeys(p *peer) bool {
	return p.ring != 0 && p.ring != c.meta.ring || p.placedAt > 0 && c.local()-p.placedAt < c.cfg.HintTTL
}

func (c *Core) forgetDeletion(it *item) {
	c.tombstones.remember(c.local(), reapedSum(it.key, it.set))
	for _, id := range c.spot(it.key).nodes {
		if d := c.hints.find(id, it.key); d != nil {
			c.expire(d)
		}
	}
	c.drop(it)
	c.metrics.Reaped++
}
