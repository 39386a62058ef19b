package pbft

import "github.com/coterie-go/coterie/consensus/internal/signed"

// forked is an event: a quorum has signed a batch or a checkpoint that contradicts the history of this replica.
type forked struct{ seq uint64 }

// evidence remembers the signed votes of the peers, so that each contradiction is reported once.
type evidence struct {
	witness signed.Witness
	forked  bool // a fork was reported
}

// reportFork reports the first fork. Each proof has the signatures of a quorum, so f replicas cannot cause the report.
func (c *Core) reportFork(seq uint64) {
	if !c.evidence.forked {
		c.evidence.forked = true
		c.metrics.Diverged++
		c.out.Emit(forked{seq})
	}
}

// compareHistory takes this replica's digest at the stable checkpoint.
func (c *Core) compareHistory(own digest) {
	if own != c.stable.proof[0].digest {
		c.reportFork(c.stable.seq)
	}
}

// watchMessage looks for contradictions in all votes and certificates of a message.
func (c *Core) watchMessage(m *message) {
	switch m.kind {
	case kindPrePrepare, kindPrepare, kindCommit:
		c.watchVote(&m.vote)
	case kindViewChange:
		c.watchCertificates(m.change.prepared...)
	case kindNewView:
		for i := range m.newView.prePrepares {
			c.watchVote(&m.newView.prePrepares[i])
		}
		for _, vc := range m.newView.changes {
			c.watchCertificates(vc.prepared...)
		}
	case kindDecided:
		for _, d := range m.decided {
			c.watchCertificates(d.proof)
		}
	default:
	}
}

// watchVote reports a double vote of a peer. After a lost disk the own votes may contradict each other, and the peers drop them.
func (c *Core) watchVote(v *vote) {
	step := signed.Step{Phase: byte(v.kind), Position: v.seq, Round: v.view}
	if v.from != c.me && c.evidence.witness.See(v.from, step, v.digest) {
		c.metrics.DoubleVotes++
		c.out.Emit(signed.DoubleVote{Replica: c.group.ids[v.from], Step: step})
	}
}

// watchCertificates takes proofs that batches have prepared or are committed. Once a batch is committed for a number, no other
// batch is committed for that number. No other batch prepares in that view or a later one (§4.5.1).
func (c *Core) watchCertificates(certificates ...certificate) {
	for _, votes := range certificates {
		for i := range votes {
			c.watchVote(&votes[i])
		}
		v := &votes[0]
		if ours := c.decision(v.seq); ours != nil && ours[0].digest != v.digest && (v.kind == kindCommit || v.view >= ours[0].view) {
			c.reportFork(v.seq)
		}
	}
}

// decision returns the proof of the batch that is committed for a number, or nil if this replica holds none.
func (c *Core) decision(seq uint64) certificate {
	if s := c.slots[seq]; s != nil && s.decided != nil {
		return s.decided
	}
	if start := c.state.seq - uint64(len(c.log)); seq > start && seq <= c.state.seq {
		return c.log[seq-start-1].proof
	}
	return nil
}
