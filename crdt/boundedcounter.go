package crdt

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// ErrRights is returned by a BoundedCounter when a replica has too few rights for an operation. The counter is
// unchanged. Have another replica transfer rights, or reject the request.
var ErrRights = errors.New("crdt: not enough rights")

// BoundedCounter counts up and down without coordination, and never goes below 0. Use it for tickets, stock or quotas.
// Each unit counted up is a right to count one unit down. The right belongs to the replica that counted up, until that
// replica transfers it. A replica counts down only with its own rights. The state is the matrix R of rights and the
// vector U of used rights (Balegas et al., "Extending Eventually Consistent Cloud Databases for Enforcing Numeric
// Invariants", 2015, §4).
//
// Guarantee: all replicas together never count down more than was counted up. This holds during partitions and with
// lost or late deltas. It requires that every replica has a unique id and never loses its own operations. If a replica
// is lost forever, its rights are lost too.
//
// The state keeps entries for each id that has ever written, as a [GCounter] does, and for each pair with a transfer.
//
// The zero value is 0, ready to use. Call Clone to copy it. Concurrent reads are safe, but a write needs exclusive access.
//
//nolint:recvcheck // read methods have a value receiver, to work on results and map elements, as with clock.Vector
type BoundedCounter struct {
	_ [0]func() // == would compare addresses
	s *bounded
}

type bounded struct {
	moved []move // R: sorted by from, then to; if from equals to, n is the total that the replica counted up
	used  GCounter
}

func (c *BoundedCounter) init() *bounded {
	if c.s == nil {
		c.s = new(bounded)
	}
	return c.s
}

// read returns the state, for reading only.
func (c BoundedCounter) read() bounded {
	if c.s == nil {
		return bounded{}
	}
	return *c.s
}

// move is the total number of rights that went from one replica to another.
type move struct {
	from, to coterie.NodeID
	n        uint64
}

// Inc increments the counter by n at replica id, which gives the replica n rights. It returns the delta. Only the
// replica itself may use its id. The count saturates at the maximum uint64.
func (c *BoundedCounter) Inc(id coterie.NodeID, n uint64) (delta BoundedCounter) {
	if n == 0 {
		return delta
	}
	return c.add(id, id, n)
}

// Dec decrements the counter by n at replica id, using the replica's rights, and returns the delta. If the replica has
// too few rights, it returns ErrRights.
func (c *BoundedCounter) Dec(id coterie.NodeID, n uint64) (delta BoundedCounter, err error) {
	if have := c.Rights(id); have < n {
		return delta, fmt.Errorf("%w: %s has %d of %d", ErrRights, id, have, n)
	}
	if n > 0 {
		delta.init().used = c.s.used.Inc(id, n)
	}
	return delta, nil
}

// Transfer moves n rights from replica from to another replica, and returns the delta. Only the replica from itself may
// call it. If the replica has too few rights, it returns ErrRights.
func (c *BoundedCounter) Transfer(from, to coterie.NodeID, n uint64) (delta BoundedCounter, err error) {
	if have := c.Rights(from); have < n {
		return delta, fmt.Errorf("%w: %s has %d of %d", ErrRights, from, have, n)
	}
	if from == to || n == 0 {
		return delta, nil
	}
	return c.add(from, to, n), nil
}

func (c *BoundedCounter) add(from, to coterie.NodeID, n uint64) (delta BoundedCounter) {
	m := c.init().slot(from, to)
	m.n = addUint64(m.n, n)
	delta.init().moved = []move{*m}
	return delta
}

func (s *bounded) slot(from, to coterie.NodeID) *move {
	i, found := slices.BinarySearchFunc(s.moved, move{from: from, to: to}, compareMoves)
	if !found {
		s.moved = slices.Insert(s.moved, i, move{from: from, to: to})
	}
	return &s.moved[i]
}

func compareMoves(a, b move) int {
	if d := (clock.Dot{Node: a.from}).Compare(clock.Dot{Node: b.from}); d != 0 {
		return d
	}
	return clock.Dot{Node: a.to}.Compare(clock.Dot{Node: b.to})
}

