package text

// shortJoin is the most operations that Join copies. A usual edit, such as a replacement, then needs no rope.
const shortJoin = 8

// Join returns one Delta with the changes of d followed by the changes of o, to send them together. It panics for a
// Delta of Since, which cannot be joined.
//
// Join takes constant time and memory, so a Delta may collect keystrokes one by one. It changes neither d nor o.
func (d Delta) Join(o Delta) Delta {
	if d.isState() || o.isState() {
		panic("text: Join of a Delta of Since")
	}
	if d.rope != nil || o.rope != nil || 2+len(d.more)+len(o.more) > shortJoin {
		return Delta{rope: concat(d.asRope(), o.asRope())}
	}
	var j Delta
	j.add(&d)
	j.add(&o)
	return j
}

// rope is an immutable sequence of operations: either a leaf with ops, or the concatenation of two ropes. Nil is empty.
//
// A slice with spare capacity would grow at one end only, and would need a copy whenever two Joins extend the same Delta.
type rope struct {
	ops         []op
	front, back *rope
	size        int // the number of operations
}

func leafOf(ops []op) *rope {
	if len(ops) == 0 {
		return nil
	}
	return &rope{ops: ops, size: len(ops)}
}

func concat(front, back *rope) *rope {
	switch {
	case front == nil:
		return back
	case back == nil:
		return front
	}
	return &rope{front: front, back: back, size: front.size + back.size}
}

func (d *Delta) asRope() *rope {
	if d.op.seq == 0 {
		return d.rope
	}
	return concat(leafOf([]op{d.op}), leafOf(d.more))
}

// flatten moves the operations of a rope to op and more. The rope, which other values share, does not change.
func (d *Delta) flatten() {
	if d.rope != nil {
		ops := make([]op, d.rope.size)
		d.rope.copyTo(ops)
		*d = Delta{op: ops[0], more: ops[1:]}
	}
}

// copyTo fills ops, whose length is the size of r. A rope can be as deep as it is long, so only the smaller part recurses.
func (r *rope) copyTo(ops []op) {
	for r.ops == nil {
		front, back := ops[:r.front.size], ops[r.front.size:]
		if len(front) < len(back) {
			r.front.copyTo(front)
			r, ops = r.back, back
		} else {
			r.back.copyTo(back)
			r, ops = r.front, front
		}
	}
	copy(ops, r.ops)
}
