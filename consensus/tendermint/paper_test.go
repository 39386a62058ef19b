package tendermint

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/ledgertest"
)

func nilVote(phase ledger.Phase, round uint64) ledger.Statement {
	return ledger.Statement{Phase: phase, Height: 1, Round: round}
}

// proposal returns the proposal of a new block at height 1.
func proposal(b *ledgertest.Bench, round uint64) ledger.Message {
	block := b.NewBlock(1, round, ledger.Digest{}, nil)
	return ledger.Message{Vote: b.Peers[round%4].Vote(block.Statement(ledger.Prevote, round)), Block: block}
}

// enter makes the replica skip to a round.
func enter(b *ledgertest.Bench, round uint64) { b.Votes(nilVote(ledger.Confirm, round), 0, 1) }

// lock makes the replica lock a new block in a round.
func lock(t *testing.T, b *ledgertest.Bench, round uint64) *ledger.Block {
	m := proposal(b, round)
	b.Deliver(m)
	b.Votes(m.Vote.Statement, 0, 1)
	require.True(t, b.Voted(m.Block.Statement(ledger.Confirm, round)))
	return m.Block
}

// See amygdala-labs/horcrux#308.
func TestLockAndValidBlockSurviveRestart(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	locked := lock(t, b, 0)
	b.Restart()
	enter(b, 1)
	rival := proposal(b, 1)
	b.Deliver(rival)
	require.False(t, b.Voted(rival.Vote.Statement))
	enter(b, 3)
	require.True(t, b.Voted(locked.Statement(ledger.Prevote, 3)), "in its own turn the replica proposes the valid block")
}

func TestLastVoteSurvivesRestart(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	b.Propose(b.Now, 1, ledgertest.Command("x"))
	b.Settle()
	b.Wait(ledgertest.Timeout)
	require.True(t, b.Voted(nilVote(ledger.Prevote, 0)))
	b.Restart()
	late := proposal(b, 0)
	b.Deliver(late)
	require.False(t, b.Voted(late.Vote.Statement))
}

func TestOnlyNewerPolkaOverridesLock(t *testing.T) {
	for polkaRound, overrides := range map[uint64]bool{0: false, 2: true} {
		b := ledgertest.NewBench(t, protocol)
		lock(t, b, 1)
		enter(b, 4)
		m := proposal(b, polkaRound)
		m.Certificate, m.Vote = b.Certificate(m.Vote.Statement), b.Peers[0].Vote(m.Block.Statement(ledger.Prevote, 4))
		b.Deliver(m)
		require.Equal(t, overrides, b.Voted(m.Vote.Statement))
	}
}

// See tendermint/tendermint#1475.
func TestVotesBeforeTheirBlockCount(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	m := proposal(b, 0)
	b.Votes(m.Block.Statement(ledger.Confirm, 0), 1, 2)
	b.Votes(m.Vote.Statement, 1, 2)
	b.Deliver(m)
	require.Equal(t, m.Block.Digest, b.Tip().Digest)
}

func TestVotesAreRepeatedUntilHeightIsDecided(t *testing.T) {
	lossy, o := true, ledgertest.Calm(4)
	o.Drop = func(_, _ coterie.NodeID, m ledger.Message) bool { return lossy && m.Vote.Phase == ledger.Confirm }
	c := ledgertest.NewCluster(protocol, o)
	c.After(5*ledgertest.Timeout, func() { lossy = false })
	require.NoError(t, c.Commit("b", 1))
}

// See circlefin/malachite#956. Replica a never precommits. In each round it completes a polka only for the correct replica whose
// turn is furthest away. That replica then rejects the next proposal, unless the next proposer has learned of the polka.
func TestHiddenLockDoesNotStopOthers(t *testing.T) {
	o := ledgertest.Calm(4).With("a", func(r *ledger.Replica) coterie.Core { return &lockHider{Replica: r} })
	o.Drop = func(_, to coterie.NodeID, m ledger.Message) bool {
		return to == "d" && m.Block != nil && m.Vote.Round == 1
	}
	require.NoError(t, ledgertest.NewCluster(protocol, o).Commit("b", 1))
}

// lockHider sends nothing but a prevote for each proposal, and that only to the proposer.
type lockHider struct {
	*ledger.Replica
	out coterie.Outbox
}

func (h *lockHider) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	if m, ok := h.Decode(payload); ok && m.Block != nil && m.Vote.Phase != 0 {
		h.out.Send(from, ledger.Message{Vote: h.Vote(m.Vote.Statement)}.Encode())
	}
	return nil
}

func (h *lockHider) Ready() coterie.Ready { return h.out.Take() }

func TestSilentProposerCostsOneTimeout(t *testing.T) {
	for i := range 4 {
		c := ledgertest.NewCluster(protocol, ledgertest.Calm(4).With(ledgertest.ID(i), ledgertest.Silent))
		require.NoError(t, c.Commit(c.Correct[0], 12))
		require.Less(t, c.Elapsed(), 2*ledgertest.Timeout)
	}
}

func TestRepeatedVotesAndVotesForAnotherHeightChangeNothing(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	precommit := lock(t, b, 0).Statement(ledger.Confirm, 0)
	records := len(b.Records)
	b.Votes(precommit, 0, 0, 0)
	for _, precommit.Height = range []uint64{0, 2} {
		b.Votes(precommit, 0, 1, 2)
	}
	require.Zero(t, b.Tip().Height)
	require.Len(t, b.Records, records)
	require.EqualValues(t, 3, b.Metrics().Ignored)
}

func TestOneSignerNeitherFillsMemoryNorMovesRound(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	core, err := NewCore(Config(ledgertest.Configs(4)[3]))
	require.NoError(t, err)
	for turn := range uint64(3 * maxFuture) {
		require.NoError(t, core.Step(b.Now, "b", proposal(b, 1+4*turn).Encode()))
		core.Ready()
	}
	require.Len(t, core.replica.future[1], maxFuture)
	_, round := core.Round()
	require.Zero(t, round)
}

func TestVerifierRejectsWrongProposerAndFalsePolka(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	verifier, err := NewVerifier(Config(ledgertest.Configs(4)[0]))
	require.NoError(t, err)
	verify := func(m ledger.Message) error { return verifier.Verify("a", m.Encode()) }
	m := proposal(b, 1)
	require.NoError(t, verify(m))
	require.Error(t, verify(ledger.Message{Vote: b.Peers[0].Vote(m.Vote.Statement), Block: m.Block}))
	m.Certificate = b.Certificate(nilVote(ledger.Prevote, 0))
	require.Error(t, verify(m))
	m.Certificate.Digest = m.Block.Digest
	require.ErrorIs(t, verify(m), ErrProof)
}
