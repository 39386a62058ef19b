package text

import (
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// decoder reads a Delta from its columns.
type decoder struct {
	all                     wire.Reader
	nums, sizes, refs, dels wire.Reader
	texts                   string
	ids                     []coterie.NodeID
	d                       Delta
	lastParent              []int64 // by id
	lastDel                 int64
	returned                bool
}

func (x *decoder) decode() error {
	for range x.all.Count(1) {
		x.ids = append(x.ids, coterie.NodeID(x.all.String()))
	}
	x.lastParent = make([]int64, len(x.ids))
	x.d.base, x.d.upto, x.d.gone = x.vector(), x.vector(), x.vector()
	heads := x.all.Fixed(x.all.Count(1))
	x.nums = wire.NewReader(x.all.Bytes())
	x.sizes = wire.NewReader(x.all.Bytes())
	x.refs = wire.NewReader(x.all.Bytes())
	x.dels = wire.NewReader(x.all.Bytes())
	gens := make([]byte, len(heads))
	for i, head := range heads {
		gens[i] = usualGen(head)
	}
	if x.returned {
		gens = x.all.Fixed(len(heads))
	}
	x.texts = string(x.all.Rest())
	if err := x.all.Done(); err != nil {
		return err
	}
	if !utf8.ValidString(x.texts) {
		return fmt.Errorf("%w: text is not UTF-8", wire.ErrMalformed)
	}
	ops := make([]op, 0, min(len(heads), 4096))
	for i, head := range heads {
		var before *op
		if i > 0 {
			before = &ops[i-1]
		}
		o, err := x.op(head, gens[i], before)
		if err != nil {
			return err
		}
		ops = append(ops, o)
	}
	for _, r := range []*wire.Reader{&x.nums, &x.sizes, &x.refs, &x.dels} {
		if err := r.Done(); err != nil {
			return err
		}
	}
	if x.texts != "" {
		return fmt.Errorf("%w: %d bytes of text left over", wire.ErrMalformed, len(x.texts))
	}
	if len(ops) > 0 {
		x.d.op, x.d.more = ops[0], ops[1:]
	}
	return nil
}

func (x *decoder) vector() (v clock.Vector) {
	last := coterie.NodeID("")
	for i := range x.all.Count(2) {
		id, n := coterie.NodeID(x.all.String()), x.all.Uvarint()
		if x.all.Err() == nil && (n == 0 || n > maxSeq || (i > 0 && id <= last)) {
			x.all.Fail("version %d of %q", n, id)
		}
		if x.all.Err() != nil {
			return v
		}
		v.Set(id, n)
		last = id
	}
	return v
}

// name reads an index into the table of ids.
func (x *decoder) name(r *wire.Reader) coterie.NodeID {
	i := r.Uvarint()
	if i >= uint64(len(x.ids)) {
		r.Fail("replica %d of %d", i, len(x.ids))
		return ""
	}
	return x.ids[i]
}

// number reads a number that is encoded as the difference to another one.
func number(r *wire.Reader, last int64) uint32 {
	n := r.Varint()
	if n < -math.MaxUint32 || n > math.MaxUint32 || last+n < 1 || last+n > maxSeq {
		r.Fail("number out of range")
		return 0
	}
	return uint32(last + n)
}

func (x *decoder) op(head, gen byte, before *op) (o op, err error) {
	o.gen = gen
	if head&opSame != 0 && before != nil {
		o.id = before.id
	} else {
		o.id = x.name(&x.nums)
	}
	switch {
	case head&opNext != 0 && before != nil:
		o.seq = before.last() + 1
	case head&opSame != 0 && before != nil:
		o.seq = number(&x.nums, int64(before.last()))
	default:
		o.seq = number(&x.nums, 0)
	}
	if head&opDeletion != 0 {
		x.deletion(&o)
	} else {
		x.insertion(&o, head)
	}
	for _, r := range []*wire.Reader{&x.nums, &x.sizes, &x.refs, &x.dels} {
		if err := r.Err(); err != nil {
			return o, err
		}
	}
	if uint64(o.seq)+uint64(o.n) > maxSeq || o.seq == 0 {
		return o, fmt.Errorf("%w: number %d", wire.ErrMalformed, o.seq)
	}
	return o, nil
}

func (x *decoder) insertion(o *op, head byte) {
	o.n = uint32(x.sizes.Int64(maxSeq))
	if o.n == 0 {
		x.sizes.Fail("an insertion of nothing")
		return
	}
	o.left = head&opLeft != 0
	switch {
	case head&opRun != 0:
		if o.parentID, o.parentSeq = o.id, o.seq-1; o.parentSeq == 0 || o.left {
			x.refs.Fail("a run without beginning")
		}
	default:
		if i := x.refs.Uvarint(); i > uint64(len(x.ids)) {
			x.refs.Fail("replica %d of %d", i, len(x.ids))
		} else if i > 0 {
			o.parentID = x.ids[i-1]
			o.parentSeq = number(&x.refs, x.lastParent[i-1])
			x.lastParent[i-1] = int64(o.parentSeq)
		}
	}
	if o.dead = head&opDead != 0; o.dead != (o.gen%2 == 1) {
		x.dels.Fail("generation %d", o.gen)
		return
	}
	if o.dead {
		o.byID = x.name(&x.dels)
		o.bySeq = number(&x.dels, x.lastDel)
		x.lastDel = int64(o.bySeq)
		if !x.d.isState() {
			x.dels.Fail("deleted characters in a single edit")
		}
		return
	}
	o.text = x.text(uint64(o.n))
}

// text reads n characters.
func (x *decoder) text(n uint64) (s string) {
	end := 0
	for range n {
		if end == len(x.texts) {
			x.sizes.Fail("text ended early")
			return ""
		}
		_, size := utf8.DecodeRuneInString(x.texts[end:])
		end += size
	}
	s, x.texts = x.texts[:end], x.texts[end:]
	return s
}

func (x *decoder) deletion(o *op) {
	last, total := int64(0), uint64(0)
	n := x.dels.Count(3)
	if n == 0 {
		x.dels.Fail("a deletion of nothing")
	}
	for range n {
		var s span
		s.id = x.name(&x.dels)
		s.seq = number(&x.dels, last)
		s.n = uint32(x.dels.Int64(maxSeq))
		if x.dels.Err() == nil && (s.n == 0 || uint64(s.seq)+uint64(s.n) > maxSeq) {
			x.dels.Fail("%d characters from %d", s.n, s.seq)
		}
		if x.dels.Err() != nil {
			return
		}
		last = int64(s.seq)
		o.addSpan(s)
		total += uint64(s.n)
	}
	switch {
	case o.namesOriginals():
		if s := o.span; len(o.spans) > 0 || s.n >= o.seq || (s.id == o.id && s.seq+s.n > o.seq-s.n) {
			x.dels.Fail("%d originals from %d, of the characters before %d", total, s.seq, o.seq)
		}
	case o.returns():
		o.text = x.text(total)
	}
}
