package kv

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/replica"
)

// KV is a key with its value and its history in brief. The Value must not be changed. In a KV from a [View] or for
// [Config].Validate, the Key keeps the memory of the Value alive.
type KV struct {
	Key     string
	Value   []byte
	Create  uint64 // revision that created it
	Mod     uint64 // revision that wrote it last
	Version uint64 // how often it was written since it was created, from 1
	Lease   uint64 // it goes with this lease; 0 is none
}

// keyOverhead is how many bytes a key counts in the limits, beside its name and its value.
const keyOverhead = 64

// size is how many bytes a key counts in the limits.
func (k *KV) size() int64 { return int64(len(k.Key)+len(k.Value)) + keyOverhead }

// Span is the keys from From on and below To; an empty To is no end.
type Span struct {
	From, To string
}

// Key is the span of one key.
func Key(key string) Span {
	if len(key) >= MaxKeyBytes {
		return Prefix(key) // no key is longer, and no bound of a span may be
	}
	return Span{From: key, To: key + "\x00"}
}

// Prefix is the span of the keys that begin so; of all keys if it is empty.
func Prefix(prefix string) Span {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			return Span{From: prefix, To: prefix[:i] + string([]byte{prefix[i] + 1})}
		}
	}
	return Span{From: prefix}
}

// Contains reports whether the key is in the span.
func (s Span) Contains(key string) bool { return key >= s.From && (s.To == "" || key < s.To) }

// Covers reports whether the bounds of all others are within the span.
func (s Span) Covers(others ...Span) bool {
	return !slices.ContainsFunc(others, func(o Span) bool { return o.From < s.From || s.To != "" && (o.To == "" || o.To > s.To) })
}

// Op is one act of a Txn: a Put, Get, Delete, DeleteAll, Rollback or RollbackAll.
type Op interface {
	appendTo(b []byte) []byte
	check() error
}

// Put writes a key. Its Result has the Key.
type Put struct {
	Key   string
	Value []byte
	// Lease makes the key ephemeral: it goes when the lease ends. 0 is none.
	Lease uint64
	// Sequential appends 16 hexadecimal digits to the Key. They are larger than the digits of every earlier sequential
	// key of the store. Thus keys of one prefix sort in the order in which they were written. The same digits are never
	// given twice.
	Sequential bool
}

// Delete removes keys. Its Result has the Count of the removed keys.
// The zero Span, which is also Prefix(""), is an ErrBadCommand. Use [DeleteAll] to remove all keys.
type Delete struct{ Span Span }

// DeleteAll is a [Delete] of all keys.
type DeleteAll struct{}

// Rollback restores the keys of a span to their state at a revision. It removes the keys that did not exist then, and
// writes the keys that were different. Leases that have ended meanwhile stay ended, and keys of theirs are not written.
// Its Result has the Count of keys changed. The zero Span is an ErrBadCommand. Use [RollbackAll] to restore all keys.
type Rollback struct {
	Span     Span
	Revision uint64
}

// RollbackAll is a [Rollback] of all keys.
type RollbackAll struct{ Revision uint64 }

// Get reads keys. Its Result has the KVs. Count is the number of keys in the span, regardless of the Limit.
type Get struct {
	Span       Span
	Revision   uint64 // at this revision; default 0, the newest; within a Txn it includes the changes before the Get
	Limit      int    // at most so many KVs; default 0: only the bytes of a response are limited
	KeysOnly   bool   // the KVs lack their Values
	CountOnly  bool   // no KVs
	Descending bool   // the largest keys first
}

// Result is the result of one Op. The comment of each Op says which fields it has.
type Result struct {
	Key   string
	Count int
	KVs   []KV
	More  bool // there are more KVs than the Limit, or than fit into a response
}

// size is how many bytes a Result counts in the limit of Store.ApplyWithin.
func (r *Result) size() int64 {
	n := int64(len(r.Key))
	for i := range r.KVs {
		n += r.KVs[i].size()
	}
	return n
}

// Field is the property of a key that a Compare looks at.
type Field uint8

// The fields of a Compare. A key that is not there has zeroes and no Value.
const (
	FieldCreate  Field = iota + 1 // KV.Create
	FieldMod                      // KV.Mod
	FieldVersion                  // KV.Version
	FieldLease                    // KV.Lease
	FieldValue                    // KV.Value
	FieldCount                    // how many keys are in the Span
)

// String returns a name such as "create".
func (f Field) String() string {
	return enum.Name(f, "", "create", "mod", "version", "lease", "value", "count")
}

// Relation is how a Compare looks at it.
type Relation uint8

// The relations of a Compare.
const (
	Equal Relation = iota + 1
	NotEqual
	Less
	Greater
)

// String returns a name such as "equal".
func (r Relation) String() string { return enum.Name(r, "", "equal", "not equal", "less", "greater") }

// Compare is a condition of a Txn: that a field stands in a relation to Number, or to Bytes if it is FieldValue.
//
// FieldCount takes a Span, and counts all keys without one. Unlike in etcd, each other field takes a Key.
// Anything else is an ErrBadCommand, unless the Span is exactly Key(Key).
// A condition on the empty key needs that Span; [Absent], [Present], [Unchanged] and [ValueIs] set it.
//
// To guard a span, use [Unchanged] for each key that you have read, and FieldCount for their number, as in the example.
type Compare struct {
	Key    string
	Span   Span // FieldCount takes it instead of Key
	Field  Field
	Is     Relation
	Number uint64
	Bytes  []byte
}

