package tendermint

import (
	"time"

	"github.com/coterie-go/coterie/consensus/internal/ledger"
)

// Advance applies the rules of the paper until none applies, and returns the next timeout.
func (r *replica) Advance() (deadline time.Time) {
	for r.decide() || r.skipRound() || r.propose() || r.castPrevote() || r.castPrecommit() || r.endRound() {
		continue
	}
	for _, at := range []time.Time{r.timeoutPropose, r.timeoutPrevote, r.timeoutPrecommit} {
		if at.After(r.Now) && (deadline.IsZero() || at.Before(deadline)) {
			deadline = at
		}
	}
	return deadline
}

// startRound is the paper's StartRound, for a round after the first.
func (r *replica) startRound(round uint64) {
	r.Counts.Rounds++
	r.round, r.prevote, r.precommit = round, ledger.Statement{}, ledger.Statement{}
	r.Release(func(b *ledger.Block) bool { return b.Digest != r.valid.Digest })
	r.openRound()
}

func (r *replica) openRound() {
	n := len(r.IDs)
	r.roundState = roundState{prevotes: make(ledger.Tally, n), precommits: make(ledger.Tally, n)}
	r.SetLeader(r.proposer(), r.height)
	r.takeFuture()
}

// expired schedules a timeout at its first call, as a fraction of the round's timeout. It reports whether the time has come.
func (r *replica) expired(timeout *time.Time, divisor time.Duration) bool {
	if timeout.IsZero() {
		*timeout = r.Now.Add(r.Backoff(r.round) / divisor)
	}
	return !r.Now.Before(*timeout)
}

func (r *replica) statement(phase ledger.Phase, block ledger.Digest) ledger.Statement {
	return ledger.Statement{Phase: phase, Height: r.height, Round: r.round, Digest: block}
}

// voters counts the replicas that have cast any vote of a tally, or have left the round. They repeat only their newest votes.
func (r *replica) voters(votes ledger.Tally) (count int) {
	for i := range votes {
		if votes[i].Phase != 0 || r.rounds[i] > r.round {
			count++
		}
	}
	return count
}

// active reports whether there is anything to decide. An idle group makes no blocks.
func (r *replica) active() bool {
	_, waiting := r.Waiting()
	return waiting || r.round > 0 || r.voters(r.prevotes) > r.Faulty
}

// cast saves the record, which holds the vote already, and sends the vote to all replicas.
func (r *replica) cast(s ledger.Statement) {
	r.save()
	v := r.Vote(s)
	r.Send(ledger.All, r.message(v))
	r.Send(r.Me, ledger.Message{Vote: v})
}

// propose proposes the valid block, or else a new block. The proposal is also the proposer's prevote.
func (r *replica) propose() bool {
	if r.proposer() != r.Me || r.prevote.Phase != 0 || !r.active() {
		return false
	}
	block := r.valid.Digest
	if r.valid.Phase == 0 {
		parent := r.Tip().Digest
		block = r.Hold(r.NewBlock(r.height, r.round, parent, r.Gather(parent))).Digest
	}
	r.prevote = r.statement(ledger.Prevote, block)
	r.cast(r.prevote)
	return true
}

// castPrevote prevotes the proposal if the lock permits it. It prevotes nil if the lock forbids it, or if no proposal comes.
func (r *replica) castPrevote() bool {
	if r.prevote.Phase != 0 {
		return false
	}
	var block ledger.Digest
	switch proposer := r.proposer(); {
	case r.hasPolka():
		block = r.valid.Digest
	case r.proposal != nil:
		unlocked := r.locked.Phase == 0 || r.justified.Phase != 0 && r.justified.Round >= r.locked.Round
		if unlocked || r.locked.Digest == r.proposal.Digest {
			block = r.proposal.Digest
		}
	case !r.active():
		return false
	case r.missed[proposer].Height > 0: // the proposer has not even reached its last turn, so no wait is of use
	case r.expired(&r.timeoutPropose, 1):
		r.missed[proposer] = r.statement(0, ledger.Digest{})
	default:
		return false
	}
	r.prevote = r.statement(ledger.Prevote, block)
	r.cast(r.prevote)
	return true
}

// hasPolka reports whether a held block has a polka in this round. That block becomes the valid block.
func (r *replica) hasPolka() bool {
	if r.valid.Phase != 0 && r.valid.Round == r.round {
		return true
	}
	b, polka := r.winner(r.prevotes, ledger.Prevote)
	if b != nil {
		r.valid = polka
	}
	return b != nil
}

// winner returns the held block that has a quorum in a tally, or nil.
func (r *replica) winner(votes ledger.Tally, phase ledger.Phase) (*ledger.Block, ledger.Certificate) {
	for _, b := range r.Held() {
		if c, ok := votes.Certificate(r.statement(phase, b.Digest), r.Quorum); ok {
			return b, c
		}
	}
	return nil, ledger.Certificate{}
}

func (r *replica) hasNilPolka() bool {
	return r.prevotes.Count(r.statement(ledger.Prevote, ledger.Digest{})) >= r.Quorum
}

// castPrecommit locks and precommits a block with a polka. It precommits nil if no block gets one.
func (r *replica) castPrecommit() bool {
	switch {
	case r.prevote.Phase == 0 || r.precommit.Phase != 0:
		return false
	case r.hasPolka():
		r.locked, r.precommit = r.valid.Statement, r.statement(ledger.Confirm, r.valid.Digest)
	case r.hasNilPolka(), r.voters(r.prevotes) >= r.Quorum && r.expired(&r.timeoutPrevote, 4):
		r.precommit = r.statement(ledger.Confirm, ledger.Digest{})
	default:
		return false
	}
	r.cast(r.precommit)
	return true
}

// decide commits a block that a quorum has precommitted.
func (r *replica) decide() bool {
	b, c := r.winner(r.precommits, ledger.Confirm)
	if b != nil {
		r.Learn(b, c)
	}
	return b != nil
}

// endRound starts the next round a while after a quorum has precommitted without a decision. Meanwhile a polka reaches the next
// proposer. After a polka for nil no block can have a polka, so the round ends at once.
func (r *replica) endRound() bool {
	if r.voters(r.precommits) < r.Quorum {
		return false
	}
	if !r.shared && r.hasPolka() {
		r.shared = true
		r.shareValid(ledger.All)
	}
	if !r.hasNilPolka() && !r.expired(&r.timeoutPrecommit, 2) {
		return false
	}
	r.startRound(r.round + 1)
	return true
}

// skipRound joins a later round that f+1 replicas have reached, or that has a polka.
func (r *replica) skipRound() bool {
	round := max(ledger.Reached(r.rounds, r.Faulty+1), r.valid.Round)
	if round <= r.round {
		return false
	}
	r.startRound(round)
	return true
}
