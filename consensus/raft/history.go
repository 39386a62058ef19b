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

// requireSame stops the node if a leader contradicts a committed entry. For an entry in its snapshot the node knows only an
// upper bound: the term of the snapshot. That is enough to notice a recovery, which skips many terms.
func (c *Core) requireSame(index, term uint64) {
	ours, known := c.log.term(max(index, c.log.start))
	if known && (ours < term || ours > term && index >= c.log.start) {
		panic(&HistoryError{Node: c.cfg.ID, Leader: c.leader, Index: index, Ours: ours, Theirs: term})
	}
}