// Absent is the condition that there is no such key.
func Absent(key string) Compare { return onKey(key, Compare{Field: FieldVersion, Is: Equal}) }

// Present is the condition that there is such a key.
func Present(key string) Compare { return onKey(key, Compare{Field: FieldVersion, Is: Greater}) }

// Unchanged is the condition that a key was last written by this revision; 0 if it was not there.
func Unchanged(key string, mod uint64) Compare {
	return onKey(key, Compare{Field: FieldMod, Is: Equal, Number: mod})
}

// ValueIs is the condition that a key has this value.
func ValueIs(key string, value []byte) Compare {
	return onKey(key, Compare{Field: FieldValue, Is: Equal, Bytes: value})
}

// onKey returns the condition for a key. The Span tells the empty key from an unset Key.
func onKey(key string, c Compare) Compare {
	c.Key = key
	if key == "" {
		c.Span = Key("")
	}
	return c
}

// Txn is a compare-and-act transaction, done at one revision or not at all: if all conditions hold, Then is done in
// order, else Else is.
type Txn struct {
	If   []Compare
	Then []Op
	Else []Op
}

// TxnResult is the outcome of a Txn.
type TxnResult struct {
	Revision  uint64 // the store's revision after the transaction; a new revision if it changed anything
	Succeeded bool   // the conditions held
	Results   []Result
}

// Event is one change of a key.
type Event struct {
	// KV is the key as the change left it. After a deletion it has the Key and, as Mod, the revision; Version is 0.
	KV KV
}

// Deleted reports whether the key was removed, by Delete, by Rollback or because its lease ended.
func (e Event) Deleted() bool { return e.KV.Version == 0 }

// Revision is the revision that made the change.
func (e Event) Revision() uint64 { return e.KV.Mod }

// Turn is a question about a queue: whether Key is there, and fewer than Below keys are in the Spans. The Spans hold
// the keys that are ahead of Key in the queue.
type Turn struct {
	Key   string
	Spans []Span
	Below int // default 1
	// Revision is that which created the Key. A replica that has not come so far does not know the key yet, and must
	// not say that it has gone. Without Revision, Await confirms a missing key by a linearizable read.
	Revision uint64
}

// Limits of a command.
const (
	MaxKeyBytes = 4 << 10
	MaxOps      = 4096 // conditions and acts of one Txn, each of the three lists
	MaxTTL      = 10 * 365 * 24 * time.Hour
)

// maxResponse is about how many bytes of KVs or events are in one response.
const maxResponse = 1 << 20

// Errors of the store. They come wrapped: test with errors.Is.
var (
	// ErrNotFound is returned by Client.Get for a key that is not there.
	ErrNotFound = fmt.Errorf("kv: no such key%.0w", coterie.ErrNotFound)
	// ErrCompacted is returned for a revision that is not remembered any more. A *CompactedError says which is.
	ErrCompacted = errors.New("kv: revision is compacted")
	// ErrReplaced ends a watch whose store has another history now: it has lost its data, or has gone back to an older copy.
	// Read the keys again, and drop all earlier revisions. The error is also a *CompactedError, which has the same remedy.
	ErrReplaced = errors.New("kv: the store was replaced")
	// ErrFuture is returned for a revision that has not been yet.
	ErrFuture = errors.New("kv: revision is in the future")
	// ErrNoLease is returned for a lease that has ended or never was. It never comes back.
	ErrNoLease = errors.New("kv: no such lease")
	// ErrInvalid is returned if Config.Validate rejected the Txn, with the text of its error. Nothing was changed.
	ErrInvalid = errors.New(replica.Refusal)
	// ErrFull is returned when the store is full by Config.MaxBytes. Nothing was changed.
	ErrFull = errors.New("kv: store is full")
	// ErrBadCommand is returned for a command or query that is malformed or breaks a bound. Nothing was changed.
	ErrBadCommand = errors.New("kv: bad command")
)

// CompactedError is an ErrCompacted.
type CompactedError struct {
	Asked  uint64
	Oldest uint64 // the oldest revision that can be read; a watch can begin after it
}

// Error names the revisions.
func (e *CompactedError) Error() string {
	return fmt.Sprintf("%v: asked for %d, the oldest is %d", ErrCompacted, e.Asked, e.Oldest)
}

// Is reports whether target is ErrCompacted.
func (e *CompactedError) Is(target error) bool { return target == ErrCompacted }

// replacedError is an ErrReplaced. It wraps a CompactedError, so that programs without a case for ErrReplaced read again.
type replacedError struct {
	compacted CompactedError
	newest    uint64 // the revision of the current store
	given     bool   // the store has rejected the keys that WatchAfter was given
}

func (e *replacedError) Error() string {
	if e.given {
		return fmt.Sprintf("%v, or the keys for WatchAfter were incomplete: the span had other keys or values at revision %d; "+
			"read all keys again, with their values", ErrReplaced, e.compacted.Asked-1)
	}
	return fmt.Sprintf("%v: the watch was at revision %d of another history, and this store is at revision %d; read the keys again",
		ErrReplaced, e.compacted.Asked-1, e.newest)
}

func (e *replacedError) Unwrap() []error { return []error{ErrReplaced, &e.compacted} }

const sequentialDigits = 16

// sequential is the name of a sequential key.
func sequential(prefix string, n uint64) string {
	const digits = "0123456789abcdef"
	var b strings.Builder
	b.Grow(len(prefix) + sequentialDigits)
	b.WriteString(prefix)
	for shift := 60; shift >= 0; shift -= 4 {
		b.WriteByte(digits[n>>shift&15])
	}
	return b.String()
}
