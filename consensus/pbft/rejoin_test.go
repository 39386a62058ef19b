package pbft

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// stabilize delivers the checkpoints of a, b and d.
func (b *bench) stabilize(seq uint64, d digest) {
	for _, peer := range []int{0, 1, 3} {
		b.sendVote(kindCheckpoint, peer, 0, seq, d)
	}
}

func TestRejoiningReplicaVotesOnlyBeyondItsForgottenVotes(t *testing.T) {
	b := newBench(t, "c")
	b.cfg.Rejoin, b.records = true, nil
	b.start()
	probe := b.core.own.sent[0].request
	const probeSeq, horizon = 8, 8 + 4
	for seq := uint64(1); seq <= horizon; seq++ {
		require.True(t, b.core.Metrics().Rejoining, "before %d", seq)
		require.Zero(t, b.count(kindPrepare, nil)+b.count(kindCommit, nil)+b.count(kindViewChange, nil))
		x := b.batchOf(seq, "x")
		if seq == probeSeq {
			x = newBatch([]*request{probe})
		}
		b.decide(seq, x, 1, 3)
		if seq%2 == 0 {
			b.stabilize(seq, b.core.state.digest())
		}
	}
	require.False(t, b.core.Metrics().Rejoining)
	require.Equal(t, 3, b.count(kindViewChange, func(m *message) bool { return m.change.view == 1 && m.change.stable == horizon }))

	b.cfg.Rejoin = false
	b.start()
	b.prePrepare(horizon+1, b.batchOf(horizon+1, "y"))
	require.Zero(t, b.count(kindPrepare, nil), "it may have promised to leave view 0")
	require.EqualValues(t, horizon, b.core.stable.seq)
}

// The harness fails if a replica signs two votes for one view and number.
func TestEachReplicaIsReplacedInTurn(t *testing.T) {
	c := newCluster(options{nodes: 4, seed: 1})
	for i := range 3 {
		c.w.After(0, func() { c.client(i) })
	}
	for _, id := range []coterie.NodeID{"a", "d", "c", "b"} {
		require.NoError(t, c.w.Run(time.Second))
		c.w.Crash(id)
		c.w.Wipe(id)
		c.cfg.Rejoin = true
		c.w.Restart(id)
		require.True(t, c.cores[id].Metrics().Rejoining)
		require.NoError(t, c.w.RunUntil(func() bool { return !c.cores[id].Metrics().Rejoining }, 10*time.Second), id)
	}
	c.quiet = true
	require.NoError(t, c.recovers())
	require.NoError(t, c.linearizable())
	c.w.Crash("a") // now the replica that came last must vote
	c.honest = c.ids[1:]
	require.NoError(t, c.recovers())
}

func TestOnlyAQuorumProvesAFork(t *testing.T) {
	for _, late := range []bool{false, true} {
		b := newBench(t, "c")
		b.decide(1, b.batchOf(1, "x"), 1, 3)
		if !late {
			b.decide(2, b.batchOf(2, "y"), 1, 3)
		}
		b.sendVote(kindCheckpoint, 0, 0, 2, digest{1})
		require.Zero(t, b.core.Metrics().Diverged)
		b.stabilize(2, digest{1})
		if late {
			y := b.batchOf(2, "y")
			var proof certificate
			for _, peer := range []int{0, 1, 3} {
				proof = append(proof, b.vote(kindCommit, peer, 0, 2, y.digest))
			}
			b.step(0, appendDecided([]byte{format, byte(kindDecided)}, []decided{{y, proof}}))
		}
		require.Contains(t, b.events, forked{2})
	}
}

func TestJournalNamesItsOwner(t *testing.T) {
	b := newBench(t, "b")
	require.EqualValues(t, uint64(0x04b8052514000000), b.signers[0].owner(), "the format must not change")
	staging := b.cfg
	staging.Group = "staging"
	stranger, err := NewCore(staging)
	require.NoError(t, err)
	require.ErrorIs(t, stranger.Replay(b.records[0]), errOtherGroup)
	require.ErrorIs(t, b.signers[0].Replay(b.records[0]), errOtherReplica)

	// An earlier release has started on a journal that ended with the owner.
	b.records = slices.Replace(b.records, 1, 2, wire.AppendUvarint([]byte{format, byte(kindIncarnation)}, b.core.owner()+1))
	b.start()
	require.Equal(t, b.core.owner()+2, b.core.incarnation)
	require.Less(t, b.core.incarnation, uint64(maxSeq))
}
