package clock

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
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
// The zero value is a key that was never written. Several goroutines may read a DVVSet at once, but a change excludes
// all other access. Values are copied by assignment.
type DVVSet[T any] struct {
	entries []siblings[T] // by id, n never 0
}

// siblings holds the writes through one replica: their number n, and the values of the newest writes, oldest first.
type siblings[T any] struct {
	id     coterie.NodeID
	n      uint64
	values []T
}

func (s *siblings[T]) removed() uint64 { return s.n - uint64(len(s.values)) }

// Context returns all writes that the set knows. The client sends it back with its next write.
func (s DVVSet[T]) Context() Vector {
	v := Vector{entries: make([]entry, len(s.entries))}
	for i := range s.entries {
		v.entries[i] = entry{s.entries[i].id, s.entries[i].n}
	}
	return v
}

// Len returns the number of values: 0 for a deleted or unwritten key, more than 1 for a conflict.
func (s DVVSet[T]) Len() (n int) {
	for i := range s.entries {
		n += len(s.entries[i].values)
	}
	return n
}

// All yields each value with the event of its write, by replica and number. The set must not change during the
// iteration.
func (s DVVSet[T]) All() iter.Seq2[Dot, T] {
	return func(yield func(Dot, T) bool) {
		for i := range s.entries {
			e := &s.entries[i]
			for j, value := range e.values {
				if !yield(Dot{e.id, e.removed() + uint64(j) + 1}, value) {
					return
				}
			}
		}
	}
}

// Values returns the values in the order of All.
func (s DVVSet[T]) Values() []T {
	values := make([]T, 0, s.Len())
	for i := range s.entries {
		values = append(values, s.entries[i].values...)
	}
	return values
}

// Write adds a value written through replica id by a client that had read context. It returns the event of the write.
// It removes the values that the client had seen. Only the replica itself may write with its id.
func (s *DVVSet[T]) Write(id coterie.NodeID, context Vector, value T) Dot {
	s.Discard(context)
	i, found := s.find(id)
	if !found {
		s.entries = slices.Insert(s.entries, i, siblings[T]{id: id})
	}
	e := &s.entries[i]
	e.n++
	e.values = append(e.values, value)
	return Dot{id, e.n}
}

// mostUnheard is the highest number of writes that the set accepts on the word of a client alone. It is half the limit
// for decoded numbers, so a forged context leaves enough numbers for later writes.
const mostUnheard = MaxTime / 2

// Discard removes the values that context has seen. It is a delete by a client that had read context. It ignores an
// entry of more than 2^62 writes, which no replica can have made, unless this set itself knows of so many.
func (s *DVVSet[T]) Discard(context Vector) {
	for _, c := range context.entries {
		i, found := s.find(c.id)
		if c.n > mostUnheard && (!found || c.n > s.entries[i].n) {
			continue
		}
		if !found {
			s.entries = slices.Insert(s.entries, i, siblings[T]{id: c.id})
		}
		s.entries[i].raise(c.n, c.n, nil)
	}
}

// Merge adds another replica's knowledge of the key. The result has the new values of both sides, without the values
// that either side has seen replaced. It is a semilattice join. It leaves o as it is and shares no memory with it,
// except memory inside the values.
func (s *DVVSet[T]) Merge(o DVVSet[T]) {
	for j := range o.entries {
		from := &o.entries[j]
		i, found := s.find(from.id)
		if !found {
			s.entries = slices.Insert(s.entries, i, siblings[T]{id: from.id})
		}
		s.entries[i].raise(from.n, from.removed(), from.values)
	}
}

// Compare returns the order of the two histories: Before if a merge would change s but not o. It makes one pass over
// both and does not allocate.
func (s DVVSet[T]) Compare(o DVVSet[T]) Ordering {
	a, b := s.entries, o.entries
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
	c := DVVSet[T]{entries: slices.Clone(s.entries)}
	for i := range c.entries {
		c.entries[i].values = slices.Clone(c.entries[i].values)
	}
	return c
}

func (s DVVSet[T]) find(id coterie.NodeID) (int, bool) {
	return slices.BinarySearchFunc(s.entries, id, func(e siblings[T], id coterie.NodeID) int {
		switch {
		case e.id == id:
			return 0
		case e.id < id:
			return -1
		}
		return 1
	})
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
func (s DVVSet[T]) AppendBinaryFunc(b []byte, encode func([]byte, T) ([]byte, error)) ([]byte, error) {
	b = append(b, format)
	b = wire.AppendUvarint(b, uint64(len(s.entries)))
	var scratch []byte
	for i := range s.entries {
		e := &s.entries[i]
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
// b. If the bytes are malformed or decode fails, it returns an error and leaves s as it was. A newer format gives a
// *coterie.FormatError.
func (s *DVVSet[T]) UnmarshalBinaryFunc(b []byte, decode func([]byte) (T, error)) error {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "sibling set"); err != nil {
		return err
	}
	var entries []siblings[T]
	count := r.Count(3)
	if count > 0 {
		entries = make([]siblings[T], 0, min(count, 16)) // as many as there are as a rule
	}
	for range count {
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
			e.values = append(e.values, value)
		}
		switch {
		case r.Err() != nil:
		case len(entries) > 0 && e.id <= entries[len(entries)-1].id:
			r.Fail("id %q after %q", e.id, entries[len(entries)-1].id)
		case e.n == 0 || e.n >= MaxTime || uint64(len(e.values)) > e.n:
			r.Fail("%d values of %d writes through %q", len(e.values), e.n, e.id)
		}
		if r.Err() != nil {
			break
		}
		entries = append(entries, e)
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("clock: sibling set: %w", err)
	}
	s.entries = entries
	return nil
}

// dvvJSON is one replica of a DVVSet in JSON.
type dvvJSON[T any] struct {
	Writes uint64 `json:"writes"`
	Values []T    `json:"values"`
}

// String returns the values and the context, as in "[x y] at {a:3 b:1}".
func (s DVVSet[T]) String() string { return fmt.Sprint(s.Values(), " at ", s.Context()) }

// MarshalJSON returns an object of replicas, {"a":{"writes":3,"values":["x"]}}.
func (s DVVSet[T]) MarshalJSON() ([]byte, error) {
	m := make(map[coterie.NodeID]dvvJSON[T], len(s.entries))
	for _, e := range s.entries {
		m[e.id] = dvvJSON[T]{e.n, append([]T{}, e.values...)}
	}
	return json.Marshal(m)
}

// UnmarshalJSON sets s from an object of replicas. An error leaves s as it was.
func (s *DVVSet[T]) UnmarshalJSON(b []byte) error {
	var m map[coterie.NodeID]dvvJSON[T]
	if err := json.Unmarshal(b, &m); err != nil {
		return fmt.Errorf("clock: sibling set: %w", err)
	}
	entries := make([]siblings[T], 0, len(m))
	for _, id := range slices.Sorted(maps.Keys(m)) {
		e := m[id]
		if e.Writes == 0 || e.Writes >= MaxTime || uint64(len(e.Values)) > e.Writes {
			return fmt.Errorf("clock: sibling set: %w: %d values of %d writes through %q",
				wire.ErrMalformed, len(e.Values), e.Writes, id)
		}
		entries = append(entries, siblings[T]{id, e.Writes, e.Values})
	}
	s.entries = entries
	return nil
}
