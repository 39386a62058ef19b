package shard

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
)

var (
	// ErrForeign is returned for a map or a request of another store, or of another history. Correct the address, or the stored map.
	ErrForeign = errors.New("shard: another store")
	// ErrOlder is returned for a map with an older epoch than the current one. Keep the current map.
	ErrOlder = errors.New("shard: older map")
)

// Map assigns each key to one shard. It is immutable, and safe for concurrent use. A change returns a new map with
// the next epoch, or the same map and an error. The zero Map is only good for decoding.
type Map struct {
	store, epoch uint64
	last         ID // the highest ID so far
	list         bool
	table        table
	once         sync.Once // builds the index at its first use, so that a change does not pay for it
	index        index
}

// NewRanges returns the map of a new store, with one range of all keys.
func NewRanges(owners ...coterie.NodeID) (*Map, error) { return FromRanges(Shard{Owners: owners}) }

// FromRanges returns the map of a new store. Set Start, End and Owners of each shard. The ranges must cover each key once.
func FromRanges(shards ...Shard) (*Map, error) { return create(false, slices.Clone(shards)) }

// NewList returns the map of a new store whose keys are the values of an attribute. Set Values and Owners of each shard.
// Exactly one shard has no Values: it is the default shard.
func NewList(shards ...Shard) (*Map, error) {
	shards = slices.Clone(shards)
	isDefault := func(s Shard) bool { return len(s.Values) == 0 }
	i := slices.IndexFunc(shards, isDefault)
	if i < 0 || slices.ContainsFunc(shards[i+1:], isDefault) {
		return nil, errors.New("shard: a list needs exactly one default shard, which has no Values")
	}
	shards[i].Except = nil
	for _, s := range shards {
		shards[i].Except = append(shards[i].Except, s.Values...)
	}
	return create(true, shards)
}

func create(list bool, shards []Shard) (*Map, error) {
	m, store := new(Map), rand.Uint64()
	for i := range shards {
		shards[i].Ref = Ref{store, ID(i + 1), 1}
	}
	if err := m.fill(list, shards); err != nil {
		return nil, err
	}
	return m, nil
}

// fill checks the shards of a whole map. The last change left its epoch and the highest ID in one of them.
func (m *Map) fill(list bool, shards []Shard) (err error) {
	admitted, seen := make([]*Shard, len(shards)), make(map[ID]bool, len(shards))
	for i, s := range shards {
		if seen[s.ID] || max(uint64(s.ID), s.Epoch) >= 1<<63 {
			return fmt.Errorf("shard: ID %d with epoch %d is repeated or too high", s.ID, s.Epoch)
		}
		seen[s.ID] = true
		if admitted[i], err = admit(s, list); err != nil {
			return err
		}
	}
	t, end := table{}, ""
	for i, s := range spans(admitted) {
		if s.start != end || i > 0 && end == "" {
			return fmt.Errorf("shard: the shards overlap or leave a gap at %q", s.start)
		}
		t, end = append(t, new(s.segment)), s.end
	}
	if len(t) == 0 || end != "" {
		return fmt.Errorf("shard: no shard has the keys from %q on", end)
	}
	for _, s := range admitted {
		m.store, m.epoch, m.last = s.Store, max(m.epoch, s.Epoch), max(m.last, s.ID)
	}
	m.list, m.table = list, t.compact()
	return nil
}

// Epoch is 1 for a new map, and rises with each change.
func (m *Map) Epoch() uint64 { return m.epoch }

// Locate returns the shard of a key.
func (m *Map) Locate(key string) Shard { return *m.table.locate(key) }

// Shard searches all shards for an ID. The error wraps [coterie.ErrNotFound].
func (m *Map) Shard(id ID) (Shard, error) {
	if i := slices.IndexFunc(m.table, func(p *segment) bool { return p.shard.ID == id }); i >= 0 {
		return *m.table[i].shard, nil
	}
	return Shard{}, fmt.Errorf("shard: shard %d in epoch %d: %w", id, m.epoch, coterie.ErrNotFound)
}

// Shards returns all shards, in the order of their first keys.
func (m *Map) Shards() []Shard {
	all, seen := make([]Shard, 0, len(m.table)), map[ID]bool{}
	for _, p := range m.table {
		if !seen[p.shard.ID] {
			all, seen[p.shard.ID] = append(all, *p.shard), true
		}
	}
	return all
}

// Follows returns nil if m may replace the current map, which may be nil. Otherwise it returns [ErrForeign] or [ErrOlder].
func (m *Map) Follows(current *Map) error {
	switch {
	case m == nil || m.table == nil:
		return errors.New("shard: the map is empty")
	case current != nil && m.store != current.store:
		return fmt.Errorf("%w: the map is of store %d, not %d", ErrForeign, m.store, current.store)
	case current != nil && m.epoch < current.epoch:
		return fmt.Errorf("%w: epoch %d is before %d", ErrOlder, m.epoch, current.epoch)
	case current == nil || current == m:
		return nil
	}
	for _, s := range m.Shards() {
		if s.Epoch <= current.epoch && !reflect.DeepEqual(&s, current.byID().slot(s.ID).shard) {
			return fmt.Errorf("%w: the maps have different histories of shard %d, as after a restore or a lost compare-and-set", ErrForeign, s.ID)
		}
	}
	return nil
}

func (m *Map) byID() index {
	m.once.Do(func() { m.index = newIndex(m.table) })
	return m.index
}

// Check returns nil if the node self may serve a request for a key. It returns a [*StaleError] if the Ref is not
// current or the shard is sealed. Any other error, such as [ErrForeign], means that the client has a wrong address.
// The node must not take a new map between Check and the end of the request: hold one lock over both.
// For a scan, check its first key, and stop at the shard's End. The first Check of a map builds an index, of up to 300 bytes for each range.
func (m *Map) Check(self coterie.NodeID, ref Ref, key string) error {
	if ref.Store != m.store {
		return fmt.Errorf("%w: the request is for store %d, but %s has store %d", ErrForeign, ref.Store, self, m.store)
	}
	if at := m.byID().slot(ref.ID); at.epoch == ref.Epoch && at.serves(self, key) {
		return nil
	}
	i := m.table.find(key)
	if s := m.table[i].shard; s.Ref == ref && !slices.Contains(s.Owners, self) {
		return fmt.Errorf("shard: a request for %q has reached %q: check the address", s.Owners, self)
	}
	stale := &StaleError{Shards: []Shard{*m.table[i].shard}, Behind: ref.Epoch > m.epoch}
	for _, p := range m.table[max(i-1, 0):min(i+2, len(m.table))] {
		if !m.list && p != m.table[i] && p.shard.Epoch > ref.Epoch {
			stale.Shards = append(stale.Shards, *p.shard)
		}
	}
	return stale
}

// StaleError says that a node has rejected a request, and has done nothing. Send it to the client as a part of the response.
type StaleError struct {
	Shards []Shard // the shard of the key in the node's map, then the adjacent ranges that are newer than the request
	Behind bool    // the request is newer than the node's map, so the node must read the map
}

// Error describes the shard of the key.
func (e *StaleError) Error() string {
	if len(e.Shards) == 0 {
		return "shard: the route may be stale"
	}
	s, reason := e.Shards[0], "stale route"
	if e.Behind {
		reason = "the node has an older map"
	} else if s.State == Sealed {
		reason = "wait for the move"
	}
	return fmt.Sprintf("shard: %s: the key is in shard %d, %v at %q since epoch %d", reason, s.ID, s.State, s.Owners, s.Epoch)
}
