package txn_test

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/twophase"
)

// common is a resource that lists the prepared transactions of all its clients. A commit takes a second.
type common struct {
	mu       sync.Mutex
	prepared map[txn.ID]bool
	commits  int
}

func (c *common) Prepare(_ context.Context, id txn.ID) (txn.Vote, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prepared[id] = true
	return txn.Yes, nil
}

func (c *common) Commit(_ context.Context, id txn.ID) error {
	time.Sleep(time.Second)
	return c.end(id, 1)
}

func (c *common) Abort(_ context.Context, id txn.ID) error { return c.end(id, 0) }

func (c *common) end(id txn.ID, commits int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.prepared[id] {
		c.commits += commits
	}
	delete(c.prepared, id)
	return nil
}

func (c *common) Prepared(context.Context) ([]txn.ID, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.prepared)), nil
}

func (c *common) committed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.commits
}

var onlyA = []coterie.NodeID{"a"}

// withCommon gives a test the node a, whose resource is common.
func withCommon(t *testing.T, test func(*testing.T, *transport.Network, *common, *twophase.Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		network, db := transport.NewNetwork(transport.NetworkConfig{}), &common{prepared: map[txn.ID]bool{}}
		test(t, network, db, joinNode(t, network, "a", db))
	})
}

func joinNode(t *testing.T, network *transport.Network, id coterie.NodeID, resource txn.Participant) *twophase.Node {
	t.Helper()
	link := network.Join(id)
	node, err := twophase.Start(twophase.Config{ID: id, Transport: link, Journal: new(host.MemoryJournal), Resource: resource})
	require.NoError(t, err)
	t.Cleanup(func() { node.Close(); link.Close() })
	return node
}

func TestStartLeavesTheCommitOfAnotherNodeAlone(t *testing.T) {
	withCommon(t, func(t *testing.T, network *transport.Network, db *common, a *twophase.Node) {
		require.NoError(t, a.Run(t.Context(), onlyA, nil))
		apart := transport.NewNetwork(transport.NetworkConfig{})
		nodes := []*twophase.Node{joinNode(t, network, "b", db), joinNode(t, apart, "c", db)}
		link := apart.Join("d")
		defer link.Close()
		other, err := paxoscommit.Start(paxoscommit.Config{
			ID: "d", Acceptors: []coterie.NodeID{"d"}, Transport: link, Journal: new(host.MemoryJournal), Resource: db,
		})
		require.NoError(t, err)
		defer other.Close()
		time.Sleep(time.Minute)
		require.Equal(t, 1, db.committed())
		for _, node := range nodes {
			status, err := node.Status(t.Context())
			require.NoError(t, err)
			require.Empty(t, status.Taking)
		}
	})
}

func TestStartAbortsAPromiseWithoutAVote(t *testing.T) {
	withCommon(t, func(t *testing.T, network *transport.Network, db *common, a *twophase.Node) {
		require.Error(t, a.Run(t.Context(), []coterie.NodeID{"b"}, nil))
		store, err := mvcc.Open(mvcc.Config{})
		require.NoError(t, err)
		defer store.Close()
		tx, err := store.Join("gone/1/1") // a store of one node needs no coordinator
		require.NoError(t, err)
		require.NoError(t, tx.Put("key", nil))
		for id, resource := range map[txn.ID]txn.Recoverer{"a/1/1": db, "gone/1/1": store} {
			_, err := resource.Prepare(t.Context(), id)
			require.NoError(t, err)
			joinNode(t, network, coterie.NodeID("of "+id), resource)
			time.Sleep(time.Second)
			left, err := resource.Prepared(t.Context())
			require.NoError(t, err)
			require.Empty(t, left)
		}
	})
}

func TestRunVisibleWaitsForTheCommit(t *testing.T) {
	withCommon(t, func(t *testing.T, _ *transport.Network, db *common, a *twophase.Node) {
		require.NoError(t, a.RunVisible(t.Context(), onlyA, nil))
		require.Equal(t, 1, db.committed())

		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		require.ErrorIs(t, a.RunVisible(ctx, onlyA, nil), txn.ErrNotVisible)
		require.NoError(t, a.Settle(t.Context()))
		require.Equal(t, 2, db.committed())
	})
}

func TestParticipantWithoutAnAddressIsNamedAtOnce(t *testing.T) {
	withCommon(t, func(t *testing.T, network *transport.Network, db *common, a *twophase.Node) {
		began, both := time.Now(), []coterie.NodeID{"a", "b"}
		work := func(context.Context, txn.ID) error { return nil }
		require.ErrorContains(t, a.Run(t.Context(), both, nil), "aborted by b: the transport has no address")
		require.ErrorContains(t, a.Run(t.Context(), both, work), "aborted by b: the transport has no address")
		require.Zero(t, time.Since(began))
		joinNode(t, network, "b", db)
		require.NoError(t, a.Run(t.Context(), both, work))
	})
}
