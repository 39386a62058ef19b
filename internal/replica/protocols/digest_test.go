package protocols

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/primarybackup"
)

func (g *group) compareAt(id coterie.NodeID) error {
	return g.members[id].node.(interface{ CompareStates(context.Context) error }).CompareStates(g.Context())
}

func (g *group) diverged(id coterie.NodeID) uint64 {
	switch n := g.members[id].node.(type) {
	case *raft.Node:
		return n.Metrics().Diverged
	case *chain.Node:
		return n.Metrics().Diverged
	case *primarybackup.Node:
		return n.Metrics().Diverged
	case *paxos.Node:
		m, _ := n.Metrics(g.Context())
		return m.Diverged
	case *pbft.Node:
		m, _ := n.Metrics(g.Context())
		return m.Diverged
	case *hotstuff.Node:
		m, _ := n.Metrics(g.Context())
		return m.Diverged
	}
	m, _ := g.members[id].node.(*tendermint.Node).Metrics(g.Context())
	return m.Diverged
}

// slow is a tally whose snapshots take a second, or fail.
type slow struct {
	*tally
	err error
}

func (m slow) Snapshot() (func(io.Writer) error, error) {
	write, _ := m.tally.Snapshot()
	return func(w io.Writer) error {
		time.Sleep(time.Second)
		return write(w)
	}, m.err
}

// The digest of the follower comes after the digest of the leader, and the log goes on meanwhile.
func TestFollowerThatDiffersSaysSo(t *testing.T) {
	onEach(t, "raft paxos chain primarybackup", "abcde", func(g *group) {
		for _, id := range g.InitialMembers {
			g.start(id, new(tally))
		}
		time.Sleep(10 * time.Second)
		require.NoError(g, errors.Join(g.members["d"].Close(), g.members["e"].Close())) // so that neither leads
		time.Sleep(10 * time.Second)
		leader := g.members["a"].node.(coterie.Replica).Status().Leader
		odd, late := g.start("d", slow{&tally{state: tallyState{Count: 1}}, nil}), g.start("e", slow{new(tally), nil})
		time.Sleep(10 * time.Second)
		g.write(g.members[leader], 3)
		require.ErrorIs(g, g.compareAt("d"), coterie.ErrNotLeader)
		require.NoError(g, g.compareAt(leader))
		g.write(g.members[leader], 3)
		time.Sleep(2 * time.Second)
		require.Equal(g, "6", g.read(g.members[leader]), "the state machine sees no entry of the comparison")
		require.Contains(g, odd.log.String(), "replica=d peer="+leader)
		require.Contains(g, late.log.String(), "the states are equal")
		for _, id := range g.InitialMembers {
			require.Equal(g, map[coterie.NodeID]uint64{"d": 1}[id], g.diverged(id), id)
		}
	})
}

func TestComparisonWithoutADigestFails(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		g.write(g.start("a", slow{new(tally), errBad}), 1)
		require.ErrorIs(g, g.compareAt("a"), errBad)
	})
}

func TestByzantineReplicasNameTheOneThatDiffers(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		g.snapshotBytes = 2000
		for id, count := range map[coterie.NodeID]int{"a": 0, "b": 0, "c": 0, "d": 1} {
			g.start(id, &tally{state: tallyState{Count: count}})
		}
		require.NoError(g, g.compareAt("d"))
		time.Sleep(2 * time.Second)
		for id, m := range g.members {
			require.Contains(g, m.log.String(), "replica=d")
			require.NotRegexp(g, "replica=[abc]", m.log.String())
			require.Positive(g, g.diverged(id))
		}
	})
}
