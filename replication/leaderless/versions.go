package leaderless

import (
	"bytes"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// siblings are the values of one key and the writes known of it: a clock.DVVSet in its encoded form, as it is in records
// and messages. So a key is stored, compared and sent on without being taken apart. The bytes are never changed. nil is a
// key that nobody has written.
type siblings []byte

// noSet is nil in messages and records.
var noSet = siblings{format, 0}

// part is a set's state of the writes under one name: there were n writes, and the newest of them have values.
type part struct {
	id     []byte
	n      uint64
	count  uint64 // the number of values
	values []byte // as encoded
	added  []byte // one more value, which is not, if it is not nil
}

func (p *part) removed() uint64 { return p.n - p.count }

// drop takes out the values of the writes up to a number.
func (p *part) drop(upto uint64) {
	if upto >= p.n {
		p.count, p.values = 0, nil
		return
	}
	r := wire.NewReader(p.values)
	for ; p.removed() < upto; p.count-- {
		r.Bytes()
	}
	p.values = r.Rest()
}

// join adds what another set has of the same writes. The side that knows more of them has every value that stays.
func (p *part) join(o *part) {
	removed := max(p.removed(), o.removed())
	if o.n > p.n {
		*p = *o
	}
	p.drop(removed)
}

// parts are a set taken apart, or a context: a clock.Vector in its encoded form, which is a set without values.
//
//nolint:recvcheck // what reads has a value receiver, to work on results
type parts []part

// few is as many names as a key has as a rule: for so many no memory is allocated.
type few [6]part

// parseParts reads a set, or a context. The parts are added to list, and share the memory of raw.
func parseParts(list parts, raw []byte, context bool) (parts, error) {
	if len(raw) == 0 {
		return list, nil
	}
	r := wire.NewReader(raw)
	if _, err := r.Format(format, "leaderless", "versions"); err != nil {
		return nil, err
	}
	for range r.Count(2) {
		p := part{id: r.Bytes(), n: r.Uvarint()}
		if !context {
			p.count = r.Uvarint()
			begin := len(raw) - r.Len()
			for i := uint64(0); i < p.count && r.Err() == nil; i++ {
				r.Bytes()
			}
			p.values = raw[begin : len(raw)-r.Len()]
		}
		switch {
		case r.Err() != nil:
		case len(list) > 0 && bytes.Compare(p.id, list[len(list)-1].id) <= 0:
			r.Fail("name %q after %q", p.id, list[len(list)-1].id)
		case p.n >= clock.MaxTime || p.count > p.n || p.n == 0 && !context:
			r.Fail("%d values of %d writes under %q", p.count, p.n, p.id)
		}
		if r.Err() != nil {
			break
		}
		if p.n > 0 {
			list = append(list, p)
		}
	}
	return list, r.Done()
}

// parts takes a set apart.
func (s siblings) parts(room *few) parts {
	list, _ := parseParts(room[:0], s, false) // it was checked when it came
	return list
}

// of returns the part under a name, which is made if it is not there.
func (l *parts) of(id []byte) *part {
	at, found := slices.BinarySearchFunc(*l, id, func(p part, id []byte) int { return bytes.Compare(p.id, id) })
	if !found {
		*l = slices.Insert(*l, at, part{id: id})
	}
	return &(*l)[at]
}

// join adds what another set knows. A context takes out the values that it has seen.
func (l *parts) join(o parts) {
	for i := range o {
		l.of(o[i].id).join(&o[i])
	}
}

// len returns the number of values.
func (l parts) len() (n int) {
	for i := range l {
		n += int(l[i].count)
	}
	return n
}

// versions returns about how many bytes the set takes without values.
func (l parts) versions() (n int) {
	for i := range l {
		n += len(l[i].id) + 4
	}
	return n
}

// each calls f with the values.
func (l parts) each(f func(value []byte)) {
	for i := range l {
		for r := wire.NewReader(l[i].values); r.Len() > 0; {
			f(r.Bytes())
		}
	}
}

// appendTo appends the set.
func (l parts) appendTo(b []byte) siblings {
	b = wire.AppendUvarint(append(b, format), uint64(len(l)))
	for i := range l {
		p := &l[i]
		b = wire.AppendUvarint(wire.AppendBytes(b, p.id), p.n)
		if p.added == nil {
			b = append(wire.AppendUvarint(b, p.count), p.values...)
		} else {
			b = wire.AppendBytes(append(wire.AppendUvarint(b, p.count+1), p.values...), p.added)
		}
	}
	return b
}

// appendContext appends what the set has seen, without values.
func (l parts) appendContext(b []byte) []byte {
	b = wire.AppendUvarint(append(b, format), uint64(len(l)))
	for i := range l {
		b = wire.AppendUvarint(wire.AppendBytes(b, l[i].id), l[i].n)
	}
	return b
}

// len returns the number of values: 0 for a key deleted or never written.
func (s siblings) len() int {
	var room few
	return s.parts(&room).len()
}

// against tells whether s lacks something that o has, and whether it has something that o lacks.
func (s siblings) against(o siblings) (lacks, has bool) {
	if bytes.Equal(s, o) {
		return false, false
	}
	var room, other few
	a, b := s.parts(&room), o.parts(&other)
	for len(a) > 0 && len(b) > 0 {
		switch x, y := &a[0], &b[0]; bytes.Compare(x.id, y.id) {
		case 0:
			lacks = lacks || x.n < y.n || x.removed() < y.removed()
			has = has || x.n > y.n || x.removed() > y.removed()
			a, b = a[1:], b[1:]
		case -1:
			has = true
			a = a[1:]
		default:
			lacks = true
			b = b[1:]
		}
	}
	return lacks || len(b) > 0, has || len(a) > 0
}

// knows reports whether the set knows of a write.
func (s siblings) knows(id []byte, n uint64) bool {
	var room few
	list := s.parts(&room)
	return list.of(id).n >= n
}

// joined returns the union of two sets, and reports whether it has more than s.
func (s siblings) joined(o siblings) (all siblings, more bool) {
	switch lacks, has := s.against(o); {
	case !lacks:
		return s, false
	case !has:
		return o, true
	}
	var room, other few
	list := s.parts(&room)
	list.join(o.parts(&other))
	return list.appendTo(nil), true
}

// versionOf is a hash of the writes that a set knows, and of the values that it has. Sets with the same hash have the
// same values.
func versionOf(s siblings) uint64 {
	var room few
	list := s.parts(&room)
	for i := range list {
		list[i].values = nil
	}
	var b [256]byte
	return xxhash.Sum64(list.appendTo(b[:0]))
}

// readSet reads a set of a message or a record, of which it is a part from then on.
func readSet(r *wire.Reader) siblings {
	raw := siblings(r.Bytes())
	if r.Err() != nil || bytes.Equal(raw, noSet) {
		return nil
	}
	var room few
	if _, err := parseParts(room[:0], raw, false); err != nil {
		r.Fail("%v", err)
	}
	return raw
}

func appendSet(b []byte, s siblings) []byte {
	if s == nil {
		s = noSet
	}
	return wire.AppendBytes(b, s)
}

// String lists the writes that are known.
func (s siblings) String() string {
	var set clock.DVVSet[struct{}]
	_ = set.UnmarshalBinaryFunc(s, func([]byte) (v struct{}, _ error) { return v, nil }) // it was checked when it came
	return set.Context().String()
}

var _ coterie.Core = (*Core)(nil)
