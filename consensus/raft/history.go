package raft

import (
	"fmt"

	"github.com/coterie-go/coterie"
)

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
// would have different states for ever.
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
