package text

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"fmt"
	"io"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// The first byte of an encoding is its format. This holds for a Delta and for a Text, which is encoded as a Delta. The
// second byte states whether the rest is compressed. An encoding has the first format unless characters were restored,
// so that older readers can read most encodings.
const (
	format         = 1
	formatReturned = 2 // has the generation of each operation's characters, too; 0 in a deletion names originals
)

const (
	plain   = 0
	deflate = 1
)

// The bits of the head byte of an operation.
const (
	opDeletion = 1 << iota // else an insertion
	opNext                 // its number is the next one after the operation before
	opSame                 // it has the same replica as the previous operation
	opRun                  // its parent is the character before it, of its own replica
	opLeft                 // it is a left child
	opDead                 // its characters are deleted
)

// columns stores the operations of a Delta in columns, one for each kind of number. Similar bytes are then adjacent and
// compress well.
type columns struct {
	ids   []coterie.NodeID
	byID  map[coterie.NodeID]int
	heads []byte
	nums  []byte // replica, number
	sizes []byte
	refs  []byte // parents
	dels  []byte // deletions
	gens  []byte // generations
	texts []byte

	returned bool // some generation differs because characters were restored
}

func (c *columns) id(id coterie.NodeID) uint64 {
	i, found := c.byID[id]
	if !found {
		i = len(c.ids)
		c.byID[id] = i
		c.ids = append(c.ids, id)
	}
	return uint64(i)
}

// AppendBinary appends the encoding of d. A single edit takes some 10 bytes and its text; a whole text is compressed.
// It never fails.
func (d Delta) AppendBinary(b []byte) ([]byte, error) {
	c := columns{byID: make(map[coterie.NodeID]int)}
	n, last, lastID, lastDel := uint64(0), uint32(0), coterie.NodeID(""), int64(0)
	lastParent := map[coterie.NodeID]uint32{}
	for o := range d.ops {
		n++
		head := byte(0)
		if n > 1 && o.seq == last+1 && o.id == lastID {
			head |= opNext
		}
		if n > 1 && o.id == lastID {
			head |= opSame
		} else {
			c.nums = wire.AppendUvarint(c.nums, c.id(o.id))
		}
		if head&opNext == 0 {
			if head&opSame == 0 {
				last = 0
			}
			c.nums = wire.AppendVarint(c.nums, int64(o.seq)-int64(last))
		}
		if o.n == 0 {
			head |= opDeletion
			c.deletion(o)
		} else {
			head |= c.insertion(o, lastParent, &lastDel)
		}
		c.gens = append(c.gens, o.gen)
		c.returned = c.returned || o.gen != usualGen(head)
		c.heads = append(c.heads, head)
		last, lastID = o.last(), o.id
	}
	raw := c.body(n, &d)
	first := byte(format)
	if c.returned {
		first = formatReturned
	}
	if len(raw) < 256 {
		return append(append(b, first, plain), raw...), nil
	}
	out := bytes.NewBuffer(append(b, first, deflate))
	z, err := flate.NewWriter(out, flate.BestCompression)
	if err != nil {
		return b, err
	}
	if _, err := z.Write(raw); err != nil {
		return b, err
	}
	if err := z.Close(); err != nil {
		return b, err
	}
	if deflated := out.Len() - len(b) - 2; len(raw) > maxInflated(deflated) {
		return append(append(b, first, plain), raw...), nil
	}
	return out.Bytes(), nil
}

// MarshalBinary returns the encoding of d.
func (d Delta) MarshalBinary() ([]byte, error) { return d.AppendBinary(nil) }

// usualGen returns the generation of an operation's characters if none was ever restored.
func usualGen(head byte) uint8 {
	if head&(opDeletion|opDead) != 0 {
		return 1
	}
	return 0
}

// body joins the columns.
func (c *columns) body(n uint64, d *Delta) []byte {
	b := wire.AppendUvarint(nil, uint64(len(c.ids)))
	for _, id := range c.ids {
		b = wire.AppendString(b, id)
	}
	for _, v := range []clock.Vector{d.base, d.upto, d.gone} {
		b = wire.AppendUvarint(b, uint64(v.Len()))
		for id, n := range v.All() {
			b = wire.AppendUvarint(wire.AppendString(b, id), n)
		}
	}
	b = wire.AppendUvarint(b, n)
	b = append(b, c.heads...)
	for _, col := range [][]byte{c.nums, c.sizes, c.refs, c.dels} {
		b = wire.AppendBytes(b, col)
	}
	if c.returned {
		b = append(b, c.gens...)
	}
	return append(b, c.texts...)
}

// maxInflated returns the largest accepted size after decompression, for a given compressed size. Deflate can expand
// data a thousandfold, so a small message could use up all memory. The encoder does not compress text that exceeds this
// ratio.
func maxInflated(deflated int) int { return 1<<20 + 64*deflated }

