package protocols

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/rpc"
)

const removal = "this node was removed from its cluster"

func (c *cluster) requireRemoved(n id) {
	c.Helper()
	want := raft.ErrRemoved
	if c.Protocol == "paxos" {
		want = paxos.ErrRemoved
	}
	require.Equal(c, removal+"; stop it, or add it again", c.report(n).problem)
	require.Regexp(c, removal+".* node="+string(n), c.warnings.String())
	_, err := call(c.proposer(n).Propose, 1)
	require.ErrorIs(c, err, want)
	_, err = call(c.proposer(n).Read, 0)
	require.ErrorIs(c, err, want)
	require.ErrorIs(c, c.nodes[n].AddVoter(c.within(time.Second), "z", ""), want)
	_, err = c.nodes[n].WaitLeader(c.within(time.Second))
	require.ErrorIs(c, err, want)
	require.ErrorIs(c, err, context.DeadlineExceeded)
}

func TestRemovedNodeNamesItsRemovalAlsoAfterARestart(t *testing.T) {
	for _, who := range []string{"follower", "leader"} {
		onEach(t, both, "abcd", func(c *cluster) {
			leader, followers := c.begin()
			gone := followers[0]
			if who == "leader" {
				gone = leader
			}
			c.remove(leader, gone)
			time.Sleep(time.Minute)
			c.requireRemoved(gone)
			require.Equal(c, 1, strings.Count(c.warnings.String(), "\n"), "the only warning")

			c.stop(c.InitialMembers...) // no member can tell it again
			c.join = true
			c.start(gone)
			time.Sleep(7 * time.Second) // Paxos first gives the members time to list it
			c.requireRemoved(gone)
			time.Sleep(time.Minute)
			require.Equal(c, 2, strings.Count(c.warnings.String(), "\n"))
		})
	}
}

func TestNodesRemovedWhileDownLearnOfIt(t *testing.T) {
	onEach(t, both, "abcde", func(c *cluster) {
		leader, followers := c.begin()
		gone := followers[:2]
		c.stop(gone...)
		c.remove(leader, gone...)
		time.Sleep(time.Minute)
		c.start(gone...)
		time.Sleep(30 * time.Second)
		for _, n := range gone {
			c.requireRemoved(n)
		}
	})
}

// The members have restarted without the address of x. Their leader has joined later, so x does not know it.
func TestReplacedNodeLearnsOfItFromAnyMember(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.addressed = true
		leader, _ := c.begin()
		c.join = true
		c.start("x")
		add := c.nodes[leader].AddVoter
		if r, ok := c.nodes[leader].(*raft.Node); ok {
			add = r.AddLearner // it never campaigns, so no other message has its address
		}
		require.NoError(c, add(c.Context(), "x", addressOf("x")))
		time.Sleep(5 * time.Second)
		c.stop("x")
		c.remove(leader, "x")
		c.start("y")
		require.NoError(c, c.nodes[leader].AddVoter(c.Context(), "y", addressOf("y")))
		c.write()
		time.Sleep(5 * time.Second)
		for _, n := range c.InitialMembers {
			require.NoError(c, c.nodes[n].Snapshot(c.Context()))
			c.stop(n)
			c.start(n)
			c.awaitRead(n)
		}
		leader, _ = c.write()
		if r, ok := c.nodes[leader].(*raft.Node); ok {
			time.Sleep(5 * time.Second)
			require.NoError(c, r.TransferLeadership(c.Context(), "y"))
		}
		c.start("x")
		time.Sleep(time.Minute)
		c.requireRemoved("x")
	})
}

func TestLearnerAndWitnessRemovedWhileDownLearnOfIt(t *testing.T) {
	for _, role := range []raft.Role{raft.Learner, raft.Witness} {
		onEach(t, "raft", "abc", func(c *cluster) {
			c.quiesce = time.Second
			leader, _ := c.begin()
			c.join = true
			c.start("x")
			require.NoError(c, c.nodes[leader].(*raft.Node).Reconfigure(c.Context(), raft.Change{Set: []raft.Member{{ID: "x", Role: role}}}))
			time.Sleep(5 * time.Second)
			c.stop("x")
			c.remove(leader, "x")
			time.Sleep(time.Minute)
			c.start("x")
			time.Sleep(30 * time.Second)
			c.requireRemoved("x")
		})
	}
}

