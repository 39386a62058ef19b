package protocols

import (
	"context"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

func (c *cluster) proposer(n id) *consensus.Proposer { return consensus.NewProposer(c.nodes[n]) }

func (c *cluster) requireCount(n id, want uint64) {
	c.Helper()
	result, err := c.proposer(n).Read(c.within(time.Minute), nil)
	require.NoError(c, err)
	require.Equal(c, want, binary.BigEndian.Uint64(result), "the count at %s", n)
}

func TestProposersWorkAtEachNodeOnOneLossyTransport(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.limit = 64 << 10
		c.jitter = 5 * time.Millisecond
		c.loss = 0.1
		c.start(c.InitialMembers...)
		ctx := c.within(10 * time.Minute)
		var writers errgroup.Group
		for _, n := range c.InitialMembers {
			proposer := c.proposer(n)
			for _, size := range []int{1, c.limit - 40, c.limit, 5 * c.limit} {
				writers.Go(func() error {
					_, err := proposer.Propose(ctx, make([]byte, size))
					return err
				})
			}
		}
		require.NoError(c, writers.Wait())
		for _, n := range c.InitialMembers {
			c.requireCount(n, 12)
		}
	})
}

func TestMemberThatIsDownPreventsNoForwarding(t *testing.T) {
	onEach(t, both+" "+bareCores, "abc", func(c *cluster) {
		c.begin()
		c.stop("a", "b", "c")
		c.start("a", "b") // they have no handshake of c
		for _, n := range []id{"a", "b"} {
			_, err := call(c.proposer(n).Propose, 1)
			require.NoError(c, err)
		}
		c.requireCount("a", 3)
	})
}

func TestOwnProposeOfAFollowerIsNotForwarded(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, followers := c.begin()
		_, err := call(c.nodes[followers[0]].Propose, 1)
		require.Equal(c, &coterie.NotLeaderError{Leader: leader}, err)
	})
}

func TestCheckSeesForwardedCalls(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.check = func(_ id, payload []byte) error {
			if payload[0] == 0xf6 {
				return errors.New("no calls")
			}
			return nil
		}
		leader, followers := c.begin()
		_, err := call(c.proposer(followers[0]).Propose, 1)
		require.ErrorIs(c, err, context.DeadlineExceeded)
		c.requireCount(leader, 1)
	})
}

func TestProposerReadWaitsForALeader(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.start("a")
		proposer := c.proposer("a")
		_, err := call(proposer.Read, 0)
		require.ErrorIs(c, err, coterie.ErrNotLeader)
		require.ErrorIs(c, err, context.DeadlineExceeded)

		c.start("b", "c")
		c.requireCount("a", 0)
		leader, _ := c.write()
		time.Sleep(5 * time.Second)
		committed := c.nodes[leader].Status().Committed
		c.requireCount(leader, 1)
		require.Equal(c, committed, c.nodes[leader].Status().Committed, "a read opens no session")

		c.stop("a")
		c.requireCount("b", 1)
		_, err = call(proposer.Read, 0)
		require.ErrorIs(c, err, coterie.ErrClosed)
	})
}
