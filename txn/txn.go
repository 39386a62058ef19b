package txn

import (
	"context"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie/clock"
)

// ID names one transaction forever: no other transaction may have the same ID, even after a crash. A coordinator of
// package twophase makes an ID from its node's name, the number of its start and a counter. A late message therefore
// never touches a later transaction.
type ID string

// Vote is a participant's response to Prepare. The zero value is No.
type Vote uint8

// The votes.
const (
	// No rejects the transaction, which aborts everywhere.
	No Vote = iota
	// Yes promises: the participant can commit now and after any crash, and waits for the decision.
	Yes
	// ReadOnly agrees and leaves the transaction. The participant has changed nothing and has released its locks. It
	// gets neither Commit nor Abort (Mohan, Lindsay and Obermarck, 1986, section 3).
	ReadOnly
)

// String returns "no", "yes" or "read-only".
func (v Vote) String() string {
	switch v {
	case No:
		return "no"
	case Yes:
		return "yes"
	case ReadOnly:
		return "read-only"
	}
	return fmt.Sprintf("vote(%d)", uint8(v))
}

// Participant is a resource that takes part in transactions across nodes: a database, a queue, a store in memory. The
// user first does the work of a transaction under its ID, with the resource's own operations. Then these methods end
// the transaction.
//
// Every method must be idempotent, because a node that crashed before it recorded a response asks again. Many goroutines
// call the methods at once, but only one at a time for each ID. Calls may block; their ctx is done when the node closes.
// A panic counts as an error, and the node logs it with the stack.
//
// The calls of different transactions overlap. So a client's next Prepare can overtake its last Commit, and find a lock still held.
// Let Prepare wait a bounded time for a lock before it votes No; an unbounded wait can deadlock. Meanwhile it must hold nothing
// that Commit needs, such as a connection of a small pool.
//
// The node itself holds a Prepare back for up to 1 ms, until the running calls of Commit and Abort have ended. After any call
// of over 1 ms it can stop doing so for a while. It also stops under load, unless the resource has recently voted No.
type Participant interface {
	// Prepare asks whether the work done under id can be committed. With Yes the participant promises, durably, to be
	// able to commit or abort it, also after a crash, and may no longer abort it by itself. An unknown id must get
	// neither Yes nor ReadOnly. A crash may have lost the work, and the others would commit without it. The response is
	// ErrUnknown. An error is a No; after either, Abort follows.
	Prepare(ctx context.Context, id ID) (Vote, error)
	// Commit makes the work of a prepared transaction visible, durably. It is called again until it returns nil,
	// because the decision is final. Of a transaction that is not there, since it was committed before, it returns nil.
	Commit(ctx context.Context, id ID) error
	// Abort undoes the work done under id and releases its locks, whether or not the transaction is prepared. It is
	// called again until it returns nil. It returns nil for an unknown transaction, and never undoes a committed one.
	Abort(ctx context.Context, id ID) error
}

// Recoverer is a Participant that can list its prepared transactions. After a restart its node looks for those without a
// recorded vote: it may have crashed between the participant's promise and the record. Implement it if the promises of the
// Participant survive a crash.
//
// The list may have the transactions of other nodes that share the resource. So a node of twophase aborts such a transaction only
// when its coordinator says so, and a node of paxoscommit only if it is that coordinator. Both log the transactions that stay.
// A Recoverer may have the method ServesOneNode() bool. True says that Prepared lists only the transactions of one node, which
// then aborts at once. The stores of mvcc and locking have that method.
//
// A node finds a Recoverer and a [Timestamper] by coterie.As. A wrapper that keeps its Participant in a named field needs the
// method Unwrap() Participant. A node rejects a wrapper that would lose their methods.
type Recoverer interface {
	Participant
	// Prepared lists the transactions that are prepared and neither committed nor aborted.
	Prepared(ctx context.Context) ([]ID, error)
}

// Timestamper is a Participant whose commits have timestamps. All Timestampers of a transaction commit it at one time,
// the greatest of their proposals. A reader of several resources at one time then sees the transaction wholly or not at
// all. Both methods must be idempotent.
type Timestamper interface {
	Participant
	// ProposeTime follows a Prepare that returned Yes. It returns the earliest time at which the transaction may commit.
	// The zero Timestamp means that the resource needs no time. An error turns the vote into No.
	ProposeTime(ctx context.Context, id ID) (clock.Timestamp, error)
	// SetCommitTime precedes each call of Commit, if any participant proposed a time. The time need not be stored
	// durably before Commit. SetCommitTime returns nil for an unknown transaction.
	SetCommitTime(ctx context.Context, id ID, t clock.Timestamp) error
}

// Errors that the packages of transactions share. They come wrapped: test with errors.Is.
var (
	// ErrAborted is returned when a transaction has been aborted: nothing of it happened anywhere. The caller may try
	// again from the beginning.
	ErrAborted = errors.New("txn: aborted")
	// ErrNotVisible is returned when a transaction is committed, but the call has ended before all participants showed it. They
	// will. The caller must not run the transaction again.
	ErrNotVisible = errors.New("txn: committed, but not yet visible at all participants")
	// ErrUnknown is returned for the ID of a transaction that does not exist: it never began, or it has finished and
	// its record was dropped.
	ErrUnknown = errors.New("txn: unknown transaction")
	// ErrContradiction is returned for a decision that contradicts the log: a commit of an aborted transaction, or an
	// abort of a committed one. Nothing is changed. It indicates a bug, or a disk that lost durable data.
	ErrContradiction = errors.New("txn: decision contradicts the log")
)