func TestRemovedNodeServesWhenItIsAddedAgain(t *testing.T) {
	for _, wiped := range []bool{false, true} {
		onEach(t, both, "abcd", func(c *cluster) {
			leader, followers := c.begin()
			gone := followers[0]
			c.remove(leader, gone)
			time.Sleep(10 * time.Second)
			c.requireRemoved(gone)
			if wiped {
				c.join = true
				c.wipe(gone)
				time.Sleep(time.Minute)
				require.NotContains(c, c.report(gone).problem, removal, "it waits to join")
			}
			require.NoError(c, c.nodes[leader].AddVoter(c.within(time.Minute), gone, ""))
			c.awaitRead(gone)
			require.Empty(c, c.report(gone).problem)
			require.Equal(c, 1, strings.Count(c.warnings.String(), "\n"))
			c.stop(followers[1]) // now the quorum needs it
			c.write()
		})
	}
}

// The snapshot of the new member is older than its addition, and it restarts before it gets the rest.
func TestMemberThatCatchesUpIsNotRemoved(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		c.memory = 1 << 20
		c.delay, c.jitter = 20*time.Millisecond, 1
		leader, _ := c.begin()
		for range 8 {
			_, err := call(c.nodes[leader].Propose, 128<<10)
			require.NoError(c, err)
		}
		time.Sleep(time.Second)
		require.NoError(c, c.nodes[leader].Snapshot(c.Context()))
		c.join = true
		c.start("x")
		require.NoError(c, c.nodes[leader].(*raft.Node).AddLearner(c.Context(), "x", ""))
		for c.nodes["x"].(*raft.Node).Metrics().Installs == 0 {
			time.Sleep(5 * time.Millisecond)
		}
		c.stop("x")
		c.start("x")
		require.NotContains(c, c.report("x").problem, removal)
		c.awaitRead("x")
		require.NotContains(c, c.warnings.String(), removal)
	})
}

// A follower may forward a command to its leader before it hears that this leader has left.
func TestFollowersWriteWhileTheirLeaderIsRemoved(t *testing.T) {
	onEach(t, both, "abcd", func(c *cluster) {
		c.delay, c.jitter = 20*time.Millisecond, 5*time.Millisecond
		leader, followers := c.begin()
		end := time.Now().Add(2 * time.Second)
		var writers sync.WaitGroup
		for _, n := range followers {
			proposer := c.proposer(n)
			writers.Go(func() {
				for time.Now().Before(end) {
					_, err := call(proposer.Propose, 1)
					assert.NoError(c, err)
				}
			})
		}
		c.remove(leader, leader)
		writers.Wait()
	})
}

func TestClientPassesARemovedNode(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, _ := c.begin()
		ports := map[string]*testkit.Pipes{}
		addresses := map[id]string{}
		for n, node := range c.nodes {
			server, err := rpc.NewServer(rpc.ServerConfig{})
			require.NoError(c, err)
			defer server.Close()
			consensus.Serve(server, node)
			addresses[n] = addressOf(n)
			ports[addressOf(n)] = testkit.NewPipes()
			go server.Serve(ports[addressOf(n)])
		}
		dial := func(ctx context.Context, address string) (net.Conn, error) { return ports[address].Dial(ctx) }
		client, err := consensus.Dial(context.WithValue(c.Context(), callopt.DialKey{}, dial), consensus.ClientConfig{Addrs: addresses})
		require.NoError(c, err)
		defer client.Close()
		_, err = call(client.Propose, 1)
		require.NoError(c, err)

		c.remove(leader, leader)
		time.Sleep(5 * time.Second)
		_, err = call(client.Propose, 1)
		require.NoError(c, err)
	})
}

func TestNodeThatStartsAfterAFailedAddVoterWaitsToJoin(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, _ := c.begin()
		require.Error(c, c.nodes[leader].AddVoter(c.within(time.Minute), "x", ""))
		c.join = true
		c.start("x")
		time.Sleep(time.Minute)
		require.Contains(c, c.report("x").problem, "AddVoter")
		require.NoError(c, c.nodes[leader].AddVoter(c.within(time.Minute), "x", ""))
		require.NotContains(c, c.warnings.String(), removal)
	})
}

// The restart makes the new member forget that its addition was chosen.
func TestMemberThatRestartsRightAfterItsAdditionIsNotRemoved(t *testing.T) {
	for seed := range uint64(5) {
		onEach(t, both, "ab", func(c *cluster) {
			c.seed, c.jitter = 10*seed, 5*time.Millisecond
			leader, _ := c.begin()
			c.join = true
			c.start("x")
			require.NoError(c, c.nodes[leader].AddVoter(c.within(time.Minute), "x", ""))
			c.stop("a", "b", "x")
			c.start("x", leader)
			_, err := c.proposer("x").Propose(c.within(time.Minute), []byte{1})
			require.NotErrorIs(c, err, coterie.ErrClosed)
			require.NotContains(c, c.warnings.String(), removal)
		})
	}
}