// UnmarshalBinary sets d from an encoding. It returns an error for malformed bytes and leaves d as it was. A newer
// format gives a *coterie.FormatError.
func (d *Delta) UnmarshalBinary(b []byte) error {
	if len(b) < 2 {
		return fmt.Errorf("text: delta: %w: ended early", wire.ErrMalformed)
	}
	head := wire.NewReader(b)
	if _, err := head.Format(formatReturned, "text delta"); err != nil {
		return err
	}
	raw := b[2:]
	switch {
	case b[0] < format || b[1] > deflate:
		return fmt.Errorf("text: delta: %w: format %d, %d", wire.ErrMalformed, b[0], b[1])
	case b[1] == deflate:
		var err error
		most := maxInflated(len(raw))
		in := io.LimitReader(flate.NewReader(bytes.NewReader(raw)), int64(most)+1)
		if raw, err = io.ReadAll(in); err != nil {
			return fmt.Errorf("text: delta: %w: %w", wire.ErrMalformed, err)
		}
		if len(raw) > most {
			return fmt.Errorf("text: delta: %w: inflates to more than %d bytes", wire.ErrMalformed, most)
		}
	}
	var read decoder
	read.all, read.returned = wire.NewReader(raw), b[0] == formatReturned
	if err := read.decode(); err != nil {
		return fmt.Errorf("text: delta: %w", err)
	}
	*d = read.d
	return nil
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (d *Delta) UnmarshalJSON([]byte) error { return wire.RefuseJSON(d) }

// AppendBinary appends the encoding of the whole text. It is the same as the encoding of Since with the zero Vector. It
// fails only inside a watcher: see [Text.Watch].
func (t *Text) AppendBinary(b []byte) ([]byte, error) {
	if t.halfDone { // within the first operation, Since would give an empty text
		return b, errHalfDone
	}
	d, err := t.Since(clock.Vector{})
	if err != nil {
		return b, err
	}
	return d.AppendBinary(b)
}

// MarshalBinary returns the encoding of the whole text.
func (t *Text) MarshalBinary() ([]byte, error) { return t.AppendBinary(nil) }

// UnmarshalBinary sets t from an encoding of a whole text. An error leaves t as it was. It does not notify watchers,
// and drops all waiting deltas. A [History] of t forgets the edits that are not part of the loaded text.
func (t *Text) UnmarshalBinary(b []byte) error {
	var d Delta
	if err := d.UnmarshalBinary(b); err != nil {
		return err
	}
	if d.base.Len() > 0 || (!d.isState() && !d.IsEmpty()) {
		return fmt.Errorf("text: %w: a delta, not a whole text", wire.ErrMalformed)
	}
	var read Text
	if err := read.Merge(d); err != nil {
		return err
	}
	read.watchers, read.rewound, read.plain = t.watchers, t.rewound, t.plain
	read.loaded = read.Version()
	t.keepForHistories()
	*t = read
	return nil
}

// MarshalJSON returns the text as a string.
func (t *Text) MarshalJSON() ([]byte, error) { return json.Marshal(t.String()) }

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (t *Text) UnmarshalJSON([]byte) error { return wire.RefuseJSON(t) }

func (c *columns) insertion(o *op, lastParent map[coterie.NodeID]uint32, lastDel *int64) (head byte) {
	c.sizes = wire.AppendUvarint(c.sizes, uint64(o.n))
	if o.left {
		head |= opLeft
	}
	if o.parentSeq > 0 && o.parentID == o.id && o.parentSeq == o.seq-1 && !o.left {
		head |= opRun
	} else {
		// 0 stands for the beginning of the text, which has no replica.
		if o.parentSeq == 0 {
			c.refs = wire.AppendUvarint(c.refs, 0)
		} else {
			c.refs = wire.AppendUvarint(c.refs, c.id(o.parentID)+1)
			c.refs = wire.AppendVarint(c.refs, int64(o.parentSeq)-int64(lastParent[o.parentID]))
			lastParent[o.parentID] = o.parentSeq
		}
	}
	if o.dead {
		head |= opDead
		c.dels = wire.AppendUvarint(c.dels, c.id(o.byID))
		c.dels = wire.AppendVarint(c.dels, int64(o.bySeq)-*lastDel)
		*lastDel = int64(o.bySeq)
	} else {
		c.texts = append(c.texts, o.text...)
	}
	return head
}

func (c *columns) deletion(o *op) {
	n, last := uint64(0), int64(0)
	for range o.allSpans {
		n++
	}
	c.dels = wire.AppendUvarint(c.dels, n)
	for s := range o.allSpans {
		c.dels = wire.AppendUvarint(c.dels, c.id(s.id))
		c.dels = wire.AppendVarint(c.dels, int64(s.seq)-last)
		c.dels = wire.AppendUvarint(c.dels, uint64(s.n))
		last = int64(s.seq)
	}
	c.texts = append(c.texts, o.text...)
}
