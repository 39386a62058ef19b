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
		return m, fmt.Errorf("shard: shard %d has a bound at %q already", s.ID, keys[0])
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
	s.State, s.Targets = Moving, to
	return m.next(err, s)
}

// Seal ends the service of a moving shard. The seal takes effect when the old owner has saved the new map.
func (m *Map) Seal(id ID) (*Map, error) {
	s, err := m.Shard(id)
	err, s.State = cmp.Or(err, s.require(Moving)), Sealed
	return m.next(err, s)
}

// Switch gives a sealed shard to its targets. saved is the shard's epoch that the old owner reported before the last copy.
// Never take it from m: it proves that the old owner has stopped, and that the copy belongs to this move.
func (m *Map) Switch(id ID, saved uint64) (*Map, error) {
	s, err := m.Shard(id)
	if err = cmp.Or(err, s.require(Sealed)); err == nil && saved != s.Epoch {
		err = fmt.Errorf("shard: shard %d was sealed in epoch %d, but its owner reported epoch %d: send it the map, and copy again", id, s.Epoch, saved)
	}
	s.State, s.Owners, s.Targets = Serving, s.Targets, nil
	return m.next(err, s)
}

// Cancel withdraws the move of a moving or sealed shard. The old owners serve, and the targets must discard their copy.
func (m *Map) Cancel(id ID) (*Map, error) {
	s, err := m.Shard(id)
	err, s.State, s.Targets = cmp.Or(err, s.require(Moving, Sealed)), Serving, nil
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
