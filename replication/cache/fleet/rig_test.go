package fleet

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// rig is a fleet of whole Nodes around one Master in memory. It needs a synctest bubble.
type rig struct {
	t       *testing.T
	cfg     Config[string]
	network *transport.Network
	nodes   map[coterie.NodeID]*Node[string]
	cutOff  sync.Map // the nodes that cannot reach the master

	mu     sync.Mutex
	master Master
}

// masterLink is one node's way to the master of a rig.
type masterLink struct {
	coterie.Replica
	rig *rig
	id  coterie.NodeID
}

func (m masterLink) Propose(_ context.Context, command []byte) ([]byte, error) {
	if _, cut := m.rig.cutOff.Load(m.id); cut {
		return nil, errors.New("no route to the master")
	}
	m.rig.mu.Lock()
	defer m.rig.mu.Unlock()
	return m.rig.master.Apply(coterie.Entry{Time: time.Now(), Command: command}), nil
}

func newRig(t *testing.T, cfg Config[string], ids ...coterie.NodeID) *rig {
	t.Helper()
	cfg.Lease = lease
	r := &rig{t: t, cfg: cfg, network: transport.NewNetwork(transport.NetworkConfig{}), nodes: map[coterie.NodeID]*Node[string]{}}
	var nodes []*Node[string]
	for _, id := range ids {
		nodes = append(nodes, r.start(id))
	}
	awaitList(t, nodes)
	for _, id := range ids { // the first write waits for the handover
		require.NoError(t, nodes[0].Delete(t.Context(), keysAt(id, 1, ids...)[0]))
	}
	return r
}

func (r *rig) start(id coterie.NodeID) *Node[string] {
	cfg := r.cfg
	cfg.Master, cfg.Transport = masterLink{rig: r, id: id}, join(r.t, r.network, id)
	r.nodes[id] = startNode(r.t, cfg)
	return r.nodes[id]
}

// keysAt returns keys that have a home among the given nodes.
func keysAt(home coterie.NodeID, count int, nodes ...coterie.NodeID) (keys []string) {
	c, members := &Core{}, map[coterie.NodeID]member{}
	for _, id := range nodes {
		members[id] = member{}
	}
	c.list.set(members)
	for i := 0; len(keys) < count; i++ {
		if key := strconv.Itoa(i); c.Home(key) == home {
			keys = append(keys, key)
		}
	}
	return keys
}

func (r *rig) expect(key, want string, at ...coterie.NodeID) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	for _, id := range at {
		value, err := r.nodes[id].Get(ctx, key)
		require.NoError(r.t, err)
		require.Equal(r.t, want, value, "%q at %s", key, id)
	}
}

// table is a database. A key without a row has the value "0".
type table struct {
	rows  sync.Map
	loads atomic.Int64
}

func (d *table) load(_ context.Context, key string) (string, error) {
	d.loads.Add(1)
	value, _ := d.rows.LoadOrStore(key, "0")
	return value.(string), nil
}
