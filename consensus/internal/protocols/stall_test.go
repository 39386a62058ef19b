package protocols

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/quorum"
)

func TestMajorityReturnsFromUnmountedVolumes(t *testing.T) {
	for _, names := range []string{"abc", "abcde"} {
		onEach(t, both, names, func(c *cluster) {
			leader, followers := c.begin()
			own, unmounted := maps.Clone(c.disks), followers[:len(names)/2+1]
			c.wipe(unmounted...)
			time.Sleep(20 * time.Second)
			reason := fmt.Sprint(unmounted, " have empty or older disks, and the other voters are no quorum")
			require.Contains(c, c.report(leader).problem, reason)
			time.Sleep(time.Minute) // a restart may cause a shorter time without a leader
			require.Contains(c, c.warnings.String(), reason)

			c.disks = own
			for _, n := range append([]id{leader}, unmounted...) {
				c.stop(n)
				c.start(n)
				time.Sleep(3 * time.Second)
			}
			_, count := c.write()
			require.EqualValues(c, 2, count)
			for _, n := range c.InitialMembers {
				c.awaitRead(n)
				c.await("a healthy node", func() bool { return c.report(n) == report{} })
			}
		})
	}
}

func TestStatusNamesTheSilentVoters(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, followers := c.begin()
		c.stop(followers...)
		time.Sleep(10 * time.Second)
		require.Equal(c, fmt.Sprint(followers, " do not answer: start them, or check their addresses"), c.report(leader).problem)
	})
}

func TestLeaderThatCannotCommitGivesWay(t *testing.T) {
	onEach(t, both, "abcde", func(c *cluster) {
		leader, followers := c.begin()
		c.Network.Cut(leader, followers[0])
		c.Network.Cut(leader, followers[1])
		c.wipe(followers[2])
		c.write() // the leader reaches one healthy follower, which is a majority with the two that are cut off
	})
}

func TestReplacedDiskVotesAgain(t *testing.T) {
	onEach(t, both, "abcde", func(c *cluster) {
		leader, followers := c.begin()
		c.stop(followers[0])
		c.wipe(followers[1])
		c.awaitRead(followers[1])
		c.await("a proof", func() bool { return !c.report(followers[1]).lost })
		c.stop(leader)
		_, count := c.write()
		require.EqualValues(c, 2, count)
	})
}

func TestAddLearnerLeavesAVoterItsVote(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		leader, followers := c.begin()
		n := c.nodes[leader].(*raft.Node)
		require.NoError(c, n.AddLearner(c.Context(), followers[0], ""))
		require.NoError(c, n.AddLearner(c.Context(), followers[1], "elsewhere"))
		require.Equal(c, c.InitialMembers, n.Metrics().Members.Voters())
	})
}

const gap = 100_000_000

func TestRecoveryKeepsTheDataAndLeavesAGap(t *testing.T) {
	for _, survivors := range [][]id{{"a"}, {"a", "b"}} {
		onEach(t, both, "abcde", func(c *cluster) {
			c.begin()
			c.stop(c.InitialMembers[len(survivors):]...)
			time.Sleep(3 * time.Second)
			require.ErrorIs(c, c.nodes["a"].UnsafeRecover(c.Context(), "a", "e"), coterie.ErrNoQuorum)
			called := time.Now()
			require.NoError(c, c.nodes["a"].UnsafeRecover(c.Context(), survivors...))
			_, count := c.write()
			require.EqualValues(c, gap+2, count)
			require.Equal(c, called.UnixNano(), c.restoredAt.Load(), "leases begin again after the outage")

			c.stop(survivors...)
			c.start(append(survivors, "d")...) // d belongs to the previous cluster
			leader, _ := c.write()
			c.await("a rejection", func() bool { return strings.Contains(c.warnings.String(), "two groups that do not mix") })
			c.stop("d")
			delete(c.disks, "e")
			c.join = true
			c.start("e")
			c.add(leader, survivors, "e")
			c.awaitRead("e")
			count, _ = call(c.nodes["e"].Read, 0)
			require.EqualValues(c, gap+3, count)
		})
	}
}

