package hashicorp_test

import (
	"bytes"
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/raft/hashicorp"
	"github.com/coterie-go/coterie/transport"
)

// faultyNode is a node whose messages a test can drop, and whose FSM it can slow down.
type faultyNode struct {
	*hashicorp.Node
	id   coterie.NodeID
	link *faultyLink
	fsm  *slowStore
}

type faultyLink struct {
	coterie.Transport
	mute      atomic.Bool
	muteAbove atomic.Int64 // if not 0, a payload of more bytes sets mute
}

func (l *faultyLink) Send(to coterie.NodeID, payload []byte) error {
	if limit := l.muteAbove.Load(); limit > 0 && int64(len(payload)) > limit {
		l.mute.Store(true)
	}
	if l.mute.Load() {
		return nil
	}
	return l.Transport.Send(to, payload)
}

type slowStore struct {
	*store
	slow atomic.Bool
}

func (s *slowStore) Apply(l *hraft.Log) any {
	if s.slow.Load() {
		time.Sleep(20 * faultyTimeout)
	}
	return s.store.Apply(l)
}

// faultyTimeout is an election timeout far from the default.
const faultyTimeout = 100 * time.Millisecond

type faultyCluster struct {
	ctx       context.Context // ends a call that hangs
	network   *transport.Network
	leader    faultyNode
	followers []faultyNode
}

func withFaultyCluster(t *testing.T, test func(*testing.T, *faultyCluster)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*faultyTimeout)
		defer cancel()
		c := &faultyCluster{ctx: ctx, network: transport.NewNetwork(transport.NetworkConfig{})}
		var nodes []faultyNode
		for id := range voters {
			n := faultyNode{id: id, link: &faultyLink{Transport: c.network.Join(id)}, fsm: &slowStore{store: newStore()}}
			cfg := raft.Config{ID: id, Voters: voters, Dir: t.TempDir(), Transport: n.link, ElectionTimeout: faultyTimeout, Seed: uint64(id[0])}
			var err error
			n.Node, err = hashicorp.Start(cfg, n.fsm)
			require.NoError(t, err)
			closeAtEnd(t, n.link)
			closeAtEnd(t, n)
			nodes = append(nodes, n)
		}
		leader, err := nodes[0].WaitLeader(ctx)
		require.NoError(t, err)
		synctest.Wait()
		for _, n := range nodes {
			if n.id == leader {
				c.leader = n
			} else {
				c.followers = append(c.followers, n)
			}
		}
		test(t, c)
	})
}

func closeAtEnd(t *testing.T, c io.Closer) { t.Cleanup(func() { require.NoError(t, c.Close()) }) }

func (c *faultyCluster) muteFollowers(mute bool) {
	for _, n := range c.followers {
		n.link.mute.Store(mute)
	}
}

// beginApply returns when the command has got as far as it can.
func (c *faultyCluster) beginApply() <-chan error {
	result := make(chan error, 1)
	go func() {
		_, _, err := c.leader.Apply(c.ctx, []byte("sky=blue"))
		result <- err
	}()
	synctest.Wait()
	return result
}

func errorOf[T any](_ T, err error) error { return err }

func TestNoCallHangsWithoutAQuorum(t *testing.T) {
	for name, test := range map[string]struct {
		want error
		call func(*faultyCluster) error
	}{
		"Apply":        {coterie.ErrUnknownOutcome, func(c *faultyCluster) error { return <-c.beginApply() }},
		"Barrier":      {coterie.ErrUnknownOutcome, func(c *faultyCluster) error { return errorOf(c.leader.Barrier(c.ctx)) }},
		"AddVoter":     {coterie.ErrUnknownOutcome, func(c *faultyCluster) error { return c.leader.AddVoter(c.ctx, "d", "") }},
		"AddLearner":   {coterie.ErrUnknownOutcome, func(c *faultyCluster) error { return c.leader.AddLearner(c.ctx, "d", "") }},
		"Remove":       {coterie.ErrUnknownOutcome, func(c *faultyCluster) error { return c.leader.Remove(c.ctx, c.followers[0].id) }},
		"VerifyLeader": {coterie.ErrNotLeader, func(c *faultyCluster) error { return c.leader.VerifyLeader(c.ctx) }},
		"Read":         {coterie.ErrNotLeader, func(c *faultyCluster) error { return errorOf(c.leader.Read(c.ctx, nil)) }},
		"Export":       {coterie.ErrNotLeader, func(c *faultyCluster) error { return errorOf(c.leader.Export(c.ctx, io.Discard)) }},
		"Snapshot":     {nil, func(c *faultyCluster) error { return c.leader.Snapshot(c.ctx) }},
		"TransferLeadership": {nil, func(c *faultyCluster) error {
			_ = c.leader.TransferLeadership(c.ctx, "") // the attempt and the leadership end at about the same time
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
				c.muteFollowers(true)
				began := time.Now()
				err := test.call(c)
				require.ErrorIs(t, err, test.want)
				require.NotErrorIs(t, err, context.Canceled)
				require.LessOrEqual(t, time.Since(began), 3*faultyTimeout)
			})
		})
	}
}

func TestImportEndsIfTheQuorumIsLostHalfway(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.leader.link.muteAbove.Store(1000)
		c.network.Cut(c.followers[0].id, c.followers[1].id)
		require.ErrorIs(t, c.leader.ImportState(c.ctx, bytes.NewReader(make([]byte, 2000)), 1), coterie.ErrUnknownOutcome)
		require.NoError(t, c.ctx.Err())
	})
}

func TestProposeKeepsWaitingWithoutAQuorum(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.muteFollowers(true)
		require.ErrorIs(t, errorOf(c.leader.Propose(c.ctx, nil)), context.DeadlineExceeded)
	})
}

func TestApplyReportsTheCancellationOfItsCaller(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		ctx, cancel := context.WithCancel(c.ctx)
		c.ctx = ctx
		c.muteFollowers(true)
		result := c.beginApply()
		cancel()
		require.ErrorIs(t, <-result, context.Canceled)
	})
}

func TestCommittedApplyWaitsForASlowFSMAfterATransfer(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.leader.fsm.slow.Store(true)
		result := c.beginApply()
		require.NoError(t, c.leader.TransferLeadership(c.ctx, ""))
		require.Empty(t, result)
		require.NoError(t, <-result)
	})
}

func TestApplySucceedsIfTheNextLeaderCommitsItSoon(t *testing.T) {
	withFaultyCluster(t, func(t *testing.T, c *faultyCluster) {
		c.muteFollowers(true)
		result := c.beginApply()
		c.leader.link.mute.Store(true) // the election timers of the followers run from now on
		for l := range c.leader.Leadership(c.ctx) {
			if l.ID != c.leader.id {
				break
			}
		}
		require.Empty(t, result)
		c.muteFollowers(false)
		c.leader.link.mute.Store(false)
		require.NoError(t, <-result)
	})
}
