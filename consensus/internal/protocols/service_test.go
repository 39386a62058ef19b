package protocols

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"iter"
	"math"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/backup"
)

// serviceCalls are the calls that a service makes beside Propose and Read.
type serviceCalls interface {
	Leadership(context.Context) iter.Seq[consensus.Leader]
	VerifyLeader(context.Context) error
	LastContact(context.Context) (time.Time, error)
	Barrier(context.Context) (uint64, error)
	ProposeIndexed(context.Context, []byte) ([]byte, uint64, error)
	AppliedIndex() uint64
	WaitApplied(context.Context, uint64) error
	ReadStale(context.Context, []byte, time.Duration) ([]byte, error)
	ImportState(context.Context, io.Reader, uint64) error
	ExportState(context.Context, io.Writer) (uint64, error)
	AddVoter(context.Context, id, string) error
}

func (c *cluster) isolate(n id) {
	for _, other := range c.InitialMembers {
		if other != n {
			c.Network.Cut(n, other)
		}
	}
}

func (c *cluster) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(c.Context(), d)
	c.Cleanup(cancel)
	return ctx
}

func (c *cluster) readStale(n id, maxAge time.Duration) (count uint64, err error) {
	return call(func(ctx context.Context, query []byte) ([]byte, error) {
		return c.nodes[n].ReadStale(ctx, query, maxAge)
	}, 0)
}

func TestLeadershipYieldsThePresentLeaderAndItsLoss(t *testing.T) {
	for _, loss := range []func(*cluster, id){(*cluster).isolate, func(c *cluster, n id) { c.stop(n) }} {
		onEach(t, both, "abc", func(c *cluster) {
			leader, _ := c.begin()
			var seen []id
			for l := range c.nodes[leader].Leadership(c.within(time.Minute)) {
				seen = append(seen, l.ID)
				if len(seen) == 1 {
					loss(c, leader)
				}
			}
			require.GreaterOrEqual(c, len(seen), 2)
			require.Equal(c, []id{leader, ""}, seen[:2])
		})
	}
}

func TestOnlyALeaderWithAQuorumIsVerified(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, followers := c.begin()
		require.NoError(c, c.nodes[leader].VerifyLeader(c.Context()))
		require.Equal(c, &coterie.NotLeaderError{Leader: leader}, c.nodes[followers[0]].VerifyLeader(c.Context()))
		c.isolate(leader)
		require.ErrorIs(c, c.nodes[leader].VerifyLeader(c.Context()), coterie.ErrNotLeader)
	})
}

func TestBarrierSettlesAnUnknownOutcome(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.delay = 150 * time.Millisecond
		c.jitter = time.Millisecond
		leader, followers := c.begin()
		_, err := c.nodes[leader].Propose(c.within(time.Millisecond), []byte("x"))
		require.ErrorIs(c, err, coterie.ErrUnknownOutcome)
		index, err := c.nodes[leader].Barrier(c.Context())
		require.NoError(c, err)
		require.Equal(c, c.lastEntry.Load()+1, index)
		count, err := c.readStale(leader, math.MaxInt64)
		require.NoError(c, err)
		require.EqualValues(c, 2, count)
		_, err = c.nodes[followers[0]].Barrier(c.Context())
		require.ErrorIs(c, err, coterie.ErrNotLeader)
	})
}

func TestImportedClusterCountsAsItsStateMachine(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.start(c.InitialMembers...)
		time.Sleep(10 * time.Second)
		leader := c.nodes[c.nodes["a"].Status().Leader]
		_, err := leader.Barrier(c.Context())
		require.NoError(c, err)
		state := append(binary.BigEndian.AppendUint64(nil, 40), make([]byte, 1<<20)...)
		truncated := io.MultiReader(bytes.NewReader(state), iotest.ErrReader(io.ErrUnexpectedEOF))
		require.ErrorIs(c, leader.ImportState(c.Context(), truncated, 5000), io.ErrUnexpectedEOF)
		require.ErrorIs(c, leader.ImportState(c.Context(), bytes.NewReader(state), math.MaxUint64), coterie.ErrTooLarge)
		require.NoError(c, leader.ImportState(c.Context(), bytes.NewReader(state), 5000))
		require.ErrorIs(c, leader.ImportState(c.Context(), bytes.NewReader(state), 5000), consensus.ErrImported)
		err = leader.ImportState(c.Context(), bytes.NewReader(state), 5010)
		require.ErrorIs(c, err, backup.ErrNotEmpty)
		require.NotErrorIs(c, err, consensus.ErrImported)

		result, index, err := leader.ProposeIndexed(c.Context(), []byte("x"))
		require.NoError(c, err)
		require.EqualValues(c, 42, binary.BigEndian.Uint64(result), "the gap of 1, and the write")
		require.Equal(c, c.lastEntry.Load(), index)
		require.Greater(c, index, uint64(5000))
		for _, name := range c.InitialMembers {
			n := c.nodes[name]
			require.NoError(c, n.WaitApplied(c.Context(), index))
			require.Equal(c, index, n.AppliedIndex())
			require.ErrorIs(c, n.WaitApplied(c.within(time.Second), index+1), context.DeadlineExceeded)
			require.Equal(c, index-5001, n.Status().Applied)
			var exported bytes.Buffer
			at, err := n.ExportState(c.Context(), &exported)
			require.NoError(c, err)
			require.Equal(c, index, at)
			require.Equal(c, result, exported.Bytes())
			require.NoError(c, n.Snapshot(c.Context()))
		}
		c.stop(c.InitialMembers...)
		require.ErrorIs(c, leader.WaitApplied(c.Context(), index+1), coterie.ErrClosed)
		c.start("a")
		require.Equal(c, index, c.nodes["a"].AppliedIndex())
	})
}

