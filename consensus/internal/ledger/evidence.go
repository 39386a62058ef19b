package ledger

import "github.com/coterie-go/coterie/consensus/internal/signed"

// With more than f faulty replicas, a group can commit two histories. Replicas that return with empty disks are such faults.
// No protocol prevents that, but the signatures prove it. A proof has the signatures of a quorum, so f replicas cannot forge it.

// forked is an event: a quorum has certified a block that contradicts a committed block of this replica.
type forked struct {
	peer   int // it has passed the certificate on, and may be correct
	height uint64
}

// watchCertificates looks for contradictions in the certificates of a message.
func (r *Replica) watchCertificates(p *packet) {
	r.watchCertificate(p.sender, p.Certificate)
	r.watchCertificate(p.sender, p.checkpoint.tip)
	var branch Digest // the last block that does not descend from the tip
	for _, m := range p.blocks {
		r.watchCertificate(p.sender, m.Certificate)
		if b := m.Block; b.Height == r.tip.Height+1 && b.Parent != r.tip.Digest || branch != (Digest{}) && b.Parent == branch {
			branch = b.Digest
			r.judgeBranch(p.sender, m.Certificate.Statement)
		}
	}
}

// watchCertificate compares a certificate with the earlier votes of its signers, and with the committed block of its height.
func (r *Replica) watchCertificate(peer int, c Certificate) {
	for _, s := range c.Signatures {
		r.watchVote(Vote{c.Statement, s})
	}
	if c.Phase == 0 || c.Height > r.tip.Height {
		return
	}
	ours := r.tip
	if log := r.logAfter(c.Height - 1); len(log) > 0 {
		ours = log[0].Certificate
	}
	// Another block may have had a quorum of prevotes in a round before the decision.
	if ours.Height == c.Height && ours.Digest != c.Digest && (c.Phase == Confirm || c.Phase == Prevote && c.Round >= ours.Round) {
		r.judgeBranch(peer, c.Statement)
	}
}

// watchVote reports a double vote of a peer. After a lost disk the own votes may contradict each other, and the peers drop them.
// Only two phases are promises: a correct replica may sign several NEW-VIEWs for one view.
func (r *Replica) watchVote(v Vote) {
	step := signed.Step{Phase: byte(v.Phase), Position: v.Height, Round: v.Round}
	if v.Signature.From != r.Me && (v.Phase == Prevote || v.Phase == Confirm) && r.witness.See(v.Signature.From, step, v.Digest) {
		r.Counts.DoubleVotes++
		r.out.Emit(signed.DoubleVote{Replica: r.IDs[v.Signature.From], Step: step})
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
