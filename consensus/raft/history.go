package raft

import (
	"fmt"

	"github.com/coterie-go/coterie"
)

// HistoryError stops a node, see Node.Err: a leader contradicts an entry that is committed here. The two have histories of
// their own, from two clusters, or from before and after an UnsafeRecover. Keep the folder of the node that has the right
// history. Start the other node with Config.Join and an empty folder.
type HistoryError struct {
	Node, Leader coterie.NodeID
	Index        uint64 // the index of the entry
	Ours, Theirs uint64 // its terms
}

// Error names both nodes, the entry and the remedy.
func (e *HistoryError) Error() string {
	return fmt.Sprintf("raft: %s has committed entry %d of term %d, but its leader %s has it of term %d: they have different histories. "+
		"Keep the folder of the node with the right history, and start the other node with Config.Join and an empty folder",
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
