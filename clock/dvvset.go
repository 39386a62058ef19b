package clock

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/shared"
	"github.com/coterie-go/coterie/internal/wire"
)

// DVVSet is a dotted version vector set: the concurrent values of one key and the causal history of the key. Papers:
// Preguica et al., "Dotted Version Vectors: Logical Clocks for Optimistic Replication", 2010; Almeida et al.,
// "Scalable and Accurate Causality Tracking for Eventually Consistent Stores", 2014, §6.
//
// A client reads Values and Context at any replica and sends the Context back with its write. The write replaces
// exactly the values that the client had seen. This has two advantages:
//   - A Vector with an entry per replica can miss a conflict between two clients of one replica. A DVVSet recognizes
//     their writes as concurrent.
//   - A Vector with an entry per client grows with the clients. The metadata of a DVVSet grows only with the replicas,
//     and values do not multiply.
//
// For each replica it stores the number n of known writes, and the values of the newest ones. The values of the older
// writes were replaced by a later write or deleted; "removed" is the number of these writes. Both numbers only grow,
// so a merge takes the greater of each.
//
// The zero value is a key that was never written. Call Clone to copy it. Concurrent reads are safe, but a write needs
// exclusive access.
//
// If T is a slice of bytes, the set keeps its own copy of each value. Other types are copied by assignment, so do not change
// their maps, slices or pointees afterwards. Do not change the values that the set returns.
type DVVSet[T any] struct {
	entries shared.Slice[siblings[T]] // by id, n never 0
}

// siblings holds the writes through one replica: their number n, and the values of the newest writes, oldest first.
type siblings[T any] struct {
	id     coterie.NodeID
	n      uint64
	values []T
	// newer has the JSON of each value with fields that T lacks, by the number of its write.
	newer map[uint64]json.RawMessage
}

func (s *siblings[T]) removed() uint64 { return s.n - uint64(len(s.values)) }

// Context returns all writes that the set knows. The client sends it back with its next write.
func (s DVVSet[T]) Context() Vector {
	v := Vector{entries: shared.Make[entry](len(s.entries.Get()))}
	for _, e := range s.entries.Get() {
		v.entries.Append(entry{e.id, e.n})
	}
	return v
}

// Len returns the number of values: 0 for a deleted or unwritten key, more than 1 for a conflict.
func (s DVVSet[T]) Len() (n int) {
	for i := range s.entries.Get() {
		n += len(s.entries.Get()[i].values)
	}
	return n
}

// All yields each value with the event of its write, by replica and number. The loop may change the set: it does not get
// removed values, and may or may not get added values.
func (s DVVSet[T]) All() iter.Seq2[Dot, T] {
	return func(yield func(Dot, T) bool) {
		for i := 0; i < len(s.entries.Get()); i++ {
			e := &s.entries.Get()[i]
			id, end := e.id, e.n // with a fixed end, a loop that writes ends too
			for done := e.removed(); done < end; done = max(done+1, e.removed()) {
				if !yield(Dot{id, done + 1}, e.values[done-e.removed()]) {
					return
				}
				for s.entries.Get()[i].id != id { // the loop has inserted a replica; no replica is ever removed
					i++
				}
				e = &s.entries.Get()[i]
			}
		}
	}
}

// Values returns the values in the order of All.
func (s DVVSet[T]) Values() []T {
	values := make([]T, 0, s.Len())
	for i := range s.entries.Get() {
		values = append(values, s.entries.Get()[i].values...)
	}
	return values
}

// Write adds a value written through replica id by a client that had read context. It returns the event of the write.
// It removes the values that the client had seen. Only the replica itself may write with its id.
//
// The context must come from a read of the same key. Any other context can remove values that the client has not seen,
// including values that are written later.
func (s *DVVSet[T]) Write(id coterie.NodeID, context Vector, value T) Dot {
	s.Discard(context)
	i, found := s.find(id)
	if !found {
		s.entries.Insert(i, siblings[T]{id: id})
	}
	e := &s.entries.Get()[i]
	e.n++
	e.values = append(e.values, shared.CloneBytes(value))
	return Dot{id, e.n}
}

// maxUnverified is the highest write count that the set accepts from a client's context alone. It is half the limit for
// decoded numbers, so a forged context leaves enough numbers for later writes.
const maxUnverified = MaxTime / 2

// Discard removes the values that context has seen. It is a delete by a client that had read context. It ignores an
// entry of more than 2^62 writes, which no replica can have made, unless this set itself has recorded that many.
func (s *DVVSet[T]) Discard(context Vector) {
	for _, c := range context.entries.Get() {
		i, found := s.find(c.id)
		if c.n > maxUnverified && (!found || c.n > s.entries.Get()[i].n) {
			continue
		}
		if !found {
			s.entries.Insert(i, siblings[T]{id: c.id})
		}
		s.entries.Get()[i].merge(&siblings[T]{n: c.n})
	}
}

// Merge adds another replica's knowledge of the key. The result has the new values of both sides, without the values
// that either side has seen replaced. It is a semilattice join. It leaves o unchanged and shares no memory with it,
// except memory inside the values.
func (s *DVVSet[T]) Merge(o DVVSet[T]) {
	for j := range o.entries.Get() {
		from := &o.entries.Get()[j]
		i, found := s.find(from.id)
		if !found {
			s.entries.Insert(i, siblings[T]{id: from.id})
		}
		s.entries.Get()[i].merge(from)
	}
}

