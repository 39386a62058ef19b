package raft

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// Errors of the administration of a cluster, beside coterie.ErrNotLeader and coterie.ErrUnknownOutcome.
var (
	// ErrTransferFailed is returned when the target was not fit, or did not take over, within an election timeout; the leader
	// stays.
	ErrTransferFailed = errors.New("raft: the target of the transfer did not take over")
	// ErrBusy is returned while another transfer or change of members is in progress, or when the leader has just been
	// elected. Nothing was done. Retry.
	ErrBusy = errors.New("raft: another change is under way")
	// ErrNotCaughtUp is returned by Promote for a learner that has not applied the log: as a voter it would
	// only hold up the others. Retry.
	ErrNotCaughtUp = errors.New("raft: the learner has not caught up")
	// ErrRemoved is returned by a node that was removed from its cluster; nothing was done. Ask another node.
	ErrRemoved = fmt.Errorf("raft: this node is no member of the cluster any more: %w", coterie.ErrClosed)
	// ErrTooLarge is returned for a command over Config.MaxCommandBytes; nothing was done.
	ErrTooLarge = fmt.Errorf("raft: command %w", coterie.ErrTooLarge)
)

// Done is an event, the answer to Transfer, Reconfigure and UnsafeRecover.
type Done = consensus.Done
