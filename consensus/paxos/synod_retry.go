package paxos

import (
	"time"

	"github.com/coterie-go/coterie/quorum"
)

const (
	silentDoublings = 3 // the timeout doubles so often without responses of a quorum
	maxDoublings    = 10
)

// retries paces the ballots of a Synod after a failure. The zero value is for a first ballot.
type retries struct {
	failures  int        // the ballots that have failed in a row, apart from those in an outage
	responded quorum.Set // the acceptors that have responded since failures last grew, also to earlier ballots
	rejected  bool       // an acceptor has rejected one of these ballots
}

// timeout returns how long a ballot may take. It doubles, so that slow links and competing proposers leave a ballot enough time.
func (r *retries) timeout(first time.Duration) time.Duration {
	return first << min(r.failures, maxDoublings)
}

func (r *retries) noteResponse(from quorum.Set, rejected bool) {
	r.responded |= from
	r.rejected = r.rejected || rejected
}

// fail counts a ballot that has timed out. In an outage, more time would only delay the first ballot after the outage.
func (r *retries) fail(quorums quorum.ReadWrite) {
	reachable := quorums.IsRead(r.responded) && quorums.IsWrite(r.responded)
	if reachable || r.failures < silentDoublings {
		r.failures++
		r.responded = 0
	}
}

// skippedRounds returns how far the next ballot begins above the highest known ballot. It grows much faster than the pause.
//
// Suppose that c polls with Read, and so uses up a round each time. The ballot in a rejection is outdated by the end of the pause.
// A node that only took the next round would be rejected forever.
func (r *retries) skippedRounds(proposes bool) uint64 {
	if !r.rejected {
		return 0
	}
	const bitsPerFailure, maxBits = 4, 16 // the rounds end at maxNumber
	bits := min(bitsPerFailure*r.failures, maxBits)
	if proposes {
		bits += maxBits // a proposal goes before all readers, because its choice ends their reads too
	}
	return 1 << bits
}
