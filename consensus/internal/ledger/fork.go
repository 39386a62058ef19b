package ledger

// With more than f faulty replicas, a group can commit two histories. Replicas that return with empty disks are such faults.
// No protocol prevents that, but the signatures prove it. A proof has the signatures of a quorum, so f replicas cannot forge it.

// forked is an event: a quorum has certified a block that contradicts a committed block of this replica.
type forked struct {
	peer   int // it has passed the certificate on, and may be correct
	height uint64
}

// watchFork looks for a certificate of another history in a message.
func (r *Replica) watchFork(p *packet) {
	if c := &p.Certificate; c.Phase == Confirm && c.Height <= r.tip.Height {
		if ours := r.logAfter(c.Height - 1); len(ours) > 0 && ours[0].Height == c.Height && ours[0].Digest != c.Digest {
			r.judgeBranch(p.sender, c.Statement)
		}
	}
	var branch Digest // the last block that does not descend from the tip
	for _, m := range p.blocks {
		if b := m.Block; b.Height == r.tip.Height+1 && b.Parent != r.tip.Digest || branch != (Digest{}) && b.Parent == branch {
			branch = b.Digest
			r.judgeBranch(p.sender, m.Certificate.Statement)
		}
	}
}

// judgeBranch takes the statement of a certificate whose block lies beside the committed blocks. It reports a fork once.
func (r *Replica) judgeBranch(peer int, s Statement) {
	if !r.forked && r.protocol.Excludes(s) {
		r.forked = true
		r.Counts.Diverged++
		r.out.Emit(forked{peer, s.Height})
	}
}
