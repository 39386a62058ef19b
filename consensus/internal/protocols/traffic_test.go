package protocols

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
)

func TestLongestCommandPassesShortPayloads(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.limit, c.jitter = 4<<10, 2*time.Millisecond
		leader, followers := c.begin()
		_, err := call(c.nodes[leader].Propose, 1<<20)
		require.NoError(c, err)
		c.wipe(followers[0])
		c.awaitRead(followers[0])
	})
}

// A Core without its Node announces no more than release 3 does.
func TestCommandThatCannotReachAnOutdatedMemberIsRejectedAlone(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.limit = 8 << 10
		var core consensus.Core
		core, err := raft.NewCore(raft.Config{ID: "c", Voters: c.Voters(), Seed: 9, ElectionTimeout: time.Hour})
		if c.Protocol == "paxos" {
			core, err = paxos.NewCore(paxos.Config{ID: "c", Voters: c.Voters(), Seed: 9, ElectionTimeout: time.Hour})
		}
		require.NoError(c, err)
		d, app := c.plug("c")
		old, err := consensus.Start(core, consensus.Config{Transport: c.links["c"], Journal: &d.journal, Snapshots: &d.snapshots, StateMachine: app})
		require.NoError(c, err)
		defer old.Close()
		c.start("a", "b")
		leader, _ := c.write()
		_, err = call(c.nodes[leader].Propose, c.limit)
		require.ErrorIs(c, err, coterie.ErrTooLarge)
		require.ErrorContains(c, err, "c joins no fragments")
		count, err := call(c.nodes[leader].Propose, c.limit-300)
		require.NoError(c, err)
		require.EqualValues(c, 2, count)

		require.NoError(c, errors.Join(old.Close(), c.links["c"].Close()))
		c.start("c")
		c.awaitRead("c")
		_, err = call(c.nodes[leader].Propose, c.limit)
		require.NoError(c, err)
	})
}

func TestReorderingCostsFewBytes(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		const commands, size = 2000, 1 << 10
		c.jitter = 2 * time.Millisecond
		leader, _ := c.begin()
		c.bytes.Store(0)
		var writers sync.WaitGroup
		for range commands {
			writers.Go(func() {
				if _, err := call(c.nodes[leader].Propose, size); err != nil {
					c.Error(err)
				}
			})
			time.Sleep(100 * time.Microsecond)
		}
		writers.Wait()
		ratio := float64(c.bytes.Load()) / (2 * commands * size)
		c.Logf("%.2f times the bytes of the commands", ratio)
		require.Less(c, ratio, 1.5)
	})
}

func TestFirstElectionTakesFewMessages(t *testing.T) {
	for seed := range uint64(10) {
		onEach(t, "raft", "abc", func(c *cluster) {
			c.seed, c.jitter = 3*seed, time.Nanosecond
			c.start(c.InitialMembers...)
			for !slices.ContainsFunc(c.InitialMembers, func(n id) bool { return c.nodes[n].Status().Leader == n }) {
				time.Sleep(300 * time.Microsecond)
			}
			c.Log(c.messages.Load(), "messages")
			require.LessOrEqual(c, c.messages.Load(), int64(30))
		})
	}
}

func TestGroupFallsQuietWithoutANodeAndWakesForIt(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		c.quiesce = time.Second
		leader, _ := c.begin()
		c.stop(leader)
		c.write()
		time.Sleep(time.Minute)
		c.messages.Store(0)
		time.Sleep(time.Minute)
		require.Less(c, c.messages.Load(), int64(100))
		c.start(leader)
		c.awaitRead(leader)
	})
}

// The response to a candidate takes longer than an election timeout.
func TestElectionAfterALongCommandOnAThinLink(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.limit, c.delay, c.jitter = 1400, 150*time.Millisecond, time.Nanosecond
		leader, _ := c.begin()
		_, err := c.nodes[leader].Propose(c.Context(), make([]byte, 200<<10))
		require.NoError(c, err)
		c.stop(leader)
		c.write()
	})
}
