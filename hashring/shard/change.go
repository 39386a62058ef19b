package shard

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
)

// Split divides one serving shard into new shards with the same owners. In a range, each key begins a new range,
// and the keys must rise. In a list, the keys leave their shard and form one new shard.
func (m *Map) Split(keys ...string) (*Map, error) {
	if len(keys) == 0 {
		return m, errors.New("shard: Split needs a key")
	}
	s := m.Locate(keys[0])
	if i := slices.IndexFunc(keys, func(key string) bool { return !s.Contains(key) }); i >= 0 {
		return m, fmt.Errorf("shard: %q and %q are in different shards", keys[0], keys[i])
	}
	if !m.list && keys[0] == s.Start || m.list && len(set(keys)) == len(s.Values) {
		return m, fmt.Errorf("shard: shard %d is split at %q already", s.ID, keys[0])
	}
	err := s.require(Serving)
	s.ID = 0
	if m.list {
		if s.Values == nil {
			s.Except = set(s.Except, keys)
		}
		s.Values = without(s.Values, set(keys))
		return m.next(err, s, Shard{Values: keys, Owners: s.Owners})
	}
	if !slices.Equal(keys, set(keys)) {
		return m, errors.New("shard: the keys of a Split are out of order, or repeated")
	}
	parts := []Shard{s}
	for i, key := range keys {
		parts[i].End, s.Start = key, key
		parts = append(parts, s)
	}
	return m.next(err, parts...)
}

// Merge joins two serving shards with the same owners into a new shard. Two ranges must touch.
func (m *Map) Merge(a, b ID) (*Map, error) {
	s, errA := m.Shard(a)
	t, errB := m.Shard(b)
	if err := cmp.Or(errA, errB, s.require(Serving), t.require(Serving)); err != nil {
		return m, err
	}
	if t.Start < s.Start || t.Except != nil {
		s, t = t, s
	}
	switch {
	case a == b || s.End != t.Start:
		return m, fmt.Errorf("shard: shards %d and %d do not touch", a, b)
	case !slices.Equal(set(s.Owners), set(t.Owners)):
		return m, fmt.Errorf("shard: shards %d and %d have different owners: move one first", a, b)
	case s.Values != nil:
		s.Values = set(s.Values, t.Values)
	}
	s.ID, s.End, s.Except = 0, t.End, without(s.Except, t.Values)
	return m.next(nil, s)
}

// Move starts to move a serving shard to other owners. The old owners still serve.
func (m *Map) Move(id ID, to ...coterie.NodeID) (*Map, error) {
	s, err := m.Shard(id)
	if err = cmp.Or(err, s.require(Serving)); err == nil && slices.Equal(set(s.Owners), set(to)) {
		err = fmt.Errorf("shard: shard %d is at %q already", id, to)
	}
	s.State, s.Targets, s.Move = Moving, to, m.epoch+1
	return m.next(err, s)
}

// Seal ends the service of a moving shard. copied is the Ref of the first copy, so a late mover cannot seal another move.
// The seal takes effect when the old owner has saved the new map.
func (m *Map) Seal(copied Ref) (*Map, error) {
	s, err := m.current(copied, Moving)
	s.State = Sealed
	return m.next(err, s)
}

// Switch gives a sealed shard to its targets. copied is the Ref that both owners accepted for the last copy.
// Never take it from m: it proves that the old owner has stopped, and that the copy belongs to this move.
func (m *Map) Switch(copied Ref) (*Map, error) {
	s, err := m.current(copied, Sealed)
	s.State, s.Owners, s.Targets, s.Move = Serving, s.Targets, nil, 0
	return m.next(err, s)
}

// CheckCopy returns the shard if a chunk of it may travel between two nodes. Both nodes call it, each with its own name in its place.
func (m *Map) CheckCopy(ref Ref, from, to coterie.NodeID) (Shard, error) {
	s, err := m.current(ref, Moving, Sealed)
	if err == nil && (!slices.Contains(s.Owners, from) || !slices.Contains(s.Targets, to) || slices.Contains(s.Owners, to)) {
		err = fmt.Errorf("shard: shard %d moves from %q to %q, and needs no copy from %q to %q: check the addresses", s.ID, s.Owners, s.Targets, from, to)
	}
	return s, err
}

func (m *Map) current(ref Ref, states ...State) (Shard, error) {
	s, err := m.Shard(ref.ID)
	if err == nil && s.Ref != ref {
		err = fmt.Errorf("shard: the copy is of %+v, but the map has %+v: read the map, and copy again", ref, s.Ref)
	}
	return s, cmp.Or(err, s.require(states...))
}

// Cancel withdraws the move of a moving or sealed shard. The old owners serve again.
func (m *Map) Cancel(id ID) (*Map, error) {
	s, err := m.Shard(id)
	err, s.State, s.Targets, s.Move = cmp.Or(err, s.require(Moving, Sealed)), Serving, nil, 0
	return m.next(err, s)
}

func (s Shard) require(states ...State) error {
	if !slices.Contains(states, s.State) {
		return fmt.Errorf("shard: shard %d is %v, not %v", s.ID, s.State, states[0])
	}
	return nil
}

// next returns the map with the changed shards, unless err is set. A shard without an ID gets a new one.
func (m *Map) next(err error, shards ...Shard) (*Map, error) {
	next, admitted := &Map{store: m.store, epoch: m.epoch + 1, last: m.last, list: m.list}, make([]*Shard, len(shards))
	for i := 0; i < len(shards) && err == nil; i++ {
		shards[i].Ref = Ref{m.store, cmp.Or(shards[i].ID, next.last+1), next.epoch}
		next.last = max(next.last, shards[i].ID)
		admitted[i], err = admit(shards[i], m.list)
	}
	if err != nil {
		return m, err
	}
	next.table, _ = m.table.with(admitted)
	return next, nil
}
