package ledger

// The way back of a replica that has lost its journal is one committed request of its own, the probe. The block with the probe
// was made after the loss. So each forgotten vote is for an ancestor of that block, or for a block that conflicts with it and can
// no longer be committed. After the commit the replica votes only for descendants, so it cannot contradict a forgotten vote
// that matters.
//
// The replica need not abstain meanwhile: the peers that know of the loss drop its votes, and for all others it is one of the f
// faulty replicas. So one accuser is enough. A lying accuser causes only blocks, which it could also propose itself.

// probeID names the probe, which is a read. A driver never uses that id.
const probeID = 0

// rejoined is an event: the probe is committed.
type rejoined struct{}

// probe begins the way back if a peer asks for it.
func (r *Replica) probe() {
	if !r.probing && r.terms.Accusers() > 0 {
		r.probing = true
		r.own.fresh.reads = append(r.own.fresh.reads, probeID)
	}
}