func (c *cluster) add(leader id, current []id, added id) {
	if n, ok := c.nodes[leader].(*raft.Node); ok {
		require.NoError(c, n.Reconfigure(c.Context(), raft.Change{Set: []raft.Member{{ID: added}}}))
		return
	}
	members := []paxos.Member{{ID: added}}
	for _, n := range current {
		members = append(members, paxos.Member{ID: n})
	}
	require.NoError(c, c.nodes[leader].(*paxos.Node).Reconfigure(c.Context(), members...))
}

func TestRecoveryOfAWorkingClusterIsRejected(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.begin()
		for _, n := range c.InitialMembers {
			err := c.nodes[n].UnsafeRecover(c.Context(), n)
			require.True(c, errors.Is(err, raft.ErrBusy) || errors.Is(err, paxos.ErrBusy), "%v", err)
		}
		_, count := c.write()
		require.EqualValues(c, 2, count)
	})
}

func TestRecoveryTakesTheValuesThatOnlyAnotherSurvivorHasAccepted(t *testing.T) {
	onEach(t, "paxos", "abcde", func(c *cluster) {
		leader, f := c.begin()
		c.stop(f[0], f[1])
		c.write()
		c.stop(leader, f[2])
		c.start(f[0])
		require.NoError(c, c.nodes[f[0]].UnsafeRecover(c.Context(), f[0]))
		_, count := c.write()
		require.EqualValues(c, gap+3, count)
	})
}

func TestInterruptedRecoveryCanBeRepeated(t *testing.T) {
	for _, victim := range []id{"a", "b"} {
		for after := 2900 * time.Millisecond; after < 4*time.Second; after += 100 * time.Millisecond {
			onEach(t, "paxos", "abcde", func(c *cluster) {
				c.begin()
				c.stop("c", "d", "e")
				ctx, cancel := context.WithTimeout(c.Context(), after)
				defer cancel()
				_ = c.nodes["a"].UnsafeRecover(ctx, "a", "b")
				c.stop(victim)
				time.Sleep(10 * time.Second)
				c.start(victim)
				require.NoError(c, c.nodes["a"].UnsafeRecover(c.Context(), "a", "b"))
				_, count := c.write()
				require.Contains(c, []uint64{gap + 2, 2*gap + 2}, count)
			})
		}
	}
}

// The witness has missed the proof of the new disk, which has acknowledged a write since.
func TestOldVerdictDoesNotBringBackAFormerDisk(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		leader, followers := c.begin()
		replaced, witness, previous := followers[0], followers[1], c.disks[followers[0]]
		older := new(disk)
		require.NoError(c, c.disks[leader].journal.Replay(func(record []byte) error { return older.journal.Append(record) }))
		c.stop(leader)
		c.start(leader)
		if next, _ := c.write(); next != leader {
			time.Sleep(time.Second)
			require.NoError(c, c.nodes[next].(*raft.Node).TransferLeadership(c.Context(), leader))
			c.write()
		}
		c.Network.Cut(leader, witness)
		c.wipe(replaced)
		time.Sleep(300 * time.Millisecond)
		c.Network.Cut(replaced, witness)
		c.Network.Heal(leader, witness)
		c.await("a proof", func() bool { return !c.report(replaced).lost })
		c.Network.Cut(leader, witness)
		c.write()
		c.stop(leader, replaced)
		c.disks[leader], c.disks[replaced] = older, previous
		for _, n := range []id{leader, replaced} {
			c.Network.Heal(n, witness)
			c.start(n)
			time.Sleep(10 * time.Second)
		}
		require.Contains(c, c.report(witness).problem, "the other voters are no quorum")
	})
}

// Two nodes elect, so there is always a leader. It needs four nodes to commit.
func TestRecoveryDoesNotTrustALeaderWithoutItsQuorum(t *testing.T) {
	onEach(t, "paxos", "abcde", func(c *cluster) {
		c.quorums = func(members []id) (quorum.ReadWrite, error) { return quorum.FlexiblePaxos(4, members...) }
		_, followers := c.begin()
		c.wipe(followers[:2]...)
		time.Sleep(time.Minute)
		require.Contains(c, c.warnings.String(), "the other voters are no quorum")
		require.NoError(c, c.nodes[followers[2]].UnsafeRecover(c.Context(), c.InitialMembers...))
		_, count := c.write()
		require.EqualValues(c, gap+2, count)
	})
}
