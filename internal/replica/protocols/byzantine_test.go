package protocols

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/host"
)

// meet starts all replicas, and lets them store each other's directories.
func (g *group) meet() {
	g.startAll()
	time.Sleep(2 * time.Second)
	g.write(g.members["a"], 1)
}

// wipe stops replicas, and empties their directories.
func (g *group) wipe(ids ...coterie.NodeID) {
	for _, id := range ids {
		g.crash(id)
		g.members[id].journal, g.members[id].files = new(host.MemoryJournal), new(countedFiles)
	}
}

// restartFromCopy restarts a replica, and returns a copy of its journal from before.
func (g *group) restartFromCopy(id coterie.NodeID) *host.MemoryJournal {
	g.crash(id)
	older := new(host.MemoryJournal)
	require.NoError(g, g.members[id].journal.Replay(func(record []byte) error { return older.Append(record) }))
	g.start(id, new(tally))
	time.Sleep(2 * time.Second)
	return older
}

func (g *group) requireNoCommit(m *member) {
	g.Helper()
	ctx, cancel := context.WithTimeout(g.Context(), 5*time.Second)
	defer cancel()
	_, err := m.Propose(ctx, []byte("x"))
	require.ErrorIs(g, err, context.DeadlineExceeded)
}

// The replica d misses a write. With the two empty replicas it would be a quorum, and commit another history.
func TestTwoEmptyDisksDoNotForkTheHistory(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		g.snapshotBytes = 1000
		g.meet()
		g.write(g.members["a"], 8) // d releases its first records
		g.crash("d")
		g.write(g.members["a"], 1)
		g.crash("a")
		g.wipe("b", "c")
		b, _, d := g.start("b", new(tally)), g.start("c", new(tally)), g.start("d", new(tally))
		g.requireNoCommit(b)
		require.Contains(g, d.log.String(), "peer has lost its disk")
		require.Contains(g, b.log.String(), "Lost disks in other groups")

		g.start("a", new(tally))
		time.Sleep(3 * time.Second)
		for _, id := range []coterie.NodeID{"b", "c"} {
			g.crash(id)
			g.members[id].accept = true
			g.start(id, new(tally))
		}
		require.Contains(g, []string{"10", "11"}, g.read(d), "the operator accepts the loss; the rejected write may follow")
	})
}

func TestByzantineReplicaVotesAgainAfterItsProof(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		g.meet()
		older := g.restartFromCopy("c")
		g.crash("d")
		g.crash("c")
		g.members["c"].journal = older
		c := g.start("c", new(tally))
		g.requireNoCommit(g.members["b"])

		g.start("d", new(tally))
		time.Sleep(5 * time.Second)
		g.wipe("a")
		g.write(c, 1)
		g.start("a", new(tally))
		time.Sleep(5 * time.Second)
		g.crash("b")
		g.write(c, 1)
		require.Equal(g, "4", g.read(g.members["a"]))
		require.Contains(g, c.log.String(), "has rejoined")
	})
}

// Only b has met the later start of a, so to a it looks like a Byzantine node.
func TestOneAccuserStopsNoVote(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		g.meet()
		g.crash("c")
		g.crash("d")
		older := g.restartFromCopy("a")
		g.crash("a")
		g.members["a"].journal = older
		a := g.start("a", new(tally))
		time.Sleep(2 * time.Second)
		require.Contains(g, a.log.String(), "peer knows a later directory")
		g.crash("b")
		g.start("c", new(tally))
		g.start("d", new(tally))
		g.write(a, 1)
		if n, ok := a.node.(*pbft.Node); ok {
			m, err := n.Metrics(g.Context())
			require.NoError(g, err)
			require.False(g, m.Rejoining)
		}
	})
}

func TestOneReplicaCannotSetTheLimitsOfSessions(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		g.snapshotBytes = 1000
		g.member("d").driver.MaxSessions = 1
		g.meet()
		g.crash("b")
		g.write(g.members["a"], 20)
		b := g.start("b", new(tally)) // it gets the limits from a snapshot
		open := func(m *member) *consensus.Session {
			s, err := consensus.NewSession(g.Context(), m.node.(consensus.Replica))
			require.NoError(g, err)
			return s
		}
		g.read(b)
		first := open(b)
		open(g.members["d"])
		limits := wire.AppendUvarint(wire.AppendUint64([]byte{8}, 0), uint64(time.Hour))
		g.proposeRaw(g.members["d"], append(limits, 1, 1))
		_, err := first.Propose(g.Context(), []byte("x"))
		require.NoError(g, err)

		for _, id := range []coterie.NodeID{"a", "c", "d"} {
			g.crash(id)
			g.members[id].driver.MaxSessions = 1
			g.start(id, new(tally))
		}
		time.Sleep(3 * time.Second)
		open(g.members["c"])
		_, err = first.Propose(g.Context(), []byte("x"))
		require.ErrorIs(g, err, consensus.ErrSessionExpired, "a quorum can set them")
	})
}

// The replica b has heard that a quorum has its limits. Then c stops, and d, whose limits differ, must vote.
func TestReplicaWithOtherLimitsOfSessionsBlocksNoWrite(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		g.member("d").driver.MaxSessions = 1
		g.meet()
		g.crash("c")
		g.write(g.members["b"], 2)
	})
}

// Both incarnations begin with a read, so their first requests differ only in the number of the incarnation.
func TestOldRequestAnswersNoReadOfAWipedReplica(t *testing.T) {
	onEach(t, byzantine, "abcd", func(g *group) {
		g.meet()
		g.read(g.members["d"])
		g.wipe("d")
		for range 3 {
			_, err := patiently(g.members["a"].Propose, strings.Repeat("x", 400_000))
			require.NoError(g, err)
		}
		require.Equal(g, "4", g.read(g.start("d", new(tally))))
	})
}

func TestReadsAloneDoNotFillTheJournal(t *testing.T) {
	testsize.Long(t)
	onEach(t, byzantine, "abcd", func(g *group) {
		g.snapshotBytes = 2000
		g.meet()
		a, sizes := g.members["a"], make([]int, 60)
		for i := range sizes {
			g.read(a)
			synctest.Wait()
			require.NoError(g, a.journal.Replay(func(record []byte) error { sizes[i] += len(record); return nil }))
		}
		require.Less(g, slices.Min(sizes[40:]), 20_000, "the size swings between two snapshots: %v", sizes)
	})
}

func TestVotesThatOvertakeTheHandshakesAreNotLost(t *testing.T) {
	onEach(t, "pbft tendermint", "abcd", func(g *group) {
		g.meet()
		time.Sleep(time.Second) // the record of the last commit follows within a timeout
		for _, id := range g.InitialMembers {
			require.NoError(g, g.members[id].Close())
		}
		g.startAll()
		begun := time.Now()
		g.write(g.members["a"], 1)
		require.Less(g, time.Since(begun), 100*time.Millisecond)
	})
}
