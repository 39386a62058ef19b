package hashring

import (
	"fmt"
	"math"

	"github.com/coterie-go/coterie/internal/wire"
)

// The format byte and the scheme byte at the start of every encoded state.
const (
	format = 1

	schemeTable      = 1
	schemeRing       = 2
	schemeRendezvous = 3
	schemeMaglev     = 4
	schemeJump       = 5
	schemeAnchor     = 6
)

// appendState appends the state of a scheme that does not depend on history: its sizes and its members.
func appendState[N comparable](b []byte, scheme byte, sizes []int, members []member[N]) []byte {
	b = append(b, format, scheme)
	for _, size := range sizes {
		b = wire.AppendUvarint(b, uint64(size))
	}
	b = wire.AppendUvarint(b, uint64(len(members)))
	for i := range members {
		b = appendMember(b, &members[i])
	}
	return b
}

func appendMember[N comparable](b []byte, m *member[N]) []byte {
	b = wire.AppendString(b, m.name)
	b = wire.AppendUint64(b, math.Float64bits(m.weight))
	b = wire.AppendUvarint(b, uint64(len(m.domains)))
	for _, d := range m.domains {
		b = wire.AppendString(b, d)
	}
	return b
}

// readState reads the output of appendState for the same scheme and sizes.
func readState[N comparable](data []byte, n naming[N], scheme byte, sizes []int) ([]member[N], error) {
	r, err := readHeader(data, scheme)
	if err != nil {
		return nil, err
	}
	for _, own := range sizes {
		if size := r.Uvarint(); r.Err() == nil && size != uint64(own) {
			return nil, fmt.Errorf("hashring: state has size %d, but Config has %d; keys would map to different nodes", size, own)
		}
	}
	members := readMembers(&r, n)
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("hashring: state: %w", err)
	}
	return members, nil
}

func readHeader(data []byte, scheme byte) (wire.Reader, error) {
	r := wire.NewReader(data)
	if f, err := r.Format(format, "hashring state"); err != nil {
		return r, err
	} else if f != format {
		return r, fmt.Errorf("hashring: state: %w: format %d", wire.ErrMalformed, f)
	}
	if s := r.Byte(); s != scheme {
		return r, fmt.Errorf("hashring: state: %w: scheme %d, want %d", wire.ErrMalformed, s, scheme)
	}
	return r, nil
}

// readMembers reads distinct members in the encoded order.
func readMembers[N comparable](r *wire.Reader, n naming[N]) []member[N] {
	if n.parse == nil {
		r.Fail("Config.Parse is required to convert names to nodes")
		return nil
	}
	members := make([]member[N], 0, r.Count(10))
	names := make(map[string]bool, cap(members))
	for range cap(members) {
		m := member[N]{name: r.String(), weight: math.Float64frombits(r.Uint64())}
		for range r.Count(1) {
			m.domains = append(m.domains, r.String())
		}
		if r.Err() != nil {
			return nil
		}
		var err error
		if m.node, err = n.parse(m.name); err != nil || n.name(m.node) != m.name {
			r.Fail("%q is not a valid node name: %v", m.name, err)
		}
		if err := checkWeight(m.weight); err != nil {
			r.Fail("%v", err)
		}
		if names[m.name] {
			r.Fail("duplicate node %q", m.name)
		}
		names[m.name] = true
		m.hash = n.hash(m.name)
		members = append(members, m)
	}
	return members
}

