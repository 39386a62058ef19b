package text

import "sync/atomic"

// Join returns one Delta with the changes of d followed by the changes of o, to send them together. It panics for a
// Delta of Since, which cannot be joined. It changes neither d nor o.
//
// The first Join that extends a Delta takes amortized time only for o, so d = d.Join(o) may collect keystrokes one by one.
// A further Join on the same d copies d.
func (d Delta) Join(o Delta) Delta {
	if d.isState() || o.isState() {
		panic("text: Join of a Delta of Since")
	}
	if o.IsEmpty() {
		return d
	}
	if d.IsEmpty() {
		return o
	}
	d.more = append(claim(d.more, 1+len(o.more)), o.op)
	d.more = append(d.more, o.more...)
	return d
}

// claim returns the operations with spare capacity for n more, which no other Delta uses.
//
// Several Deltas may share one array, and only the longest may grow in place. The last slot of the array holds no
// operation: its seq is the spare capacity of that longest Delta. A field for this number would make equal Deltas
// differ for reflect.DeepEqual.
func claim(ops []op, n int) []op {
	spare := cap(ops) - len(ops)
	if spare > n && atomic.CompareAndSwapUint32(&ops[:cap(ops)][cap(ops)-1].seq, uint32(spare), uint32(spare-n)) {
		return ops
	}
	if len(ops) == 0 { // most Deltas stay short
		return make([]op, 0, n)
	}
	array := make([]op, 2*len(ops)+n+1)
	copy(array, ops)
	array[len(array)-1].seq = uint32(len(ops) + 1)
	return array[:len(ops)]
}
