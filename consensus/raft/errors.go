package raft

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// Errors of a Node or Core, in addition to [coterie.ErrNotLeader] and [coterie.ErrUnknownOutcome].
var (
	// ErrTransferFailed is returned when the target did not catch up, or did not take over, within an election timeout. This
	// node remains the leader.
	ErrTransferFailed = errors.New("raft: the target of the transfer did not take over")
	// ErrBusy is returned during another leadership transfer or membership change, or just after an election. The call had no
	// effect. Retry.
	ErrBusy = errors.New("raft: another change is under way")
	// ErrNotCaughtUp is returned when a new voter does not respond, or has not applied the log. It would delay commits. Retry.
	ErrNotCaughtUp = errors.New("raft: the learner has not caught up")
	// ErrRemoved is returned by a node that was removed from its cluster. The call had no effect. Use another node.
	//
	// The node serves again when it is added again. If it has missed its removal, it learns of it from a member that it knows, by default
	// within 15 s. A node that waits to join with an empty directory does not return ErrRemoved.
	ErrRemoved = fmt.Errorf("raft: this node is no member of the cluster any more: %w", coterie.ErrClosed)
	// ErrTooLarge is returned for a command over Config.MaxCommandBytes. The call had no effect.
	ErrTooLarge = fmt.Errorf("raft: command %w", coterie.ErrTooLarge)
)

// Done is the event that carries the result of a Core's administrative call, such as Transfer, Reconfigure or UnsafeRecover.
type Done = consensus.Done

// HistoryError means that the leader's log conflicts with an entry that this node has committed. It stops the node: see
// [consensus.Driver.Err]. The logs come from different clusters, or from before and after an UnsafeRecover. Keep the
// directory of the node with the right history. Restart the other node with Config.Join and an empty directory.
type HistoryError struct {
	Node, Leader coterie.NodeID
	Index        uint64 // the index of the entry
	Ours, Theirs uint64 // the entry's term on this node, and on the leader
}

// Error names both nodes, the entry and the remedy.
func (e *HistoryError) Error() string {
	return fmt.Sprintf("raft: %s has committed entry %d of term %d, but its leader %s has term %d there: they have different histories. "+
		"Keep the directory of the node with the right history, and start the other node with Config.Join and an empty directory",
		e.Node, e.Index, e.Ours, e.Leader, e.Theirs)
}

// requireSame stops the node if a leader contradicts a committed entry.
//
// Suppose that b has applied entry 7, and an operator recovers the cluster on a, which lacks it. If b followed a, the two
// would have different states forever.
func (s *state) requireSame(index, term uint64) {
	ours, known := s.log.term(max(index, s.log.start))
	contradicts := ours != term
	if index < s.log.start {
		// The term of the snapshot is only an upper bound. That is enough to notice a recovery, which skips many terms.
		contradicts = ours < term
	}
	if known && contradicts {
		panic(&HistoryError{Node: s.cfg.ID, Leader: s.leader, Index: index, Ours: ours, Theirs: term})
	}
}