// restore publishes the decoded members if they are sorted correctly.
func (s *set[N, P]) restore(data []byte, scheme byte, sizes []int) error {
	members, err := readState(data, s.naming, scheme, sizes)
	if err != nil {
		return err
	}
	for i := 1; i < len(members); i++ {
		if members[i].before(&members[i-1]) <= 0 {
			return fmt.Errorf("hashring: state: %w: members out of order", wire.ErrMalformed)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.publish(members)
}

// AppendBinary appends the state: the nodes with their weights and domains.
func (t *Table[N]) AppendBinary(b []byte) ([]byte, error) {
	return appendState(b, schemeTable, []int{t.Partitions(), t.replicas}, t.placed.Load().members), nil
}

// UnmarshalBinary replaces all nodes by the nodes of an encoded state. The Config must be the same as in the Table
// that wrote the state.
func (t *Table[N]) UnmarshalBinary(data []byte) error {
	return t.restore(data, schemeTable, []int{t.Partitions(), t.replicas})
}

// UnmarshalJSON accepts the empty object that encoding/json writes, and leaves t unchanged. Rebuild t before you use it.
func (t *Table[N]) UnmarshalJSON(text []byte) error { return wire.SkipJSON(t, text) }

// AppendBinary appends the state: the nodes with their weights and domains.
func (r *Ring[N]) AppendBinary(b []byte) ([]byte, error) {
	return appendState(b, schemeRing, []int{r.virtual}, r.placed.Load().members), nil
}

// UnmarshalBinary replaces all nodes by the nodes of an encoded state. The Config must be the same as in the Ring that
// wrote the state.
func (r *Ring[N]) UnmarshalBinary(data []byte) error {
	return r.restore(data, schemeRing, []int{r.virtual})
}

// UnmarshalJSON accepts the empty object that encoding/json writes, and leaves r unchanged. Rebuild r before you use it.
func (r *Ring[N]) UnmarshalJSON(text []byte) error { return wire.SkipJSON(r, text) }

// AppendBinary appends the state: the nodes with their weights and domains.
func (r *Rendezvous[N]) AppendBinary(b []byte) ([]byte, error) {
	return appendState(b, schemeRendezvous, nil, r.placed.Load().members), nil
}

// UnmarshalBinary replaces all nodes by the nodes of an encoded state.
func (r *Rendezvous[N]) UnmarshalBinary(data []byte) error {
	return r.restore(data, schemeRendezvous, nil)
}

// UnmarshalJSON accepts the empty object that encoding/json writes, and leaves r unchanged. Rebuild r before you use it.
func (r *Rendezvous[N]) UnmarshalJSON(text []byte) error { return wire.SkipJSON(r, text) }

// AppendBinary appends the state: the nodes with their weights and domains.
func (m *Maglev[N]) AppendBinary(b []byte) ([]byte, error) {
	return appendState(b, schemeMaglev, []int{int(m.prime)}, m.placed.Load().members), nil
}

// UnmarshalBinary replaces all nodes by the nodes of an encoded state. The Config must be the same as in the Maglev
// that wrote the state.
func (m *Maglev[N]) UnmarshalBinary(data []byte) error {
	return m.restore(data, schemeMaglev, []int{int(m.prime)})
}

// UnmarshalJSON accepts the empty object that encoding/json writes, and leaves m unchanged. Rebuild m before you use it.
func (m *Maglev[N]) UnmarshalJSON(text []byte) error { return wire.SkipJSON(m, text) }

// AppendBinary appends the state: the nodes, in their order.
func (j *Jump[N]) AppendBinary(b []byte) ([]byte, error) {
	return appendState(b, schemeJump, nil, j.current.Load().members), nil
}

// UnmarshalBinary replaces all nodes by the nodes of an encoded state.
func (j *Jump[N]) UnmarshalBinary(data []byte) error {
	members, err := readState(data, j.naming, schemeJump, nil)
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.current.Store(j.naming.list(members))
	return nil
}

// UnmarshalJSON accepts the empty object that encoding/json writes, and leaves j unchanged. Rebuild j before you use it.
func (j *Jump[N]) UnmarshalJSON(text []byte) error { return wire.SkipJSON(j, text) }

// AppendBinary appends the state: the nodes in the order of their buckets, and the free buckets in the order of their
// removal. These two determine the rest.
func (a *Anchor[N]) AppendBinary(b []byte) ([]byte, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := a.tables.Load()
	b = append(b, format, schemeAnchor)
	b = wire.AppendUvarint(b, uint64(t.first))
	b = wire.AppendUvarint(b, uint64(len(a.removed)))
	for _, bucket := range a.removed {
		b = wire.AppendUvarint(b, uint64(bucket))
	}
	b = wire.AppendUvarint(b, uint64(len(a.where)))
	for bucket := range t.size.Load() {
		if node := t.nodes[bucket].Load(); node != nil {
			name := a.naming.name(*node)
			b = appendMember(b, &member[N]{name: name, weight: 1, domains: a.domains[name]})
		}
	}
	return b, nil
}

// UnmarshalBinary replaces the nodes and the history by an encoded state.
func (a *Anchor[N]) UnmarshalBinary(data []byte) error {
	r, err := readHeader(data, schemeAnchor)
	if err != nil {
		return err
	}
	first := r.Int(1 << 30)
	removed := make([]uint32, r.Count(1))
	for i := range removed {
		removed[i] = uint32(r.Int(math.MaxUint32 >> 1))
	}
	members := readMembers(&r, a.naming)
	size := len(removed) + len(members)
	gone := make([]bool, size)
	for _, bucket := range removed {
		if int(bucket) >= size || gone[bucket] {
			r.Fail("invalid removed bucket %d of %d", bucket, size)
			break
		}
		gone[bucket] = true
	}
	if first < 1 || first > size {
		r.Fail("invalid initial capacity %d for %d buckets", first, size)
	}
	for i := range members {
		if members[i].weight != 1 {
			r.Fail("weight %v in a scheme without weights", members[i].weight)
		}
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("hashring: state: %w", err)
	}
	a.writing.Lock()
	defer a.writing.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.version.Add(1)
	defer a.version.Add(1)
	a.rebuild(first, removed, gone, members)
	return nil
}

// UnmarshalJSON accepts the empty object that encoding/json writes, and leaves a unchanged. Rebuild a before you use it.
func (a *Anchor[N]) UnmarshalJSON(text []byte) error { return wire.SkipJSON(a, text) }

// rebuild fills all buckets and then removes the free ones in the order of their removal. An addition reuses the
// bucket that was removed last, so the result is the same state as after the real history.
func (a *Anchor[N]) rebuild(first int, removed []uint32, gone []bool, members []member[N]) {
	a.reset(len(gone), first)
	for next := 0; len(a.removed) > 0; {
		if b := a.removed[len(a.removed)-1]; gone[b] {
			a.addBucket(nil)
			continue
		}
		a.add(&members[next])
		next++
	}
	for _, b := range removed {
		a.removeBucket(b)
	}
}
