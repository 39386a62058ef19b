package mq

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// cluster is a set of raft nodes in memory, inside a synctest bubble. Its Client uses the node that started last.
type cluster struct {
	*require.Assertions
	*Client
	t       *testing.T
	ctx     context.Context
	network *transport.Network
	voters  map[coterie.NodeID]string
	config  raft.Config
	node    *raft.Node
	store   *Store
}

func newCluster(t *testing.T, voters ...coterie.NodeID) *cluster {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
	t.Cleanup(cancel)
	c := &cluster{
		Assertions: require.New(t), t: t, ctx: ctx,
		network: transport.NewNetwork(transport.NetworkConfig{}), voters: map[coterie.NodeID]string{},
	}
	for _, id := range voters {
		c.voters[id] = ""
	}
	for _, id := range voters {
		c.add(id)
	}
	c.NoError(c.awaitUpgrade(ctx))
	return c
}

// RaftBroker serves the tests in package mq_test.
func RaftBroker(t *testing.T, voters ...coterie.NodeID) Broker {
	return newCluster(t, voters...).Client
}

// FollowerBroker is a client on a node that never leads.
func FollowerBroker(t *testing.T) Broker { return newFollower(t).Client }

// restartWithJoin lets a single node add members.
func (c *cluster) restartWithJoin() {
	c.NoError(c.node.Close())
	c.config.Join = true
	c.start()
}

func newFollower(t *testing.T) *cluster {
	c := newCluster(t, "a")
	c.restartWithJoin()
	leader := c.node
	c.NoError(c.try(Batch{}))
	c.add("b")
	c.NoError(leader.AddLearner(c.ctx, "b", ""))
	c.NoError(c.try(Batch{}))
	return c
}

func onOneNode(t *testing.T, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) { test(newCluster(t, "a")) })
}

func (c *cluster) add(id coterie.NodeID) {
	link := c.network.Join(id)
	mux := transport.NewMux(link)
	c.t.Cleanup(func() {
		mux.Close()
		link.Close()
	})
	_, voter := c.voters[id]
	c.config = raft.Config{
		ID: id, Voters: c.voters, Join: !voter, Transport: mux.Channel(1), TrailingEntries: -1,
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
		Driver: consensus.Config{Forward: mux.Channel(2), SessionTTL: time.Minute},
	}
	c.start()
}

func (c *cluster) start() {
	c.store = must(New(Config{MaxProducers: 2, MaxBytes: 2 << 20}))
	c.config.StateMachine = c.store
	node := must(raft.Start(c.config))
	c.t.Cleanup(func() { node.Close() })
	c.node, c.Client = node, must(NewClient(ClientConfig{Replica: Watchable(node, c.store)}))
}

// restart restarts the node twice: from its log, and from a snapshot.
func (c *cluster) restart() {
	c.NoError(c.node.Close())
	c.start()
	c.NoError(c.try(Batch{}))
	c.NoError(c.node.Snapshot(c.ctx))
	c.NoError(c.node.Close())
	c.start()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// queue declares a queue whose name is its topic.
func (c *cluster) queue(q Queue) {
	q.Topics = []string{q.Name}
	c.NoError(c.Declare(c.ctx, q))
}

func (c *cluster) try(b Batch) error {
	_, err := c.Commit(c.ctx, b)
	return err
}

func (c *cluster) publish(messages ...Message) { c.NoError(c.try(Batch{Publish: messages})) }
func (c *cluster) ack(d Delivery)              { c.NoError(c.try(Batch{Ack: []Delivery{d}})) }
func (c *cluster) retry(d Delivery)            { c.NoError(c.try(Batch{Retry: []Retry{{Delivery: d}}})) }
func (c *cluster) info(name string) Info       { return must(c.Inspect(c.ctx, name)) }

func (c *cluster) take(queue string) Delivery {
	deliveries := must(c.Take(c.ctx, Take{Queue: queue, Wait: time.Minute}))
	c.Len(deliveries, 1)
	return deliveries[0]
}

// background starts a loop, and lets it run until it blocks.
func (c *cluster) background(loop func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	result := make(chan error, 1)
	go func() { result <- loop(ctx) }()
	synctest.Wait()
	return func() {
		cancel()
		c.ErrorIs(<-result, context.Canceled)
	}
}

func (c *cluster) work(handle func(context.Context, Delivery) error) (stop func()) {
	return c.background(func(ctx context.Context) error { return Work(ctx, c.Client, "q", 2, handle) })
}
