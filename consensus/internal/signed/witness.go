package signed

import (
	"log/slog"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
)

// Step is a step of a protocol in which a correct replica signs at most one digest, also over restarts.
type Step struct {
	Phase           byte
	Position, Round uint64 // the height or sequence number, and the round or view
}

// DoubleVote is an event: a replica has signed two digests for one step.
type DoubleVote struct {
	Replica coterie.NodeID
	Step
}

// Log logs the event, rarely for each replica.
func (d DoubleVote) Log(log *slog.Logger, notices *notice.Limiter) {
	if notices.Due("double vote of " + string(d.Replica)) {
		log.Warn("a replica has signed two different votes for one step: it is faulty, runs twice, or has lost its disk; stop it",
			"replica", d.Replica, "position", d.Position, "round", d.Round)
	}
}

// witnessVotes is the number of each replica's newest votes that a Witness remembers at least. It keeps twice as many at most.
const witnessVotes = 256

// Witness finds double votes. Both votes carry the replica's signature, so no faulty replica can bring a report about a correct
// one. A replica's votes displace only its own older votes. The zero value is ready.
type Witness struct {
	signers map[int]*testimony
}

type testimony struct{ newer, older map[Step]sighting }

type sighting struct {
	digest   [32]byte
	reported bool
}

// See takes a vote whose signature is verified. It reports whether the vote contradicts an earlier vote, once for a step.
func (w *Witness) See(signer int, step Step, digest [32]byte) (double bool) {
	t := w.signers[signer]
	if t == nil {
		if w.signers == nil {
			w.signers = map[int]*testimony{}
		}
		t = &testimony{map[Step]sighting{}, map[Step]sighting{}}
		w.signers[signer] = t
	}
	for _, votes := range [...]map[Step]sighting{t.newer, t.older} {
		if first, found := votes[step]; found {
			if double = first.digest != digest && !first.reported; double {
				votes[step] = sighting{first.digest, true}
			}
			return double
		}
	}
	if len(t.newer) == witnessVotes {
		clear(t.older)
		t.newer, t.older = t.older, t.newer
	}
	t.newer[step] = sighting{digest: digest}
	return false
}
