package protocols

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

func (g *group) startAll() {
	for _, id := range g.InitialMembers {
		g.start(id, new(tally))
	}
}

func (g *group) requireDistinct(uniques []string) {
	g.Helper()
	require.NotContains(g, uniques, "0")
	require.Len(g, slices.Compact(slices.Sorted(slices.Values(uniques))), len(uniques))
}

// A silent replica looks like a replica of an earlier release.
func TestByzantineEntriesHaveAUniqueOnceAllReplicasAnnounce(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		g.snapshotBytes = 1000
		a, b, c := g.start("a", new(tally)), g.start("b", new(tally)), g.start("c", new(tally))
		time.Sleep(3 * time.Second)
		require.Equal(g, []string{"0"}, g.write(a, 1))
		d := g.start("d", new(tally))
		time.Sleep(3 * time.Second)
		uniques := append(g.write(a, 4), g.write(b, 4)...)
		require.NoError(g, errors.Join(c.Close(), d.Close()))
		g.requireDistinct(append(uniques, g.write(g.start("c", new(tally)), 1)...))
	})
}

// proposeRaw passes by the driver, as a faulty replica can.
func (g *group) proposeRaw(m *member, command []byte) {
	var err error
	switch n := m.node.(type) {
	case *pbft.Node:
		err = n.Do(g.Context(), func(now time.Time, core *pbft.Core) { core.Propose(now, 1<<40, command) })
	case *hotstuff.Node:
		err = n.Do(g.Context(), func(now time.Time, core *hotstuff.Core) { core.Propose(now, 1<<40, command) })
	case *tendermint.Node:
		err = n.Do(g.Context(), func(now time.Time, core *tendermint.Core) { core.Propose(now, 1<<40, command) })
	}
	require.NoError(g, err)
	time.Sleep(time.Second)
}

// The two last epochs would give the entries that follow them one Unique, because their indexes differ by 2.
func TestNoChoiceOfEpochsRepeatsAUnique(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		g.startAll()
		time.Sleep(2 * time.Second)
		uniques := g.write(g.members["b"], 1)
		for _, epoch := range []uint64{1 << 48, 1 << 48, 1002, 1000} {
			g.proposeRaw(g.members["d"], wire.AppendUint64(wire.AppendUint64([]byte{6}, 0), epoch))
			uniques = append(uniques, g.write(g.members["b"], 1)...)
		}
		g.requireDistinct(uniques)
	})
}

func TestAlignedEpochLeavesRoomForTheIndex(t *testing.T) {
	for random, want := range map[uint64]uint64{0: 1 << 48, 1<<48 - 1: 1 << 48, 5<<48 + 1: 5 << 48, 1 << 63: 1 << 48, 1<<64 - 1: 1<<63 - 1<<48} {
		require.Equal(t, want, replica.AlignedEpoch(random))
		require.Equal(t, want, replica.AlignedEpoch(want))
	}
}

func TestEPaxosMemberWithoutApplyUniqueStops(t *testing.T) {
	onEach(t, "epaxos", "a", func(g *group) {
		a := g.start("a", new(tally))
		g.write(a, 1)
		require.NoError(g, a.Close())
		n, err := epaxos.Start(epaxos.Config{
			ID: "a", Peers: map[coterie.NodeID]string{"a": ""}, Transport: a.link, Journal: a.journal, Snapshots: a.files,
			StateMachine: struct{ epaxos.StateMachine }{conflicting{new(tally)}},
		})
		require.NoError(g, err)
		<-n.Done()
		require.ErrorContains(g, n.Close(), "ApplyUnique")
	})
}