func TestStaleReadKeepsItsBoundInAPartition(t *testing.T) {
	const maxAge = 20 * time.Second
	for _, atLeader := range []bool{true, false} {
		onEach(t, both, "abc", func(c *cluster) {
			reader, followers := c.begin()
			if !atLeader {
				reader = followers[0]
			}
			for range 19 { // the reads renew their proof
				_, err := c.readStale(reader, maxAge)
				require.NoError(c, err)
				time.Sleep(time.Second)
			}
			c.isolate(reader)
			cut := time.Now()
			c.write()
			time.Sleep(maxAge/2 - time.Since(cut))
			count, err := c.readStale(reader, maxAge)
			require.NoError(c, err)
			require.EqualValues(c, 1, count)

			time.Sleep(maxAge / 2)
			_, err = c.readStale(reader, maxAge)
			require.ErrorIs(c, err, coterie.ErrNotLeader)
			_, err = c.readStale(reader, math.MaxInt64)
			require.NoError(c, err)
		})
	}
}

func TestLastContactStandsStillInAPartition(t *testing.T) {
	for _, names := range []string{"a", "abc"} {
		onEach(t, both, names, func(c *cluster) {
			c.begin()
			check := func(want time.Time) {
				for _, n := range c.nodes {
					at, err := n.LastContact(c.Context())
					require.NoError(c, err)
					require.WithinDuration(c, want, at, 250*time.Millisecond)
				}
			}
			cut := time.Now()
			check(cut)
			if len(names) == 1 {
				return
			}
			c.isolate("a")
			c.isolate("b")
			time.Sleep(time.Minute)
			check(cut)
			c.stop(c.InitialMembers...)
			c.start("a")
			check(time.Time{})
		})
	}
}

func (c *cluster) membersAndChanges(n id) (voters int, changes uint64) {
	if r, ok := c.nodes[n].(*raft.Node); ok {
		return len(r.Metrics().Members.Voters()), r.Metrics().ConfigChanges
	}
	m, err := c.nodes[n].(*paxos.Node).Metrics(c.Context())
	require.NoError(c, err)
	return len(m.Members), m.ConfigChanges
}

func TestSimultaneousJoinsSucceed(t *testing.T) {
	onEach(t, both, "a", func(c *cluster) {
		c.jitter = 10 * time.Millisecond
		const leader = "a"
		c.beginGrowing()
		c.start("b", "c", "d", "e")
		joinAll := func() (changes uint64) {
			var joins errgroup.Group
			for _, n := range []id{"b", "c", "d", "e", "b"} {
				if r, ok := c.nodes[leader].(*raft.Node); ok {
					joins.Go(func() error { return r.AddLearner(c.Context(), n, "") })
				}
				joins.Go(func() error { return c.nodes[leader].AddVoter(c.Context(), n, "") })
			}
			require.NoError(c, joins.Wait())
			voters, changes := c.membersAndChanges(leader)
			require.Equal(c, 5, voters)
			return changes
		}
		first := joinAll()
		require.Equal(c, first, joinAll(), "a repeated join changes nothing")
		c.stop(leader)
		c.write()
	})
}

func TestRetriesForADeadNodeStarveNoJoin(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		leader, _ := c.begin()
		c.join = true
		c.start("d")
		n := c.nodes[leader]
		ctx := c.within(time.Minute)
		go func() {
			for ctx.Err() == nil {
				_ = n.AddVoter(ctx, "dead", "")
			}
		}()
		time.Sleep(time.Second)
		assert.NoError(c, n.AddVoter(c.within(10*time.Second), "d", ""))
		<-ctx.Done()
	})
}

func TestRepeatedJoinLeavesALearnerItsSettings(t *testing.T) {
	onEach(t, "raft", "a", func(c *cluster) {
		c.beginGrowing()
		n := c.nodes["a"].(*raft.Node)
		learner := raft.Member{ID: "b", Role: raft.Learner, AutoPromote: true, Priority: 3}
		require.NoError(c, n.Reconfigure(c.Context(), raft.Change{Set: []raft.Member{learner}}))
		require.NoError(c, n.AddLearner(c.Context(), "b", ""))
		require.Contains(c, n.Metrics().Members.Members, learner)
	})
}

func TestCloseEndsTheLeadershipBeforeASlowStateMachineReturns(t *testing.T) {
	onEach(t, both, "a", func(c *cluster) {
		c.restoreTime = time.Hour
		c.start("a")
		c.awaitRead("a")
		n := c.nodes["a"]
		require.ErrorIs(c, n.ImportState(c.within(time.Second), bytes.NewReader(make([]byte, 8)), 1), context.DeadlineExceeded)
		var closing errgroup.Group
		closing.Go(n.Close)
		seen := slices.Collect(n.Leadership(c.within(time.Minute)))
		require.NoError(c, closing.Wait())
		require.Empty(c, seen[len(seen)-1].ID)
	})
}
