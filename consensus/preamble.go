package consensus

import (
	"bytes"

	"github.com/coterie-go/coterie/internal/replica"
)

// preamble decides which entries of the driver's own precede the proposals of its callers: an epoch, and the first limits.
//
// Invariant: each of the two is proposed once in an incarnation, and again only after the core has rejected it.
type preamble struct {
	upgraded  bool   // every member knows kindEpoch
	unanimous bool   // the same in a Byzantine group, whose epochs must be aligned
	epochID   uint64 // the id of the proposal that began this node's epoch; 0 if there is none, or it was rejected
	limits    []byte // the command with the limits of the state machine, or nil
	limitsID  uint64 // as epochID, for that command
}

// observe takes an [Upgraded] or a replica.Unanimous.
// Each permits epochs, without which two clients could share a session; see needsEpoch.
func (p *preamble) observe(event any) {
	switch event.(type) {
	case Upgraded:
		p.upgraded = true
	case replica.Unanimous:
		p.unanimous = true
	}
}

func (p *preamble) setLimits(command []byte) { p.limits = command }

// needsEpoch reports whether a random epoch must precede the next proposal.
//
// Suppose that a client has the session of entry 9, and all nodes return on copies that end at entry 8.
// Without a new epoch, another client could get the same id. The replicas would take its commands for retries of the first client.
func (p *preamble) needsEpoch() bool {
	// A member of release 1 would stop at a kindEpoch, and no node could go back to that release.
	allKnowEpochs := p.upgraded || p.unanimous
	return allKnowEpochs && p.epochID == 0
}

// needsLimits reports whether the limits must precede the first proposal of a new cluster. The runtime proposes them too, but
// only after some round trips.
//
// Suppose that a and b have different limits in their Configs, and that a write comes first. Then a could accept it while b refuses it.
func (p *preamble) needsLimits() bool { return p.limits != nil && p.limitsID == 0 }

// canIsolate reports whether an entry can get an epoch of its own, to keep its Unique secret.
//
// Suppose that a client learns the Unique of its own entry 7. Within one epoch it could add 1, and would have the secret of entry 8.
//
// An earlier release would stop at the epoch; see needsEpoch.
func (p *preamble) canIsolate() bool { return p.upgraded && !p.unanimous }

// epoch returns the entry that begins an epoch.
func (p *preamble) epoch(random uint64) *envelope {
	e := &envelope{kind: kindEpoch, epoch: epochOf(random)}
	// A Byzantine group takes only aligned epochs, or a faulty replica could make a Unique repeat; see replica.AlignedEpoch.
	if p.unanimous {
		e.epoch = replica.AlignedEpoch(random)
	}
	return e
}

// epochOf leaves room for the index of every later entry, and is never 0.
func epochOf(random uint64) uint64 { return random>>1 | 1 }

// isLimits reports whether an encoded envelope holds the limits.
// After a wrong true, a write would precede the limits, and the replicas could diverge; see needsLimits.
func (p *preamble) isLimits(encoded []byte) bool {
	e, _ := decode(encoded) // after an error the kind is 0
	return e.kind == kindPlain && bytes.Equal(e.body, p.limits)
}

func (p *preamble) epochProposed(id uint64) { p.epochID = id }

func (p *preamble) limitsProposed(id uint64) { p.limitsID = id }

// rejected notes that the core has rejected a proposal.
//
// A rejected epoch or limit must be proposed again. Otherwise later commands would run without it; see needsEpoch and needsLimits.
func (p *preamble) rejected(id uint64) {
	if id == p.epochID {
		p.epochID = 0
	}
	if id == p.limitsID {
		p.limitsID = 0
	}
}
