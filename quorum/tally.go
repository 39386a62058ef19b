package quorum

import (
	"fmt"

	"github.com/coterie-go/coterie"
)

// Outcome is the state of a vote.
type Outcome uint8

// The outcomes of a vote. Won and Lost are final.
const (
	Pending Outcome = iota // more votes could decide either way
	Won                    // a quorum voted yes
	Lost                   // a quorum of yes votes is no longer possible
)

// String returns "pending", "won" or "lost".
func (o Outcome) String() string {
	switch o {
	case Pending:
		return "pending"
	case Won:
		return "won"
	case Lost:
		return "lost"
	}
	return fmt.Sprintf("outcome(%d)", uint8(o))
}

// Tally counts the votes of a System's nodes in one ballot (a term, a view, a transaction). It counts nodes, not
// messages: it keeps each node's first vote, and ignores duplicate or changed votes. It also ignores nodes that are not
// part of the System. It reports Won and Lost as early as possible.
//
// A Tally is a small value. Reset begins the next ballot without allocation. The zero Tally is Lost, and so is a
// Tally of a System with an error. It is not safe for concurrent use.
type Tally struct {
	sys     *system
	ballot  uint64
	yes, no Set
	outcome Outcome
}

// NewTally returns an empty Tally of a System for a ballot.
func NewTally(sys System, ballot uint64) Tally {
	t := Tally{sys: sys.impl()}
	t.Reset(ballot)
	return t
}

// Reset discards all votes and begins another ballot in the same System.
func (t *Tally) Reset(ballot uint64) {
	t.ballot, t.yes, t.no, t.outcome = ballot, 0, 0, Pending
	if t.sys == nil || t.sys.err != nil {
		t.outcome = Lost
	}
}

// Add counts the vote of a node in this ballot, and returns the outcome so far. The caller must have checked that
// the vote belongs to this ballot; AddAt checks this itself.
func (t *Tally) Add(id coterie.NodeID, ok bool) Outcome {
	if t.sys == nil {
		return Lost
	}
	i := t.sys.index(id)
	if i < 0 || (t.yes | t.no).Has(i) {
		return t.outcome
	}
	if ok {
		t.yes = t.yes.With(i)
		if t.outcome == Pending && t.sys.root.opens(t.yes) {
			t.outcome = Won
		}
		return t.outcome
	}
	t.no = t.no.With(i)
	if t.outcome == Pending && !t.sys.root.opens(t.sys.all()&^t.no) {
		t.outcome = Lost
	}
	return t.outcome
}

// AddAt counts the vote of a node if it belongs to this ballot, and returns the outcome so far. It ignores
// votes for other ballots, late or early.
func (t *Tally) AddAt(ballot uint64, id coterie.NodeID, ok bool) Outcome {
	if ballot != t.ballot {
		return t.Outcome()
	}
	return t.Add(id, ok)
}

// Outcome returns the outcome so far.
func (t *Tally) Outcome() Outcome {
	if t.sys == nil {
		return Lost
	}
	return t.outcome
}

// Ballot returns the current ballot.
func (t *Tally) Ballot() uint64 { return t.ballot }

// Answered reports whether the node's vote has been counted. The result ok is that vote.
func (t *Tally) Answered(id coterie.NodeID) (ok, answered bool) {
	if t.sys == nil {
		return false, false
	}
	i := t.sys.index(id)
	if i < 0 {
		return false, false
	}
	return t.yes.Has(i), (t.yes | t.no).Has(i)
}