// Compare returns the order of the two histories: Before if a merge would change s but not o. It makes one pass over
// both and does not allocate.
func (s DVVSet[T]) Compare(o DVVSet[T]) Ordering {
	a, b := s.entries.Get(), o.entries.Get()
	less, greater := false, false
	for len(a) > 0 && len(b) > 0 {
		switch x, y := &a[0], &b[0]; {
		case x.id == y.id:
			less = less || x.n < y.n || x.removed() < y.removed()
			greater = greater || x.n > y.n || x.removed() > y.removed()
			a, b = a[1:], b[1:]
		case x.id < y.id:
			greater = true
			a = a[1:]
		default:
			less = true
			b = b[1:]
		}
	}
	return ordering(less || len(b) > 0, greater || len(a) > 0)
}

// Clone returns a copy that shares no memory with s, except memory inside the values.
func (s DVVSet[T]) Clone() DVVSet[T] {
	c := DVVSet[T]{entries: s.entries.Clone()}
	for i := range c.entries.Get() {
		e := &c.entries.Get()[i]
		e.values = slices.Clone(e.values)
		e.newer = maps.Clone(e.newer)
	}
	return c
}

func (s DVVSet[T]) find(id coterie.NodeID) (int, bool) {
	return slices.BinarySearchFunc(s.entries.Get(), id, func(e siblings[T], id coterie.NodeID) int {
		switch {
		case e.id == id:
			return 0
		case e.id < id:
			return -1
		}
		return 1
	})
}

// merge adds another set's knowledge of the same replica.
func (s *siblings[T]) merge(o *siblings[T]) {
	s.raise(o.n, o.removed(), o.values)
	if s.newer == nil && o.newer == nil {
		return
	}
	for write, text := range o.newer {
		s.keep(write, text)
	}
	maps.DeleteFunc(s.newer, func(write uint64, _ json.RawMessage) bool { return write <= s.removed() })
}

func (s *siblings[T]) keep(write uint64, text json.RawMessage) {
	if s.newer == nil {
		s.newer = make(map[uint64]json.RawMessage)
	}
	s.newer[write] = text
}

// raise increases s.n and the number of removed writes to at least the given numbers. The argument values holds the
// writes removed+1..n.
func (s *siblings[T]) raise(n, removed uint64, values []T) {
	if n > s.n {
		// Keep our values that are not removed, then append the other side's new values.
		ours := s.values
		if gone := removed - min(removed, s.removed()); gone > 0 {
			ours = ours[min(gone, uint64(len(ours))):]
		}
		theirs := values[max(s.n, removed)-removed:]
		s.values = append(append(make([]T, 0, len(ours)+len(theirs)), ours...), theirs...)
		s.n = n
		return
	}
	if gone := removed - min(removed, s.removed()); gone > 0 {
		s.values = slices.Delete(s.values, 0, int(gone))
	}
}

// AppendBinaryFunc appends the encoding of s: a format byte, the number of replicas, and then the replicas in the
// order of ids. Each replica has these fields:
//   - the id
//   - the number of writes
//   - the number of values
//   - for each value, its length and the bytes that encode appends
//
// If the values will gain fields, let T hold their encoded bytes. Otherwise an older program passes them on without these fields.
func (s DVVSet[T]) AppendBinaryFunc(b []byte, encode func([]byte, T) ([]byte, error)) ([]byte, error) {
	b = append(b, format)
	b = wire.AppendUvarint(b, uint64(len(s.entries.Get())))
	var scratch []byte
	for i := range s.entries.Get() {
		e := &s.entries.Get()[i]
		b = wire.AppendString(b, e.id)
		b = wire.AppendUvarint(b, e.n)
		b = wire.AppendUvarint(b, uint64(len(e.values)))
		for _, value := range e.values {
			var err error
			if scratch, err = encode(scratch[:0], value); err != nil {
				return nil, fmt.Errorf("clock: sibling set: %w", err)
			}
			b = wire.AppendBytes(b, scratch)
		}
	}
	return b, nil
}

// UnmarshalBinaryFunc sets s from its encoding and calls decode for each value. The bytes passed to decode are part of
// b. If the bytes are malformed or decode fails, it returns an error and leaves s unchanged. For a newer format it
// returns a *coterie.FormatError.
func (s *DVVSet[T]) UnmarshalBinaryFunc(b []byte, decode func([]byte) (T, error)) error {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "sibling set"); err != nil {
		return err
	}
	count := r.Count(3)
	entries := shared.Make[siblings[T]](min(count, 16)) // a forged count costs little
	var last coterie.NodeID
	for i := range count {
		e := siblings[T]{id: coterie.NodeID(r.String()), n: r.Uvarint()}
		for range r.Count(1) {
			raw := r.Bytes()
			if r.Err() != nil {
				break
			}
			value, err := decode(raw)
			if err != nil {
				return fmt.Errorf("clock: sibling set: %w", err)
			}
			e.values = append(e.values, shared.CloneBytes(value))
		}
		switch {
		case r.Err() != nil:
		case i > 0 && e.id <= last:
			r.Fail("id %q is out of order after %q", e.id, last)
		case e.n == 0 || e.n >= MaxTime || uint64(len(e.values)) > e.n:
			r.Fail("invalid entry with %d values and %d writes for replica %q", len(e.values), e.n, e.id)
		}
		if r.Err() != nil {
			break
		}
		entries.Append(e)
		last = e.id
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("clock: sibling set: %w", err)
	}
	*s = DVVSet[T]{entries}
	return nil
}

// String returns the values and the context, as in "[x y] at {a:3 b:1}".
func (s DVVSet[T]) String() string { return fmt.Sprint(s.Values(), " at ", s.Context()) }
