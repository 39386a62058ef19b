package consistency

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// passage is the way of one value through a queue. Operations are indices into the history, none if there was none.
type passage struct {
	enqueue, dequeue int32
	leaves           time.Duration // the earliest moment at which it can have been taken out
	left             time.Duration // the latest one; never if nobody was told that he got it
}

// queueOrder is the order in which values stood in a queue, as far as the responses show it.
type queueOrder[V comparable] struct {
	passages map[V]*passage
	values   []V // in order of their enqueues' calls
}

// newQueueOrder returns the passages of all values. It returns false if a value was enqueued twice, because a response
// could then belong to either passage. The finding is about a value that was dequeued without having been there.
func newQueueOrder[V comparable](h History[QueueIn[V], QueueOut[V]], ops []int32) (q queueOrder[V], f finding, ok bool) {
	q.passages = make(map[V]*passage)
	lost := never // the call of the first dequeue whose result is unknown
	for _, i := range ops {
		switch op := &h[i]; {
		case op.In.Enqueue && q.passages[op.In.Value] != nil:
			return q, f, false
		case op.In.Enqueue:
			q.passages[op.In.Value] = &passage{enqueue: i, dequeue: none, left: never}
			q.values = append(q.values, op.In.Value)
		case op.Unknown:
			lost = min(lost, op.Call)
		}
	}
	for _, i := range ops {
		op := &h[i]
		if op.In.Enqueue || op.Unknown || !op.Out.OK {
			continue
		}
		p := q.passages[op.Out.Value]
		switch {
		case p == nil:
			return q, violated(fmt.Sprintf("%s, which was never enqueued", tookOut(h, i)), i), true
		case p.dequeue != none:
			return q, violated(fmt.Sprintf("%s, which operation %d had taken out too", tookOut(h, i), p.dequeue), p.enqueue, p.dequeue, i), true
		case op.Return < h[p.enqueue].Call:
			return q, violated(fmt.Sprintf("%s before operation %d enqueued it", tookOut(h, i), p.enqueue), p.enqueue, i), true
		}
		p.dequeue, p.leaves, p.left = i, op.Call, op.Return
	}
	for _, p := range q.passages {
		if p.dequeue == none {
			p.leaves = lost
		}
	}
	return q, finding{}, true
}

func tookOut[V comparable](h History[QueueIn[V], QueueOut[V]], i int32) string {
	return fmt.Sprintf("operation %d (client %d) dequeued %v", i, h[i].Client, h[i].Out.Value)
}

// refuteQueue looks for two values of which one was enqueued first and the other taken out first. If no dequeue found
// the queue empty, there is no other violation (Henzinger, Sezgin and Vafeiadis 2013, Aspect-Oriented Linearizability
// Proofs, §4). It returns false if it finds no such pair, and a search must then decide.
func refuteQueue[V comparable](h History[QueueIn[V], QueueOut[V]], ops []int32, initial []V) (finding, bool) {
	if len(initial) > 0 { // these values have no passage
		return finding{}, false
	}
	q, f, ok := newQueueOrder(h, ops)
	if !ok || f.verdict == Violated {
		return f, ok
	}
	var in []*passage // those whose enqueue returned, by that moment
	for _, v := range q.values {
		if p := q.passages[v]; !h[p.enqueue].Unknown {
			in = append(in, p)
		}
	}
	slices.SortStableFunc(in, func(a, b *passage) int { return cmp.Compare(h[a.enqueue].Return, h[b.enqueue].Return) })
	var last *passage // among the values that were enqueued before b was called, the last to leave
	next := 0
	for _, v := range q.values {
		b := q.passages[v]
		for ; next < len(in) && h[in[next].enqueue].Return < h[b.enqueue].Call; next++ {
			if last == nil || in[next].leaves > last.leaves {
				last = in[next]
			}
		}
		if last == nil || b.left >= last.leaves {
			continue
		}
		return violated(fmt.Sprintf("%s, though %v had been enqueued before it and was still in the queue",
			tookOut(h, b.dequeue), h[last.enqueue].In.Value), last.enqueue, last.dequeue, b.enqueue, b.dequeue), true
	}
	return finding{}, false
}

// foreseeQueue makes Step refuse the steps that the later dequeues contradict. Without these rules the search would
// notice a conflict only at the dequeues, after it had tried the orders of all enqueues in between.
func foreseeQueue[V comparable](h History[QueueIn[V], QueueOut[V]], ops []int32, m *Model[[]V, QueueIn[V], QueueOut[V]]) {
	q, _, ok := newQueueOrder(h, ops)
	if !ok || len(m.Init()) > 0 {
		return
	}
	ahead := mustBeAhead(h, q)
	mayEnqueue := func(state []V, value V) bool {
		p := q.passages[value]
		// An order with a value that nobody has seen also works without it, and without the dequeue that took it.
		unseen := h[p.enqueue].Unknown && p.dequeue == none
		behindLater := slices.ContainsFunc(state, func(v V) bool { return q.passages[v].leaves > p.left })
		overtakes := slices.ContainsFunc(ahead[value], func(v V) bool { return !slices.Contains(state, v) })
		return !unseen && !behindLater && !overtakes
	}
	step := m.Step
	m.Step = func(state []V, in QueueIn[V], out *QueueOut[V]) ([]V, bool) {
		if in.Enqueue && !mayEnqueue(state, in.Value) {
			return state, false
		}
		// A dequeue of unknown outcome has not taken a value that another dequeue returned.
		if !in.Enqueue && out == nil && len(state) > 0 && q.passages[state[0]].dequeue != none {
			return state, false
		}
		return step(state, in, out)
	}
}

// mustBeAhead returns, for each value, the values of overlapping enqueues that must be in the queue when it enters.
// These leave before the value does, but only after its enqueue has returned.
func mustBeAhead[V comparable](h History[QueueIn[V], QueueOut[V]], q queueOrder[V]) map[V][]V {
	type entry struct {
		*passage
		value   V
		entered time.Duration // the latest moment of its enqueue
	}
	ahead := make(map[V][]V)
	note := func(first, second entry) {
		if first.left < second.leaves && second.entered < first.leaves {
			ahead[second.value] = append(ahead[second.value], first.value)
		}
	}
	var inProgress []entry
	for _, v := range q.values {
		e := entry{passage: q.passages[v], value: v}
		op := &h[e.enqueue]
		switch {
		case !op.Unknown:
			e.entered = op.Return
		case e.dequeue != none:
			e.entered = e.left
		default:
			continue // the search never enqueues it
		}
		inProgress = slices.DeleteFunc(inProgress, func(other entry) bool { return other.entered < op.Call })
		for _, other := range inProgress {
			note(other, e)
			note(e, other)
		}
		inProgress = append(inProgress, e)
	}
	return ahead
}
