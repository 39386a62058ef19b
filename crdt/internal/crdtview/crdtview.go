// Package crdtview lets package gossip look inside the types of package crdt, without adding to their API.
package crdtview

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt/internal/iblt"
)

// Of returns the View of a pointer to a value of package crdt. The result ok is false for all other types, also if they
// embed such a value. Package crdt sets Of when the program starts.
var Of func(state any) (view View, ok bool)

// TextVersion returns the Version of a *text.Text without a copy, as a *clock.Vector. It returns nil for all other types. A call needs
// exclusive access to the text. Package text replaces this function when the program starts.
var TextVersion = func(any) any { return nil }

// View follows one variable through all its changes. A function is nil if the type does not support it. A call needs
// exclusive access to the variable, as a write does.
type View struct {
	// Select calls keep for each entry of the state, in no particular order. It returns the encoded delta of the kept
	// entries. Two states are equal if they have the same entries.
	Select func(keep func(Entry) bool) (delta []byte, err error)
	// Changes returns one replica's number in the state's version.
	Changes func(id coterie.NodeID) uint64
	// ChangesExcept counts the changes of all other replicas, without building the version. The sum may wrap around.
	ChangesExcept func(id coterie.NodeID) uint64

	// DigestRecords returns a result of AppendDigest as a set. Similar states have most records in common.
	DigestRecords func(digest []byte) ([]iblt.Record, error)
	// AmendDigest turns the local digest into a peer's digest, given the records that only one of the two has. It omits
	// the replicas that only the peer knows, because they have no effect on Diff.
	AmendDigest func(digest []byte, differing map[iblt.Record]bool) ([]byte, error)

	// The encoding of a last-writer-wins map may have a collected deletion, which only preserves the map's time.

	// AppendEntries appends the encoding without that deletion.
	AppendEntries func(b []byte) ([]byte, error)
	// Collected returns that deletion as an encoded delta, or nil.
	Collected func() (delta []byte)
	// MergeTime merges only the times of an encoded delta. It adds no entry, and treats the delta's deletions as collected.
	MergeTime func(delta []byte) error
}

// Entry describes a part of a state that merges independently, such as one replica's count or one key's latest write.
type Entry struct {
	Hash  uint64 // the hash of the entry's encoding; it is part of the wire format of package gossip
	Bytes int    // the approximate size of the encoding; at least 1
}
