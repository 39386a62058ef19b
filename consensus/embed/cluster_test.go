package embed

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/transport"
)

type id = coterie.NodeID

// cluster runs nodes on a network in memory. Use it inside synctest.Test.
type cluster struct {
	t       *testing.T
	network *transport.Network
	dirs    map[id]string
	nodes   map[id]*Node
	links   map[id]coterie.Transport
	change  func(*Config) // of the next starts; may be nil
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{
		t: t, network: transport.NewNetwork(transport.NetworkConfig{}), dirs: map[id]string{}, nodes: map[id]*Node{},
		links: map[id]coterie.Transport{},
	}
	t.TempDir() // the first call registers the removal of all directories, which must run after the nodes have stopped
	t.Cleanup(func() { c.stop(slices.Collect(maps.Keys(c.nodes))...) })
	return c
}

func names(letters string) (ids []id) {
	for _, letter := range letters {
		ids = append(ids, id(letter))
	}
	return ids
}

// start starts the nodes of some letters, with the Peers of others.
func (c *cluster) start(letters, peers string) *cluster {
	for _, name := range names(letters) {
		if c.dirs[name] == "" {
			c.dirs[name] = c.t.TempDir()
		}
		c.links[name] = c.network.Join(name)
		cfg := Config{ID: name, Dir: c.dirs[name], Peers: map[id]string{}, Found: true, Join: true, Transport: c.links[name]}
		for _, peer := range names(peers) {
			cfg.Peers[peer] = ""
		}
		if c.change != nil {
			c.change(&cfg)
		}
		node, err := Start(cfg)
		require.NoError(c.t, err)
		c.nodes[name] = node
	}
	return c
}

func (c *cluster) stop(ids ...id) {
	for _, name := range ids {
		require.NoError(c.t, c.nodes[name].Shutdown(context.Background()))
		require.NoError(c.t, c.links[name].Close())
		delete(c.nodes, name)
	}
}

func (c *cluster) wipe(ids ...id) {
	c.stop(ids...)
	for _, name := range ids {
		delete(c.dirs, name)
	}
}

// eventually retries in the time of the bubble.
func eventually(t *testing.T, try func() error) {
	t.Helper()
	err := try()
	for end := time.Now().Add(time.Minute); err != nil && time.Now().Before(end); err = try() {
		time.Sleep(20 * time.Millisecond)
	}
	require.NoError(t, err)
}

// ready waits until all running nodes are ready voters of one cluster of these letters.
func (c *cluster) ready(letters string) *cluster {
	c.t.Helper()
	identities := map[uint64]bool{}
	for _, node := range c.nodes {
		eventually(c.t, func() error {
			if members := node.raft.Metrics().Members; members.Joint() || !slices.Equal(members.Voters(), names(letters)) {
				return errors.Join(node.Ready(c.t.Context()), errors.New("the members are "+members.String()))
			}
			return node.Ready(c.t.Context())
		})
		identities[node.raft.Metrics().Members.Identity] = true
	}
	require.Len(c.t, identities, 1)
	return c
}

func (c *cluster) leader() (leader, follower *Node) {
	for _, name := range slices.Sorted(maps.Keys(c.nodes)) {
		if node := c.nodes[name]; node.raft.Status().Leader == name {
			leader = node
		} else {
			follower = node
		}
	}
	require.NotNil(c.t, leader)
	return leader, follower
}

func soon(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var orders = mq.Queue{Name: "orders", Topics: []string{"order.*"}}

// order returns the commit of the package comment.
func order(key string) (kv.Txn, mq.Batch) {
	return kv.Txn{If: []kv.Compare{kv.Absent(key)}, Then: []kv.Op{kv.Put{Key: key, Value: []byte(key)}}},
		mq.Batch{Publish: []mq.Message{{Topic: "order.placed", Body: []byte(key)}}}
}

func place(t *testing.T, s *stores, key string) {
	t.Helper()
	txn, batch := order(key)
	_, err := s.Commit(soon(t), txn, batch)
	require.NoError(t, err)
}

// requireOrders checks the number of keys and of jobs.
func requireOrders(t *testing.T, s *stores, want int) {
	t.Helper()
	require.Equal(t, want, must(s.KV().Status(soon(t))).Keys)
	require.Equal(t, want, must(s.Queues().Inspect(soon(t), "orders")).Depth)
}
