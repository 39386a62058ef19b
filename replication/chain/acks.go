package chain

// acks is a node's part in the acknowledgements of one view. Each node reports its stable entries to the tail, and the tail
// reports the committed entries to all nodes.
//
// A confirmation counts only in the term and the boot in which its node has sent it. A node that has restarted confirms its
// entries again, because its disk may have returned to an earlier moment.
type acks struct {
	confirmed  []uint64 // at the tail, by place: the last entry that each predecessor has confirmed
	boots      []uint64 // at the tail, by place: the newest boot in which it has confirmed entries; 0 until a message names one
	sentStable uint64   // the last entry that this node has reported to the tail
	sentCommit uint64   // the last entry that this node, as the tail, has reported to all others
}

// enter drops the confirmations of the view before.
func (a *acks) enter(nodes int) { a.confirmed, a.boots = make([]uint64, nodes), make([]uint64, nodes) }

// newTerm drops the confirmations of the term before.
func (a *acks) newTerm() { clear(a.confirmed) }

// late reports whether a confirmation comes from an earlier boot of its node.
func (a *acks) late(place int, boot uint64) bool { return boot < a.boots[place] }

// confirm records a confirmation that is not late.
func (a *acks) confirm(place int, boot, seq uint64) {
	if boot > a.boots[place] {
		a.boots[place], a.confirmed[place] = boot, 0
	}
	a.confirmed[place] = max(a.confirmed[place], seq)
}

// restarted drops the confirmations of a node that may have restarted, before that node takes part again.
// The gate drops the late confirmations of its previous incarnation.
func (a *acks) restarted(place int) {
	if place >= 0 {
		a.confirmed[place] = 0
	}
}

// everywhere returns the last entry that is on every disk of the chain, given the tail's own last stable entry.
func (a *acks) everywhere(stable uint64) uint64 {
	for _, seq := range a.confirmed[:len(a.confirmed)-1] {
		stable = min(stable, seq)
	}
	return stable
}
