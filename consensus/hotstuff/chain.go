package hotstuff

import (
	"slices"

	"github.com/coterie-go/coterie/consensus/internal/ledger"
)

// certificate returns the certificate of a held block, or else of the tip.
func (r *replica) certificate(d ledger.Digest) ledger.Certificate {
	if b := r.Block(d); b != nil {
		return b.Certificate
	}
	return r.Tip()
}

// highest returns the paper's qc_high: the certificate of the highest rank whose block this replica has.
func (r *replica) highest() ledger.Certificate {
	high := r.Tip()
	for _, b := range r.Held() {
		if compare(b.Certificate.Statement, high.Statement) > 0 {
			high = b.Certificate
		}
	}
	return high
}

// Learn takes a certified block from a peer's log.
func (r *replica) Learn(b *ledger.Block, c ledger.Certificate) {
	if r.certificate(b.Parent).Digest == b.Parent { // a Byzantine peer may leave out the parent's certificate
		r.Hold(b)
		r.update(c)
	}
}

// Excludes reports whether the certificate ranks at least as high as a tip that begins three certified blocks of one view. A quorum
// has then locked the tip. Lower certificates may belong to abandoned blocks. A tip from a snapshot may lack such blocks.
func (r *replica) Excludes(s ledger.Statement) bool {
	tip := r.Tip().Statement
	return compare(s, tip) >= 0 && slices.ContainsFunc(r.Held(), func(b *ledger.Block) bool {
		return b.Height == tip.Height+2 && b.Certificate.Phase != 0 && b.Round == tip.Round
	})
}

// update takes a certificate. Three certified blocks in a row, all of one view, commit the first of them.
func (r *replica) update(c ledger.Certificate) {
	if b := r.Block(c.Digest); b != nil {
		r.Certify(b, c)
		if branch := r.Branch(b.Digest); len(branch) >= 3 {
			if first := branch[len(branch)-3]; first.Round == b.Round {
				r.Commit(first)
			}
		}
	}
	r.enterView(c.Round) // a quorum has voted in that view
}

// maxEarly is the number of proposals that may wait for their parents or their view.
const maxEarly = 8

func (r *replica) onReceiveProposal(from int, m ledger.Message) {
	r.update(m.Certificate)
	b := m.Block
	switch {
	case m.Vote.Statement == r.voted:
		r.Send(leaderOf(b.Round, len(r.IDs)), ledger.Message{Vote: r.Vote(r.voted)})
	case b.Round < r.view || b.Round > r.view+1 || b.Height <= r.Tip().Height || compare(m.Vote.Statement, r.voted) <= 0:
		r.Counts.Ignored++
	case b.Round > r.view || !r.Connects(b):
		r.early = append(slices.Delete(r.early, 0, max(0, len(r.early)+1-maxEarly)), m)
		r.Fetch(from)
	case r.safeNode(m.Certificate) && r.Acceptable(b):
		r.vote(b)
	default:
		r.Counts.Ignored++
	}
}

func (r *replica) retryEarly() {
	for {
		i := slices.IndexFunc(r.early, func(m ledger.Message) bool {
			return m.Block.Height <= r.Tip().Height || m.Block.Round <= r.view && r.Connects(m.Block)
		})
		if i < 0 {
			return
		}
		m := r.early[i]
		r.early = slices.Delete(r.early, i, i+1)
		r.onReceiveProposal(r.Me, m)
	}
}

// safeNode reports whether a child of a certified block may get a vote. The parent must be the locked block, or rank higher.
func (r *replica) safeNode(parent ledger.Certificate) bool {
	return compare(parent.Statement, r.locked) >= 0
}

// vote locks the block's grandparent, saves the vote, and sends it to the leader.
func (r *replica) vote(b *ledger.Block) ledger.Vote {
	lock := r.Tip().Statement
	if parent := r.Block(b.Parent); parent != nil {
		lock = r.certificate(parent.Parent).Statement
	}
	if compare(lock, r.locked) > 0 {
		r.locked = lock
	}
	r.voted = r.Hold(b).Statement(ledger.Confirm, b.Round)
	r.save()
	v := r.Vote(r.voted)
	r.Send(r.leader(), ledger.Message{Vote: v})
	return v
}

// collecting reports whether this replica leads, and its last proposal still lacks a certificate.
func (r *replica) collecting() bool {
	return r.leader() == r.Me && r.voted.Round == r.view && compare(r.voted, r.highest().Statement) > 0
}

func (r *replica) onReceiveVote(v ledger.Vote) {
	if v.Statement != r.voted {
		r.Counts.Ignored++
		return
	}
	r.votes[v.Signature.From] = v
	if c, ok := r.votes.Certificate(r.voted, r.Quorum); ok {
		r.update(c)
	}
}
