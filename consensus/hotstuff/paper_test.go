package hotstuff

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/ledgertest"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

func confirm(b *ledger.Block) ledger.Statement { return b.Statement(ledger.Confirm, b.Round) }

// proposal returns a leader's proposal of a child of parent, which may be nil.
func proposal(b *ledgertest.Bench, view uint64, parent *ledger.Block, command string) (m ledger.Message) {
	if parent != nil {
		m.Certificate = b.Certificate(confirm(parent))
	}
	m.Block = b.NewBlock(m.Certificate.Height+1, view, m.Certificate.Digest, b.Requests(command))
	m.Vote = b.Peers[view%4].Vote(confirm(m.Block))
	return m
}

// extend brings the replica into a view, and delivers a proposal.
func extend(b *ledgertest.Bench, view uint64, parent *ledger.Block, command string) *ledger.Block {
	b.Votes(ledger.Statement{Phase: ledger.Wish, Round: view}, 0, 1)
	m := proposal(b, view, parent, command)
	b.Deliver(m)
	return m.Block
}

// See relab/hotstuff#106.
func TestCommitsGoOnWithinFPlusOneViewsWhicheverReplicaIsSilent(t *testing.T) {
	for i := range 4 {
		o, client := ledgertest.Calm(4).With(ledgertest.ID(i), ledgertest.Silent), ledgertest.ID((i+2)%4)
		c := ledgertest.NewCluster(protocol, o)
		require.NoError(t, c.Commit(client, 10))
		require.LessOrEqual(t, c.Replicas[client].Tip().Round, uint64(1))
	}
	c := ledgertest.NewCluster(protocol, ledgertest.Calm(7))
	c.Crash("a")
	c.Crash("b")
	require.NoError(t, c.Commit("g", 3))
	require.EqualValues(t, 2, c.Replicas["g"].Tip().Round)
}

func TestCertificateOfAnAbandonedBlockIsNoFork(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	abandoned := extend(b, 0, nil, "x")
	var last *ledger.Block
	for range 4 {
		last = extend(b, 1, last, "y")
	}
	require.EqualValues(t, 1, b.Tip().Height)
	b.Deliver(ledger.Message{Certificate: b.Certificate(confirm(abandoned))})
	require.Zero(t, b.Metrics().Diverged)
	b.Deliver(ledger.Message{Certificate: b.Certificate(confirm(proposal(b, 2, nil, "z").Block))})
	require.EqualValues(t, 1, b.Metrics().Diverged)
}

func TestVoteIsDurableBeforeItLeaves(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	require.True(t, b.Voted(confirm(extend(b, 0, nil, "x"))))
	b.Restart()
	require.False(t, b.Voted(confirm(extend(b, 0, nil, "y"))))
}

func TestLockSurvivesRestartAndYieldsOnlyToHigherCertificate(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	extend(b, 0, extend(b, 0, extend(b, 0, nil, "locked"), ""), "")
	b.Restart()
	rival := extend(b, 1, nil, "rival")
	require.False(t, b.Voted(confirm(rival)))
	b.Hold(rival)
	require.True(t, b.Voted(confirm(extend(b, 1, rival, ""))))
}

func TestOnlyThreeCertifiedBlocksOfOneViewCommit(t *testing.T) {
	committed := func(views ...uint64) uint64 {
		b := ledgertest.NewBench(t, protocol)
		var last *ledger.Block
		for _, view := range views {
			last = extend(b, view, last, "x")
		}
		return b.Tip().Height
	}
	require.Zero(t, committed(0, 0, 0), "the last block has no certificate")
	require.EqualValues(t, 1, committed(0, 0, 0, 0))
	require.Zero(t, committed(0, 1, 1, 1))
	require.EqualValues(t, 2, committed(0, 1, 1, 1, 1))
}

func TestMessagesOfACommitGrowLinearly(t *testing.T) {
	for _, n := range []int{4, 7, 16} {
		o := ledgertest.Calm(n)
		o.SnapshotBytes = 1 << 20
		c := ledgertest.NewCluster(protocol, o)
		require.NoError(t, c.Commit("a", 5))
		before := c.Stats().Sent
		require.NoError(t, c.Commit("a", 10))
		each := float64(c.Stats().Sent-before) / 10
		t.Logf("%d replicas: %.1f messages a commit", n, each)
		require.LessOrEqual(t, each, float64(8*(n-1)))
	}
}

func TestReplicaThatWasCutOffKeepsLeaderAndVotesAgain(t *testing.T) {
	c := ledgertest.NewCluster(protocol, ledgertest.Calm(4))
	c.Partition([]coterie.NodeID{"d"})
	require.ErrorIs(t, c.Commit("d", 1), sim.ErrLimit)
	c.Heal()
	c.Crash("c")
	require.NoError(t, c.Commit("d", 1))
	require.Zero(t, c.Replicas["d"].Tip().Round)
}

func TestVerifierRejectsProposalWithWrongLeaderOrParent(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	verifier, err := NewVerifier(Config(ledgertest.Configs(4)[0]))
	require.NoError(t, err)
	good := proposal(b, 0, proposal(b, 0, nil, "x").Block, "y")
	require.NoError(t, verifier.Verify("a", good.Encode()))
	for _, bad := range []ledger.Message{
		{Vote: b.Peers[1].Vote(good.Vote.Statement), Certificate: good.Certificate, Block: good.Block},
		{Vote: good.Vote, Block: good.Block},
		{Vote: good.Vote, Certificate: b.Certificate(confirm(proposal(b, 0, nil, "z").Block)), Block: good.Block},
	} {
		require.ErrorIs(t, verifier.Verify("a", bad.Encode()), wire.ErrMalformed)
	}
}

func TestEarlyProposalsAreBounded(t *testing.T) {
	b := ledgertest.NewBench(t, protocol)
	core, err := NewCore(Config(ledgertest.Configs(4)[3]))
	require.NoError(t, err)
	for i := range 2 * maxEarly {
		require.NoError(t, core.Step(b.Now, "b", proposal(b, 1, nil, strconv.Itoa(i)).Encode()))
	}
	require.Len(t, core.replica.early, maxEarly)
	require.Zero(t, core.View())
}
