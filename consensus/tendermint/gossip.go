package tendermint

import (
	"cmp"
	"math"
	"slices"

	"github.com/coterie-go/coterie/consensus/internal/ledger"
)

// The paper assumes gossip: each message that reaches one correct replica reaches all of them in the end. Here links lose
// messages, and a Byzantine replica may tell only one peer. So each replica repeats its own votes, and passes on its valid
// block with the polka. A decided block travels with its precommits.

// maxFuture is the number of messages of one signer that may wait for their round.
const maxFuture = 12

func compare(a, b ledger.Statement) int {
	return cmp.Or(cmp.Compare(a.Height, b.Height), cmp.Compare(a.Round, b.Round))
}

// Handle notes one message. Advance acts on it.
func (r *replica) Handle(from int, m ledger.Message) {
	if c := m.Certificate; c.Phase != 0 && c.Height == r.height && r.Connects(m.Block) {
		r.takeValid(m.Block, c)
	}
	v, signer := m.Vote, m.Vote.Signature.From
	if v.Phase == 0 {
		return
	}
	r.noteProgress(signer, v.Statement)
	if v.Height == r.height {
		r.rounds[signer] = max(r.rounds[signer], v.Round)
	}
	switch order := compare(v.Statement, ledger.Statement{Height: r.height, Round: r.round}); {
	case order < 0:
		r.Counts.Ignored++
	case order > 0:
		r.postpone(m)
		if v.Height > r.height+1 {
			r.Fetch(from)
		}
	default:
		r.count(m)
	}
}

// noteProgress takes a height and round that a replica has reached. The next turn of that replica gets its timeout again, if the
// replica has reached its missed turn. A mere sign of life is not enough, because a replica that hears nobody goes on sending.
func (r *replica) noteProgress(peer int, reached ledger.Statement) {
	if compare(reached, r.missed[peer]) >= 0 {
		r.missed[peer] = ledger.Statement{}
	}
}

// takeValid adopts a block with a newer polka.
func (r *replica) takeValid(b *ledger.Block, polka ledger.Certificate) {
	if r.valid.Phase == 0 || polka.Round > r.valid.Round {
		r.Hold(b)
		r.valid = polka
	}
}

// count takes the first proposal of this round, and each replica's first vote of a phase. A vote counts without its block.
func (r *replica) count(m ledger.Message) {
	if b := m.Block; b != nil && r.proposal == nil && b.Parent == r.Tip().Digest && (m.Certificate.Phase != 0 || r.Acceptable(b)) {
		r.proposal, r.justified = r.Hold(b), m.Certificate.Statement
	}
	votes := r.prevotes
	if m.Vote.Phase == ledger.Confirm {
		votes = r.precommits
	}
	if first := &votes[m.Vote.Signature.From]; first.Phase == 0 {
		*first = m.Vote
		r.fetchMissed(m.Vote)
	}
}

// fetchMissed asks for a block that f+1 replicas have precommitted, if its proposal has not come. That happens once in a round.
// Without a link to the proposer this replica would fall behind, and the whole group would wait at its next turn.
func (r *replica) fetchMissed(v ledger.Vote) {
	missed := v.Phase == ledger.Confirm && v.Digest != ledger.Digest{} && r.Block(v.Digest) == nil
	if missed && r.precommits.Count(v.Statement) == r.Faulty+1 {
		r.FetchNow(v.Signature.From)
	}
}

// postpone keeps the signer's newest messages. A peer that repeats older messages of the signer displaces none.
func (r *replica) postpone(m ledger.Message) {
	queue := &r.future[m.Vote.Signature.From]
	at, found := slices.BinarySearchFunc(*queue, m, func(a, b ledger.Message) int {
		return cmp.Or(compare(a.Vote.Statement, b.Vote.Statement), cmp.Compare(a.Vote.Phase, b.Vote.Phase))
	})
	switch {
	case !found:
		*queue = slices.Insert(*queue, at, m)
	case m.Block != nil: // a peer may have passed on the proposer's prevote without the block
		(*queue)[at] = m
	}
	if len(*queue) > maxFuture {
		r.Counts.Ignored++
		*queue = slices.Delete(*queue, 0, 1)
	}
}

func (r *replica) takeFuture() {
	for signer, queue := range r.future {
		r.future[signer] = nil
		for _, m := range queue {
			r.Handle(r.Me, m)
		}
	}
}

// message returns the message for a vote of this replica. A proposer's prevote carries the block.
func (r *replica) message(v ledger.Vote) ledger.Message {
	m := ledger.Message{Vote: v}
	b := r.Block(v.Digest)
	switch {
	case b == nil || v.Phase != ledger.Prevote || r.proposer() != r.Me:
	case b.Round == r.round:
		m.Block = b
	case r.valid.Digest == b.Digest && r.valid.Round <= r.round:
		m.Block, m.Certificate = b, r.valid
	}
	return m
}

// Repeat sends this replica's votes and valid block to a peer at the same height.
func (r *replica) Repeat(to int, committed, _ uint64) {
	r.noteProgress(to, ledger.Statement{Height: committed, Round: math.MaxUint64})
	switch {
	case committed >= r.height:
		r.Fetch(to)
	case committed+1 == r.height:
		r.repeatVotes(to)
		r.shareValid(to)
	}
}

func (r *replica) repeatVotes(to int) {
	for _, s := range []ledger.Statement{r.prevote, r.precommit} {
		if s.Phase != 0 {
			r.Send(to, r.message(r.Vote(s)))
		}
	}
}

func (r *replica) shareValid(to int) {
	if b := r.Block(r.valid.Digest); b != nil {
		r.Send(to, ledger.Message{Certificate: r.valid, Block: b})
	}
}