// Rights returns how far replica id may count down, according to the local state. At that replica itself the number is
// exact.
func (c BoundedCounter) Rights(id coterie.NodeID) uint64 {
	var in, out uint64
	for _, m := range c.read().moved {
		switch {
		case m.to == id:
			in = addUint64(in, m.n)
		case m.from == id:
			out = addUint64(out, m.n)
		}
	}
	out = addUint64(out, c.read().used.Get(id))
	if out > in { // the transfers to it are not known here yet
		return 0
	}
	return in - out
}

// Value returns the total counted up minus the total counted down, according to the local state. It returns 0 if the
// local state has seen more decrements than increments.
func (c BoundedCounter) Value() uint64 {
	var up uint64
	for _, m := range c.read().moved {
		if m.from == m.to {
			up = addUint64(up, m.n)
		}
	}
	if used := c.read().used.Value(); used < up {
		return up - used
	}
	return 0
}

// Merge merges another replica's state or delta into c. It leaves o unchanged and shares no memory with it.
func (c *BoundedCounter) Merge(o BoundedCounter) {
	if o.s == nil {
		return
	}
	s := c.init()
	for _, m := range o.s.moved {
		at := s.slot(m.from, m.to)
		at.n = max(at.n, m.n)
	}
	s.used.Merge(o.s.used)
}

// Context returns the number of rights that each replica has created, given away and used, as GCounter.Context does.
func (c BoundedCounter) Context() clock.Vector {
	return counted(c.read().used.Context(), func(yield func(coterie.NodeID, uint64) bool) {
		for _, m := range c.read().moved {
			if !yield(m.from, m.n) {
				return
			}
		}
	})
}

// Clone returns a copy that shares no memory with c.
func (c BoundedCounter) Clone() BoundedCounter {
	if c.s == nil {
		return c
	}
	return BoundedCounter{s: &bounded{slices.Clone(c.s.moved), c.s.used.Clone()}}
}

// AppendBinary appends the encoding of c. It never fails. Equal states have equal encodings.
func (c BoundedCounter) AppendBinary(b []byte) ([]byte, error) {
	b = wire.AppendUvarint(appendHead(b, kindBoundedCounter), uint64(len(c.read().moved)))
	for _, m := range c.read().moved {
		b = wire.AppendUvarint(wire.AppendString(wire.AppendString(b, m.from), m.to), m.n)
	}
	return c.read().used.appendCounts(b), nil
}

// MarshalBinary returns the encoding of c.
func (c BoundedCounter) MarshalBinary() ([]byte, error) { return c.AppendBinary(nil) }

// UnmarshalBinary sets c from an encoding. It returns an error for malformed bytes and leaves c unchanged. For a newer
// format it returns a *coterie.FormatError.
func (c *BoundedCounter) UnmarshalBinary(b []byte) error {
	r := wire.NewReader(b)
	if err := readHead(&r, kindBoundedCounter); err != nil {
		return err
	}
	var read bounded
	for range r.Count(3) {
		m := move{coterie.NodeID(r.String()), coterie.NodeID(r.String()), r.Uvarint()}
		if n := len(read.moved); r.Err() == nil && (m.n == 0 || (n > 0 && compareMoves(read.moved[n-1], m) >= 0)) {
			r.Fail("rights from %q to %q are 0 or out of order", m.from, m.to)
		}
		if r.Err() != nil {
			break
		}
		read.moved = append(read.moved, m)
	}
	read.used = readCounts(&r)
	if err := r.Done(); err != nil {
		return decoded(kindBoundedCounter, err)
	}
	c.s = nil
	if len(read.moved) > 0 || read.used.Value() > 0 {
		c.s = &read
	}
	return nil
}

// MarshalJSON returns {"value":5,"rights":{"a":3,"b":2}}.
func (c BoundedCounter) MarshalJSON() ([]byte, error) {
	rights, spent := map[coterie.NodeID]uint64{}, maps.Collect(c.read().used.All())
	for _, m := range c.read().moved {
		rights[m.to] = addUint64(rights[m.to], m.n)
		if m.from != m.to {
			spent[m.from] = addUint64(spent[m.from], m.n)
		}
	}
	for id, n := range spent {
		rights[id] -= min(n, rights[id])
	}
	return json.Marshal(struct {
		Value  uint64                    `json:"value"`
		Rights map[coterie.NodeID]uint64 `json:"rights"`
	}{c.Value(), rights})
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use a coterie.Stored.
func (c *BoundedCounter) UnmarshalJSON([]byte) error { return wire.RefuseJSON(c) }
