package text

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
)

// Limits for the deltas that wait for missing predecessors.
const (
	MaxPending      = 1 << 16  // deltas
	maxPendingBytes = 64 << 20 // the limit for the size of those deltas
)

// pending stores deltas that arrived before their predecessors. Each is stored under one missing operation. An
// arriving operation wakes only the deltas that waited for it.
type pending struct {
	lacking map[coterie.NodeID][]early // by the replica of the missing operation, sorted by its number
	count   int
	bytes   int
}

// early is a delta that waits for an operation.
type early struct {
	seq uint32
	d   *Delta
}

// size returns the approximate memory size of the delta.
func (d *Delta) size() (n int) {
	for o := range d.ops {
		n += 160 + len(o.text) + 24*len(o.spans)
	}
	return n + 24*(d.base.Len()+d.upto.Len()+d.gone.Len())
}

// twins reports whether two deltas that wait for the same operation are copies of each other.
func twins(a, b *Delta) bool {
	return a.op.id == b.op.id && a.op.seq == b.op.seq && a.op.n == b.op.n && len(a.more) == len(b.more) &&
		a.upto.Len() == b.upto.Len() && a.upto.Covers(b.upto) && b.upto.Covers(a.upto)
}

// keep stores a delta that waits for an operation, unless a copy of it is already stored.
func (p *pending) keep(id coterie.NodeID, seq uint32, d Delta) error {
	of := p.lacking[id]
	at, _ := slices.BinarySearchFunc(of, seq, func(e early, seq uint32) int { return cmp.Compare(e.seq, seq) })
	for ; at < len(of) && of[at].seq == seq; at++ {
		if twins(of[at].d, &d) {
			return nil
		}
	}
	size := d.size()
	if p.count >= MaxPending || p.bytes+size > maxPendingBytes {
		return fmt.Errorf("%w: %d deltas of %d bytes wait for others", ErrTooLarge, p.count, p.bytes)
	}
	if p.lacking == nil {
		p.lacking = make(map[coterie.NodeID][]early)
	}
	kept := d // here, so that a delta which need not wait is not allocated
	p.lacking[id] = slices.Insert(of, at, early{seq, &kept})
	p.count++
	p.bytes += size
	return nil
}

// Waiting returns the encoded deltas that wait for their predecessors. The encoded text does not contain them.
func (t *Text) Waiting() (deltas [][]byte) {
	for _, id := range slices.Sorted(maps.Keys(t.pending.lacking)) {
		for _, e := range t.pending.lacking[id] {
			b, _ := e.d.MarshalBinary() // never fails
			deltas = append(deltas, b)
		}
	}
	return deltas
}

// take removes the deltas that waited for the operations of a replica up to a number, and appends them to ripe.
func (p *pending) take(ripe []*Delta, id coterie.NodeID, upto uint32) []*Delta {
	of := p.lacking[id]
	n := 0
	for ; n < len(of) && of[n].seq <= upto; n++ {
		ripe = append(ripe, of[n].d)
		p.bytes -= of[n].d.size()
		of[n].d = nil
	}
	p.count -= n
	if n == len(of) {
		delete(p.lacking, id)
	} else {
		p.lacking[id] = of[n:]
	}
	return ripe
}
