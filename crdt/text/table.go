package text

import "slices"

const (
	stride   = 64   // character numbers that share an entry of a table
	pageSize = 1024 // entries in a page of a table
)

// table finds the blocks of one replica by the numbers of their characters. Entry i is the first block with a number
// from i*stride to (i+1)*stride-1, or 0 if no character has such a number. A page ends with its last block, so a long
// range of collected characters costs almost no memory.
type table struct{ pages [][]uint32 }

func (t *table) get(i uint32) uint32 {
	if p := i / pageSize; int(p) < len(t.pages) && int(i%pageSize) < len(t.pages[p]) {
		return t.pages[p][i%pageSize]
	}
	return 0
}

// set makes entry i lead to a block.
func (t *table) set(i, at uint32) {
	p, k := int(i/pageSize), int(i%pageSize)
	if p >= len(t.pages) {
		t.pages = append(t.pages, make([][]uint32, p+1-len(t.pages))...)
	}
	page := &t.pages[p]
	for len(*page) <= k {
		*page = append(*page, 0)
	}
	(*page)[k] = at
}

// unset makes entry i, which leads to a block, lead to none.
func (t *table) unset(i uint32) {
	page := t.pages[i/pageSize]
	page[i%pageSize] = 0
	for len(page) > 0 && page[len(page)-1] == 0 {
		page = page[:len(page)-1]
	}
	if len(page) == 0 {
		page = nil
	}
	t.pages[i/pageSize] = page
}

// first returns the block of the first entry in from..to that has a block, or 0.
func (t *table) first(from, to uint32) uint32 {
	for i := from; i <= to && int(i/pageSize) < len(t.pages); i++ {
		if int(i%pageSize) >= len(t.pages[i/pageSize]) {
			i |= pageSize - 1
		} else if at := t.get(i); at != 0 {
			return at
		}
	}
	return 0
}

// before returns the block of the last entry before i that has a block, or 0. Entry i must have a block.
func (t *table) before(i uint32) uint32 {
	for _, at := range slices.Backward(t.pages[i/pageSize][:i%pageSize]) {
		if at != 0 {
			return at
		}
	}
	for _, page := range slices.Backward(t.pages[:i/pageSize]) {
		if len(page) > 0 {
			return page[len(page)-1]
		}
	}
	return 0
}

func (t *table) clone() table {
	c := slices.Clone(t.pages)
	for p := range c {
		c[p] = slices.Clone(c[p])
	}
	return table{c}
}

// lookup returns the block that contains a character and the character's index in it, or 0.
func (t *Text) lookup(c charID) (at, k uint32) {
	if h := t.lastLookup; h != 0 {
		if b := &t.blocks[h]; b.replica == c.replica && c.seq >= b.seq && c.seq-b.seq < b.n {
			return h, c.seq - b.seq
		}
	}
	for at = t.replicas[c.replica].table.get(c.seq / stride); at != 0; at = t.blocks[at].later {
		b := &t.blocks[at]
		if b.seq > c.seq {
			return 0, 0
		}
		if c.seq-b.seq < b.n {
			t.lastLookup = at
			return at, c.seq - b.seq
		}
	}
	return 0, 0
}

// enter records that the characters from..to are now in block at. The character before them must exist.
func (t *Text) enter(at, from, to uint32) {
	for i := uint32((uint64(from) + stride - 1) / stride); i <= to/stride; i++ {
		t.replicas[t.blocks[at].replica].table.set(i, at)
	}
}

// enterBlock records a block whose characters were in no other block.
func (t *Text) enterBlock(at uint32) {
	b := &t.blocks[at]
	table := &t.replicas[b.replica].table
	if first := table.get(b.seq / stride); first == 0 || t.blocks[first].seq > b.seq {
		table.set(b.seq/stride, at)
	}
	t.enter(at, b.seq, b.last().seq)
}

// withdraw removes a block from the table of its replica.
func (t *Text) withdraw(at uint32) {
	b := &t.blocks[at]
	table := &t.replicas[b.replica].table
	for i := b.seq / stride; i <= b.last().seq/stride; i++ {
		switch {
		case table.get(i) != at:
		case b.later != 0 && t.blocks[b.later].seq/stride == i:
			table.set(i, b.later)
		default:
			table.unset(i)
		}
	}
}

// earlier returns the previous block of the same replica, by number, or 0.
func (t *Text) earlier(at uint32) uint32 {
	b := &t.blocks[at]
	table := &t.replicas[b.replica].table
	p := table.get(b.seq / stride)
	if p == at {
		p = table.before(b.seq / stride)
	}
	for p != 0 && t.blocks[p].later != at {
		p = t.blocks[p].later
	}
	return p
}

// gap returns how many of the n numbers from seq on come before the next character of replica h. No character may have
// the number seq.
func (t *Text) gap(h, seq, n uint32) uint32 {
	for at := t.replicas[h].table.first(seq/stride, (seq+n-1)/stride); at != 0; at = t.blocks[at].later {
		if b := &t.blocks[at]; b.seq > seq {
			return min(b.seq-seq, n)
		}
	}
	return n
}
