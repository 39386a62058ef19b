package gossip

import (
	"bytes"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt/internal/crdtview"
	"github.com/coterie-go/coterie/internal/wire"
)

// Replicated is the interface between a Core and a CRDT; all data passes as bytes. State converts any type of package
// crdt to a Replicated. A *text.Text already is one.
//
// A Node calls the methods, and so the watchers of a text, on its own goroutine. They must not call the Node. Their panic stops
// the node, except within the function of Update or View. The undoing of a failed Update calls them outside that function.
type Replicated interface {
	// AppendBinary appends the whole state.
	AppendBinary(b []byte) ([]byte, error)
	// MergeBinary merges an encoded state or delta. An error leaves the state as it was.
	MergeBinary(b []byte) error
	// AppendDigest appends a digest of the state; equal states have equal digests.
	AppendDigest(b []byte) ([]byte, error)
	// AppendDiff appends a delta with the changes that a state with the given digest lacks. It appends nothing if that
	// state has all changes.
	AppendDiff(b, digest []byte) ([]byte, error)
	// Version returns the events in the state, without gaps. It is empty if the type does not support this.
	Version() clock.Vector
	// Stable collects the data that the frontiers permit, and returns the number of collected items. See
	// text.Text.Stable for the meaning of settled. It returns 0 for a type that keeps no such data.
	Stable(frontier, settled clock.Vector) int
}

// checker is a Replicated that can check an encoding before a merge. So a batch of deltas is merged completely or not
// at all. For other types, the deltas before a malformed one are merged.
type checker interface {
	CheckBinary(b []byte) error
}

// comparer is a Replicated whose versions do not show all changes: two states with the same version may differ by
// removals.
type comparer interface{ compared() }

func (x *state[T, P]) compared() {}

// value is the constraint for the types of package crdt.
type value[T any] interface {
	*T
	Merge(T)
	AppendBinary(b []byte) ([]byte, error)
	UnmarshalBinary(b []byte) error
}

// State adapts a pointer to a value of package crdt for Config.State. The caller may still read and change the value
// between the Core's steps, and must pass each change's delta to Core.Update.
func State[T any, P value[T]](s P) Replicated {
	view, builtin := crdtview.Of(s)
	return &state[T, P]{s: s, view: view, builtin: builtin}
}

type state[T any, P value[T]] struct {
	s       P
	view    crdtview.View
	builtin bool // T is a type of package crdt
}

// adapter is a result of State. A user's type that embeds a Replicated does not inherit these methods.
type adapter interface {
	inspect() (view crdtview.View, builtin bool)
	collects() bool
}

// inspect returns the view of a type of package crdt. For other types builtin is false, and the view has no functions.
func inspect(state Replicated) (view crdtview.View, builtin bool) {
	if a, ok := state.(adapter); ok {
		return a.inspect()
	}
	return view, false
}

func (x *state[T, P]) inspect() (view crdtview.View, builtin bool) { return x.view, x.builtin }

// appendEntries appends the whole state, without the collected deletion in the encoding of a crdt.LWWMap.
//
// A peer would store that deletion as a tombstone. The nodes that have collected it would drop the peer's copy as old, so
// their summaries would never agree.
func appendEntries(b []byte, state Replicated) ([]byte, error) {
	if view, _ := inspect(state); view.AppendEntries != nil {
		return view.AppendEntries(b)
	}
	return state.AppendBinary(b)
}

// collectedOf returns the deletion that appendEntries omits, as a delta, or nil.
func collectedOf(state Replicated) []byte {
	if view, _ := inspect(state); view.Collected != nil {
		return view.Collected()
	}
	return nil
}

// lentVersion returns state.Version(), for reading until the next change.
func lentVersion(state Replicated) clock.Vector {
	if version, ok := crdtview.TextVersion(state).(*clock.Vector); ok {
		return *version
	}
	return state.Version()
}

// changesOf returns state.Version().Get(id). If the type allows it, it does not visit the other writers.
func changesOf(state Replicated, id coterie.NodeID) uint64 {
	if view, _ := inspect(state); view.Changes != nil {
		return view.Changes(id)
	}
	return lentVersion(state).Get(id)
}

// changesExcept sums the changes of all replicas but one. The sum may wrap around.
func changesExcept(state Replicated, id coterie.NodeID) (sum uint64) {
	if view, _ := inspect(state); view.ChangesExcept != nil {
		return view.ChangesExcept(id)
	}
	for other, n := range lentVersion(state).All() {
		if other != id {
			sum += n
		}
	}
	return sum
}

// collects reports whether the state's Stable may ever collect anything.
func collects(state Replicated) bool {
	a, ok := state.(adapter)
	return !ok || a.collects()
}

func (x *state[T, P]) collects() bool {
	_, hasStable := any(x.s).(interface{ Stable(clock.Vector) int })
	_, hasDots := any(x.s).(interface{ Context() clock.DotSet })
	lastWriterWins := x.builtin && !hasDots // see Version
	return hasStable && !lastWriterWins
}

func (x *state[T, P]) AppendBinary(b []byte) ([]byte, error) { return x.s.AppendBinary(b) }

func (x *state[T, P]) MergeBinary(b []byte) error {
	var delta T
	if err := P(&delta).UnmarshalBinary(b); err != nil {
		return err
	}
	x.s.Merge(delta)
	return nil
}

// UnmarshalBinary sets the state in the caller's memory.
func (x *state[T, P]) UnmarshalBinary(b []byte) error { return x.s.UnmarshalBinary(b) }

func (x *state[T, P]) CheckBinary(b []byte) error {
	var delta T
	return P(&delta).UnmarshalBinary(b)
}

// differ is a type with its own digests.
type differ[T any] interface {
	AppendDigest(b []byte) ([]byte, error)
	Diff(digest []byte) (T, error)
}

// AppendDigest appends the type's own digest. For a type without one it appends a hash of the encoding.
func (x *state[T, P]) AppendDigest(b []byte) ([]byte, error) {
	if d, ok := any(x.s).(differ[T]); ok {
		return d.AppendDigest(b)
	}
	whole, err := appendEntries(nil, x)
	return wire.AppendUint64(b, xxhash.Sum64(whole)), err
}

func (x *state[T, P]) AppendDiff(b, digest []byte) ([]byte, error) {
	mine, err := x.AppendDigest(nil)
	if err != nil || bytes.Equal(mine, digest) {
		return b, err
	}
	d, ok := any(x.s).(differ[T])
	if !ok {
		return appendEntries(b, x)
	}
	delta, err := d.Diff(digest)
	if err != nil {
		return b, err
	}
	var none T
	empty, err := P(&none).AppendBinary(nil)
	if err != nil {
		return b, err
	}
	diff, err := P(&delta).AppendBinary(nil)
	if err != nil || bytes.Equal(diff, empty) {
		return b, err
	}
	return append(b, diff...), nil
}

// Version is empty for the last-writer-wins types, so their deletions are never collected. Their times do not show
// whether an earlier write is still missing. A late copy of an old write would bring back a deleted value.
func (x *state[T, P]) Version() clock.Vector {
	switch s := any(x.s).(type) {
	case interface{ Context() clock.DotSet }:
		return s.Context().Vector()
	case interface{ Stable(clock.Vector) int }:
		return clock.Vector{}
	case interface{ Context() clock.Vector }: // a counter
		return s.Context()
	}
	return clock.Vector{}
}

func (x *state[T, P]) Stable(frontier, _ clock.Vector) int {
	if s, ok := any(x.s).(interface{ Stable(clock.Vector) int }); ok {
		return s.Stable(frontier)
	}
	return 0
}
