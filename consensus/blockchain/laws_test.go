package blockchain

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/host"
)

// See CVE-2012-2459.
func TestMerkleTreeDoesNotDoubleOddLeaf(t *testing.T) {
	var list [][]byte
	for n := range 18 {
		list = append(list, []byte{byte(n)})
		root := MerkleRoot(list)
		require.NotEqual(t, root, MerkleRoot(append(slices.Clip(list), list[n])))
		for i, transaction := range list {
			require.True(t, must(Prove(list, i)).Verify(root, transaction))
			require.False(t, must(Prove(list, i)).Verify(root, []byte{byte(i + 1)}))
		}
		_, err := Prove(list, n+1)
		require.Error(t, err)
	}
	left, right := leafHash(list[0]), leafHash(list[1])
	require.NotEqual(t, MerkleRoot(list[:2]), MerkleRoot([][]byte{slices.Concat(left[:], right[:])}))
}

// The oracle follows the race block by block, and ends with the gambler's ruin.
func TestDoubleSpendIsExact(t *testing.T) {
	var race func(q float64, n, honest, secret int) float64
	race = func(q float64, n, honest, secret int) float64 {
		if secret > n || honest == n {
			return math.Pow(q/(1-q), float64(n+1-secret))
		}
		return q*race(q, n, honest, secret+1) + (1-q)*race(q, n, honest+1, secret)
	}
	for _, q := range []float64{0.001, 0.1, 0.3, 0.49} {
		for n := range 8 {
			require.InEpsilon(t, race(q, n, 0, 1), must(DoubleSpend(q, n)), 1e-9)
		}
	}
	require.Zero(t, must(DoubleSpend(0, 3)))
	require.Equal(t, 1.0, must(DoubleSpend(0.5, 1000)))
	require.InDelta(t, math.Erfc(0.2), must(DoubleSpend(0.499, 10_000)), 0.001, "the normal approximation")
	for _, q := range []float64{-1, 2, math.NaN()} {
		_, err := DoubleSpend(q, 1)
		require.Error(t, err)
	}
}

func TestSlotsFollowStake(t *testing.T) {
	stake := Stake{"a": 0, "b": 1, "c": 0, "d": 3, "e": 6}
	producer, slots := must(stake.Schedule("main")), map[coterie.NodeID]int{}
	for slot := range uint64(10_000) {
		slots[producer(slot)]++
	}
	for id, share := range stake {
		require.InDelta(t, 1000*share, slots[id], 70*float64(share))
	}
}

func TestDelegatesAreElectedByStakeNotByHeads(t *testing.T) {
	d := Delegated{Stake{"a": 5, "b": 1, "c": 1, "d": 2}, map[coterie.NodeID]coterie.NodeID{"a": "z", "b": "y", "c": "y", "d": "x"}, 2}
	require.Equal(t, []coterie.NodeID{"z", "x"}, must(d.Delegates()))
}

func vote(source, target uint64, block byte) Vote {
	return Vote{Validator: "a", Source: source, Target: target, Block: Hash{block}}.Signed("main", keys[0].Key)
}

// See ChainSafe/lodestar#2869.
func TestSlasherFindsSurroundVotesBothWaysAndAfterRestart(t *testing.T) {
	first := vote(2, 5, 0)
	for second, guilty := range map[Vote]bool{
		vote(3, 4, 0): true, vote(1, 6, 0): true, vote(2, 5, 1): true, vote(3, 5, 0): true,
		first: false, vote(2, 6, 0): false, vote(2, 4, 0): false, vote(3, 6, 0): false, vote(1, 4, 0): false, vote(5, 6, 0): false,
	} {
		cfg := SlasherConfig{Chain: "main", Keys: keys[0].Keys, Journal: new(host.MemoryJournal)}
		running := must(NewSlasher(cfg))
		require.Nil(t, must(running.Observe(first)))
		for _, s := range []*Slasher{running, must(NewSlasher(cfg))} {
			evidence := must(s.Observe(second))
			require.Equal(t, guilty, evidence != nil, "%d to %d", second.Source, second.Target)
			if guilty {
				require.NoError(t, evidence.Verify("main", cfg.Keys))
			}
		}
	}
}

func TestFalseEvidenceIsAnError(t *testing.T) {
	first, forged, other := vote(2, 5, 0), vote(3, 6, 0), vote(3, 4, 0)
	forged.Target, other.Validator = 4, "b"
	for _, second := range []Vote{first, forged, vote(4, 3, 0), other.Signed("main", keys[1].Key), forged.Signed("test", keys[0].Key)} {
		require.ErrorIs(t, Evidence{first, second}.Verify("main", keys[0].Keys), ErrEvidence)
	}
	require.ErrorIs(t, Evidence{first, vote(3, 4, 0)}.Verify("main", nil), ErrEvidence)
}

func TestFullSlasherRejectsVotesButStillFindsEvidence(t *testing.T) {
	s := must(NewSlasher(SlasherConfig{Chain: "main", Keys: keys[0].Keys, MaxVotes: 1}))
	require.Nil(t, must(s.Observe(vote(1, 2, 0))))
	_, err := s.Observe(vote(2, 3, 0))
	require.ErrorIs(t, err, coterie.ErrOverloaded)
	require.NotNil(t, must(s.Observe(vote(0, 3, 0))))
}
