package shard

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/enum"
)

// ID names a shard. Its keys never change: a split or a merge makes new, higher IDs.
type ID uint64

// Ref names one version of a shard.
type Ref struct {
	Store uint64 `json:",string"` // the random identity of the map
	ID    ID
	Epoch uint64 // the epoch of the map that last changed the shard
}

// newer orders two shards with a common key. A change of bounds counts before a change of owners.
func (r Ref) newer(than Ref) bool {
	return cmp.Or(cmp.Compare(r.ID, than.ID), cmp.Compare(r.Epoch, than.Epoch)) > 0
}

// State is the step that the move of a shard has reached.
type State uint8

// The states of a shard.
const (
	Serving State = iota // no move is in progress
	Moving               // the owners serve while the targets get a copy
	Sealed               // no node serves
)

// String returns "serving", "moving" or "sealed".
func (s State) String() string { return enum.Name(s, "serving", "moving", "sealed") }

// Shard is a set of keys with its owners. Its slices are shared with the map, and nobody may change them.
type Shard struct {
	Ref

	Start, End string           // a range has the keys from Start to before End; an empty End means no bound
	Values     []string         // a shard of a list has these keys, in rising order
	Except     []string         // the default shard of a list has all keys but these
	Owners     []coterie.NodeID // one node, or the replicas of one group
	Targets    []coterie.NodeID // the owners after the move in progress
	Move       uint64           // names the move in progress by the epoch of its start; otherwise 0
	State      State
}

// Contains reports whether the key belongs to the shard.
func (s Shard) Contains(key string) bool {
	if len(s.Values)+len(s.Except) == 0 {
		return s.Start <= key && below(key, s.End)
	}
	return has(s.Values, key) || len(s.Values) == 0 && !has(s.Except, key)
}

func below(key, end string) bool { return end == "" || key < end }

func has(sorted []string, key string) bool {
	_, found := slices.BinarySearch(sorted, key)
	return found
}

func set[S ~string](lists ...[]S) []S {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

func without(keys, sorted []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return has(sorted, key) })
}

// admit checks a shard for a list or for a map of ranges, and returns a copy that shares no slice.
func admit(s Shard, list bool) (*Shard, error) {
	s.Values, s.Except, s.Owners, s.Targets = set(s.Values), set(s.Except), slices.Concat(s.Owners), slices.Concat(s.Targets)
	bad := func(nodes []coterie.NodeID) bool { return slices.Contains(nodes, "") || len(set(nodes)) < len(nodes) }
	switch {
	case !below(s.Start, s.End):
		return nil, fmt.Errorf("shard: the bounds %q and %q are out of order", s.Start, s.End)
	case list && s.Start+s.End != "", !list && len(s.Values)+len(s.Except) > 0, s.Values != nil && s.Except != nil:
		return nil, fmt.Errorf("shard: shard %d mixes kinds of bounds: a range has Start and End, a list has Values", s.ID)
	case s.Owners == nil || bad(s.Owners) || bad(s.Targets):
		return nil, fmt.Errorf("shard: a name is missing or repeated among the owners %q or the targets %q", s.Owners, s.Targets)
	case s.State > Sealed || (s.State == Serving) != (s.Targets == nil) || (s.State == Serving) != (s.Move == 0):
		return nil, fmt.Errorf("shard: shard %d cannot be %v with the targets %q", s.ID, s.State, s.Targets)
	}
	return &s, nil
}
