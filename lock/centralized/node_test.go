package centralized_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/consensus/election/ring"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/centralized"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

var (
	_ centralized.Election = (*bully.Node)(nil)
	_ centralized.Election = (*ring.Node)(nil)
)

var abc = []coterie.NodeID{"a", "b", "c"}

// member is one node, with its election beside it.
type member struct {
	mux      *transport.Mux
	election *bully.Node
	node     *centralized.Node
}

type cluster struct {
	t        *testing.T
	network  *transport.Network
	journals map[coterie.NodeID][2]*host.MemoryJournal
	members  map[coterie.NodeID]member
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{
		t: t, network: transport.NewNetwork(transport.NetworkConfig{}),
		journals: map[coterie.NodeID][2]*host.MemoryJournal{}, members: map[coterie.NodeID]member{},
	}
	for _, id := range abc {
		c.journals[id] = [2]*host.MemoryJournal{{}, {}}
		c.start(id)
	}
	return c
}

func (c *cluster) start(id coterie.NodeID) {
	c.t.Helper()
	m := member{mux: transport.NewMux(c.network.Join(id))}
	var err error
	m.election, err = bully.Start(bully.Config{ID: id, Peers: abc, Transport: m.mux.Channel(1), Journal: c.journals[id][0]})
	require.NoError(c.t, err)
	m.node, err = centralized.Start(centralized.Config{
		ID: id, Peers: abc, Transport: m.mux.Channel(2), Journal: c.journals[id][1], Election: m.election, Lost: 2 * time.Second,
	})
	require.NoError(c.t, err)
	c.members[id] = m
}

func (c *cluster) stop(id coterie.NodeID) {
	c.t.Helper()
	m := c.members[id]
	require.NoError(c.t, m.node.Close())
	require.NoError(c.t, m.node.Close()) // twice is harmless
	require.NoError(c.t, m.election.Close())
	require.NoError(c.t, m.mux.Close())
}

func (c *cluster) close() {
	c.t.Helper()
	for _, id := range abc {
		c.stop(id)
	}
}

func (c *cluster) acquire(ctx context.Context, id coterie.NodeID) *lock.Lease {
	c.t.Helper()
	lease, err := c.members[id].node.Acquire(ctx, "x", lock.Options{})
	require.NoError(c.t, err)
	return lease
}

// Workers on all nodes, several on each, count without losing one, while the coordinator restarts.
func TestWorkersExcludeEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.close()
		fence, err := lock.NewFence(lock.FenceConfig{})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		const workers, rounds = 4, 1000
		count, inside := 0, 0
		var wg sync.WaitGroup
		for w := range workers { // on a and b: bully elects c
			node := c.members[abc[w%2]].node
			wg.Go(func() {
				for range rounds {
					err := lock.Do(ctx, node, "count", lock.Options{}, func(_ context.Context, token uint64) error {
						if inside++; inside != 1 {
							return errors.New("not alone")
						}
						read := count
						time.Sleep(time.Millisecond)
						count = read + 1
						inside--
						return fence.Check("count", token)
					})
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		c.stop("c")
		time.Sleep(4 * time.Second) // b coordinates, once it has waited for c
		c.start("c")
		wg.Wait()
		require.Equal(t, workers*rounds, count)
	})
}

// The coordinator goes; who waits is granted by the next one, and the token is larger.
func TestFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		first := c.acquire(ctx, "c")
		c.stop("c")
		<-first.Lost()
		second := c.acquire(ctx, "a")
		require.Greater(t, second.Token(), first.Token())
		c.start("c")
		time.Sleep(5 * time.Second) // c is elected again, and coordinates
		_, err := c.members["c"].node.TryAcquire(ctx, "x", lock.Options{})
		require.ErrorIs(t, err, lock.ErrBusy)
		require.NoError(t, second.Err())
		require.NoError(t, second.Release(ctx))
		require.Greater(t, c.acquire(ctx, "c").Token(), second.Token())
	})
}

// An Election of one's own, which calls only within Watch.
type appointed coterie.NodeID

func (a appointed) Watch(f func(election.Elected)) (cancel func()) {
	f(election.Elected{Leader: coterie.NodeID(a), Epoch: 1})
	return func() {}
}

func TestAnyElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		for _, id := range abc {
			link := network.Join(id)
			defer link.Close()
			node, err := centralized.Start(centralized.Config{
				ID: id, Peers: abc, Transport: link, Journal: &host.MemoryJournal{}, Election: appointed("b"),
			})
			require.NoError(t, err)
			defer node.Close()
			if id == "c" {
				lease, err := node.Acquire(t.Context(), "x", lock.Options{})
				require.NoError(t, err)
				require.NoError(t, lease.Release(t.Context()))
				require.EqualValues(t, 1, lease.Token()&0xffffffff)
			}
		}
	})
}

func TestConfigErrorsNameTheField(t *testing.T) {
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	defer link.Close()
	cfg := centralized.Config{ID: "a", Peers: abc, Transport: link, Journal: &host.MemoryJournal{}}
	_, err := centralized.Start(cfg)
	require.ErrorContains(t, err, "Config.Election is required")
	cfg.Lost = time.Second
	_, err = centralized.Start(cfg)
	require.ErrorContains(t, err, "Config.Lost 1s is less")
}

// A node that kept running would be unreachable for Close, and would outlive the bubble.
func TestPanicOfTheElectionLeavesNoNodeRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		endpoint := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer endpoint.Close()
		require.Panics(t, func() {
			_, _ = centralized.Start(centralized.Config{
				ID: "a", Peers: abc, Transport: endpoint, Journal: new(host.MemoryJournal), Election: (*bully.Node)(nil),
			})
		})
	})
}
