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
	ErrRemoved = fmt.Errorf("raft: this node is no member of the cluster any more: %w", coterie.ErrClosed)
	// ErrTooLarge is returned for a command over Config.MaxCommandBytes. The call had no effect.
	ErrTooLarge = fmt.Errorf("raft: command %w", coterie.ErrTooLarge)
)

// Done is the event that carries the result of a Core's administrative call, such as Transfer, Reconfigure or UnsafeRecover.
type Done = consensus.Done
