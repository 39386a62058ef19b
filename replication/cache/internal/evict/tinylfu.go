package evict

// The queues of W-TinyLFU. Probation and protected together are the main cache, a segmented LRU.
const (
	window = iota
	probation
	protected
)

const (
	firstWindow    = 0.02 // share of the capacity
	minWindow      = 0.01
	maxWindow      = 0.8
	protectedShare = 0.8 // share of the main cache
)

// tinyLFU is W-TinyLFU (Einziger, Friedman and Manes 2017). New nodes enter an LRU window. A node passes from there to
// the main cache only if its key is more frequent than the key that it displaces.
//
// Frequencies describe the past, and mislead when the hot keys move. So the rule of LIRS (Jiang and Zhang 2002) is a second
// way into the main cache: an evicted key that returns displaces a resident that has been idle for longer than the key
// was away. The keys of a scan never return, and those of a loop return too late.
type tinyLFU[T any] struct {
	policy    *Policy[T]
	sketch    Sketch
	recency   recency
	share     float64 // the window's share of the capacity
	returning bool    // the incoming node has won by the rule of LIRS
}

func newTinyLFU[T any](p *Policy[T]) *tinyLFU[T] {
	t := &tinyLFU[T]{policy: p, share: firstWindow}
	t.sketch.Grow(int(min(p.capacity, 1<<14)))
	return t
}

func (t *tinyLFU[T]) windowLimit() int64 { return int64(t.share * float64(t.policy.capacity)) }

func (t *tinyLFU[T]) insert(n *Node[T]) {
	t.sketch.Grow(t.policy.count)
	t.record(n)
	t.returning = false
	if gap, known := t.recency.gap(n.Hash); known && t.resident() != nil {
		t.judgeReturn(n, gap)
	}
	t.policy.makeRoom(int64(n.Weight))
	if t.returning {
		t.policy.push(probation, n)
		return
	}
	t.policy.push(window, n)
	for w := &t.policy.queues[window]; w.weight > t.windowLimit() && w.oldest != n; {
		t.policy.move(probation, w.oldest)
	}
}

// judgeReturn applies the rule of LIRS, and moves the border of the window by the node's weight, as ARC does. The window
// grows if recency prefers the key and frequency does not. Each other return shrinks the window.
func (t *tinyLFU[T]) judgeReturn(n *Node[T], gap int64) {
	resident, step := t.resident(), -int64(n.Weight)
	t.returning = gap < t.idle(resident)
	if t.returning && t.sketch.Count(n.Hash) <= t.sketch.Count(resident.Hash) {
		step = -step
	}
	t.resize(step)
}

func (t *tinyLFU[T]) resize(weight int64) {
	t.share = min(max(t.share+float64(weight)/float64(t.policy.capacity), minWindow), maxWindow)
}

func (t *tinyLFU[T]) touch(n *Node[T]) {
	t.record(n)
	if n.queue == window {
		if t.sketch.Count(n.Hash) < maxCount {
			t.policy.move(window, n)
			return
		}
		t.resize(-int64(n.Weight)) // a hot key takes its room to the main cache, where no scan evicts it
	}
	t.policy.move(protected, n)
	for limit := int64(protectedShare * float64(t.policy.capacity-t.windowLimit())); t.policy.queues[protected].weight > limit; {
		t.policy.move(probation, t.policy.queues[protected].oldest)
	}
}

func (t *tinyLFU[T]) idle(n *Node[T]) int64 { return t.recency.age(n.uses) }

// resident returns the node that the main cache would give up, or nil. A protected node may be idle twice as long as a node
// on probation. Without a limit, the keys that were hot before a move would keep most of the cache.
func (t *tinyLFU[T]) resident() *Node[T] {
	first, second := t.policy.queues[probation].oldest, t.policy.queues[protected].oldest
	if first == nil || second != nil && t.idle(second) > 2*t.idle(first) {
		return second
	}
	return first
}

func (t *tinyLFU[T]) victim(incoming int64) *Node[T] {
	candidate, loser := t.policy.queues[window].oldest, t.resident()
	switch {
	case loser == nil:
		loser = candidate
	case candidate == nil, t.returning, t.policy.queues[window].weight+incoming <= t.windowLimit():
	case !t.outnumbers(candidate, loser):
		t.policy.move(loser.queue, loser) // or one frequent resident would shield all rare residents behind it
		loser = candidate
	}
	t.recency.remember(loser.Hash, loser.uses, t.policy.count)
	return loser
}

// outnumbers reports whether a candidate is more frequent than a resident by over a quarter. In a loop each candidate is one
// request ahead, and must not displace the resident whose turn comes next.
func (t *tinyLFU[T]) outnumbers(candidate, resident *Node[T]) bool {
	return 4*t.sketch.Count(candidate.Hash) > 5*t.sketch.Count(resident.Hash)
}

// admits compares a large value with each node that it would displace. The window cannot do so: such a value evicts many
// nodes before it has to leave the window. The value must be more frequent, or promise more hits for its weight.
func (t *tinyLFU[T]) admits(hash uint32, weight int64) bool {
	needed := weight - (t.policy.capacity - t.policy.weight)
	if needed <= 0 || float64(weight) <= minWindow*float64(t.policy.capacity) || weight <= 2*t.policy.weight/int64(t.policy.count) {
		return true
	}
	count := t.sketch.Count(hash) + 1
	gap, known := t.recency.gap(hash)
	for _, index := range [...]uint8{probation, protected, window} {
		q := &t.policy.queues[index]
		for n, left := q.oldest, q.weight; left > 0 && needed > 0; n = n.next {
			if min(count, maxCount) <= t.sketch.Count(n.Hash) && (!known || gap*weight >= t.idle(n)*int64(n.Weight)) {
				t.sketch.Add(hash, t.policy.count)
				t.recency.advance(t.policy.count)
				t.recency.remember(hash, t.recency.now, t.policy.count)
				return false
			}
			left, needed = left-int64(n.Weight), needed-int64(n.Weight)
		}
	}
	return true
}

// record counts a request. The sketch leaves out two kinds of request. Hits in the window within one tick are a burst,
// and say little about later use. Requests to a half-empty cache would favour the first keys, which entered without a contest.
func (t *tinyLFU[T]) record(n *Node[T]) {
	t.recency.advance(t.policy.count)
	burst := n.next != nil && n.queue == window && t.idle(n) <= 1
	if n.uses = t.recency.now; !burst && t.policy.weight >= t.policy.capacity/2 {
		t.sketch.Add(n.Hash, t.policy.count)
	}
}
