package pbft

import (
	"crypto/sha256"
	"time"

	"github.com/coterie-go/coterie"
)

// diverged is an event: the snapshot of a replica differs from the snapshot that f+1 replicas attest at a sequence number.
type diverged struct {
	replica coterie.NodeID
	seq     uint64
}

// CompareStates fills the log up to the next snapshot, at which the replicas compare their states.
func (c *Core) CompareStates(now time.Time) {
	c.enter(now)
	c.snap.filling.Begin()
}

// compareDigests reports each replica whose attestation differs from an attested snapshot, once for a sequence number.
func (c *Core) compareDigests(seq uint64) {
	digests := make([][sha256.Size]byte, len(c.group.ids))
	for i, v := range c.snap.attestations {
		if v.seq == seq {
			digests[i] = v.content
		}
	}
	for _, i := range c.snap.dissent.Find(c.group.faulty, seq, digests) {
		c.metrics.Diverged++
		c.out.Emit(diverged{c.group.ids[i], seq})
	}
}
