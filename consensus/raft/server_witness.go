package raft

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
)

// lastFor returns the last entry that a peer may get now. A witness waits for the voters that keep up.
//
// Suppose that the leader a sends entry 7 to b and to the witness w, and crashes. The append for w has no commands, so only it has arrived.
// Then w rejects b for its shorter log, and cannot lead itself. The cluster would stop until a returns.
func (r *replicator) lastFor(p *peer) uint64 {
	if !p.seat.witness {
		return r.saved
	}
	return r.peers.witnessLimit(r.saved)
}

// witnessLimit returns the last of the saved entries that is committed, or on all voters that keep up.
func (t *tracker) witnessLimit(saved uint64) uint64 {
	limit := saved
	for _, p := range t.all {
		if p != t.self && p.eligible() && t.keepsUp(p) {
			limit = min(limit, max(p.match, t.state.committed))
		}
	}
	return limit
}

// keepsUp reports whether a voter responds and has caught up. Only such a voter may delay writes.
func (t *tracker) keepsUp(p *peer) bool {
	// Once a witness is ahead, a steady load keeps the voter one round trip behind the commit index.
	hasLog := p.match >= t.state.committed || (p.logPace.current && p.match >= p.missed)
	return t.present(p) && p.mode == replicating && hasLog
}

// present reports whether a peer has responded so recently that a witness may wait for it.
func (t *tracker) present(p *peer) bool {
	silence := t.state.now - max(p.presence.heard, t.wokeAt)
	maxSilence := t.state.cfg.ElectionTimeout - t.state.cfg.HeartbeatInterval // the leader may look only at its next heartbeat
	return silence < maxSilence && !p.presence.closed && !p.presence.silent.Lasts()
}

// witnessVeto is the last pre-vote between this node and a peer that a witness has rejected. It only explains a missing leader.
type witnessVeto struct {
	witness, candidate coterie.NodeID
	at                 instant
}

// observe takes a message that has come while no leader is known.
func (v *witnessVeto) observe(st *state, from coterie.NodeID, m *message) {
	switch {
	case st.log.last() == 0: // the bootstrap has its own reasons
	case m.kind == kindVoteReply && m.pre && m.rejected && m.lost == 0 && st.conf.isWitness(from):
		*v = witnessVeto{witness: from, candidate: st.cfg.ID, at: st.now}
	case m.isPreVote() && st.witness && !m.position().atLeast(st.lastPosition()):
		*v = witnessVeto{witness: st.cfg.ID, candidate: from, at: st.now}
	}
}

// explain returns a sentence to append to a problem, or "". A candidate repeats its pre-vote within two timeouts.
func (v *witnessVeto) explain(now instant, timeout time.Duration) string {
	if v.witness == "" || now-v.at > 3*timeout {
		return ""
	}
	return fmt.Sprintf("; the witness %s rejects %s: unless it hears a leader, it has entries that %[2]s lacks; "+
		"start the last leader, or call UnsafeRecover on %[2]s and lose those entries", v.witness, v.candidate)
}
