package hashicorp_test

import (
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/raft/hashicorp"
	"github.com/coterie-go/coterie/transport"
)

// store is an FSM that knows only hashicorp/raft. A command is "key=value", or several of these with spaces between them.
type store struct {
	mu sync.Mutex
	content
}

type content struct {
	Values   map[string]string
	Index    uint64
	Setbacks int // commands whose index was not above Index
}

// written is the response of a store.
type written struct {
	Command string
	Index   uint64
}

func newStore() *store { return &store{content: content{Values: map[string]string{}}} }

func (s *store) Apply(l *hraft.Log) any {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.Index <= s.Index {
		s.Setbacks++
	}
	s.Index = l.Index
	for pair := range strings.FieldsSeq(string(l.Data)) {
		key, value, _ := strings.Cut(pair, "=")
		s.Values[key] = value
	}
	return written{string(l.Data), l.Index}
}

func (s *store) copy() content {
	s.mu.Lock()
	defer s.mu.Unlock()
	return content{maps.Clone(s.Values), s.Index, s.Setbacks}
}

func (s *store) Snapshot() (hraft.FSMSnapshot, error) { return s.copy(), nil }

func (s *store) Restore(r io.ReadCloser) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.content = newStore().content
	return gob.NewDecoder(r).Decode(&s.content)
}

func (c content) Persist(sink hraft.SnapshotSink) error {
	defer func() { _ = sink.Cancel() }() // after Close it does nothing
	if err := gob.NewEncoder(sink).Encode(c); err != nil {
		return err
	}
	return sink.Close()
}

func (content) Release() {}

// oldNode is a node of hashicorp/raft on TCP, raft-boltdb and file snapshots.
type oldNode struct {
	*hraft.Raft
	dir   string
	store *store
	stop  func()
}

// startOld starts a node in each directory, and waits for their leader.
func startOld(t *testing.T, dirs ...string) (leader *oldNode, all []*oldNode) {
	var members hraft.Configuration
	elected := make(chan *oldNode, len(dirs))
	for i, dir := range dirs {
		cfg := hraft.DefaultConfig()
		cfg.LocalID = hraft.ServerID(fmt.Sprint(i))
		cfg.LogOutput = io.Discard
		if len(dirs) == 1 { // it only waits for its own election
			cfg.HeartbeatTimeout = 10 * time.Millisecond
		}
		cfg.LeaderLeaseTimeout = cfg.HeartbeatTimeout // the machine may be busy
		link, err := hraft.NewTCPTransport("127.0.0.1:0", nil, 3, time.Minute, io.Discard)
		require.NoError(t, err)
		log, err := raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
		require.NoError(t, err)
		snapshots, err := hraft.NewFileSnapshotStore(dir, 2, io.Discard)
		require.NoError(t, err)
		n := &oldNode{dir: dir, store: newStore()}
		n.Raft, err = hraft.NewRaft(cfg, n.store, log, log, snapshots, link)
		require.NoError(t, err)
		n.stop = func() {
			require.NoError(t, n.Shutdown().Error())
			require.NoError(t, log.Close())
		}
		t.Cleanup(n.stop)
		go func() {
			select {
			case <-n.LeaderCh():
				elected <- n
			case <-t.Context().Done():
			}
		}()
		all = append(all, n)
		members.Servers = append(members.Servers, hraft.Server{ID: cfg.LocalID, Address: link.LocalAddr()})
	}
	if all[0].LastIndex() == 0 {
		require.NoError(t, all[0].BootstrapCluster(members).Error())
	}
	return <-elected, all
}

func (n *oldNode) write(t *testing.T, command string) {
	require.NoError(t, n.Apply([]byte(command), 0).Error())
}

// finish follows docs/migrating.md.
func (n *oldNode) finish(t *testing.T) hashicorp.Source {
	barrier := n.Barrier(0)
	require.NoError(t, barrier.Error())
	require.NoError(t, n.Snapshot().Error())
	return hashicorp.Source{Dir: n.dir, Index: barrier.(hraft.IndexFuture).Index()}
}

// cluster has three nodes of this library, on real disks.
type cluster struct {
	t       *testing.T
	dir     string
	network *transport.Network
	links   map[coterie.NodeID]coterie.Transport
	nodes   map[coterie.NodeID]*hashicorp.Node
	stores  map[coterie.NodeID]*store
}

var voters = map[coterie.NodeID]string{"a": "", "b": "", "c": ""}

func startCluster(t *testing.T) *cluster {
	c := &cluster{
		t: t, dir: t.TempDir(), network: transport.NewNetwork(transport.NetworkConfig{}),
		links: map[coterie.NodeID]coterie.Transport{}, nodes: map[coterie.NodeID]*hashicorp.Node{}, stores: map[coterie.NodeID]*store{},
	}
	for id := range voters {
		c.start(id)
	}
	t.Cleanup(func() {
		for id := range c.nodes {
			c.kill(id)
		}
	})
	return c
}

func (c *cluster) start(id coterie.NodeID) {
	c.links[id] = c.network.Join(id)
	c.stores[id] = newStore()
	n, err := hashicorp.Start(raft.Config{ID: id, Voters: voters, Dir: filepath.Join(c.dir, string(id)), Transport: c.links[id]}, c.stores[id])
	require.NoError(c.t, err)
	c.nodes[id] = n
}

// kill cuts the link first, so that a leader cannot hand over.
func (c *cluster) kill(id coterie.NodeID) {
	require.NoError(c.t, c.links[id].Close())
	require.NoError(c.t, c.nodes[id].Close())
	delete(c.nodes, id)
}

func (c *cluster) leader() *hashicorp.Node {
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	elected := make(chan *hashicorp.Node, len(c.nodes))
	for id, n := range c.nodes {
		go func() {
			for l := range n.Leadership(ctx) {
				if l.ID == id && n.VerifyLeader(ctx) == nil {
					elected <- n
					return
				}
			}
		}()
	}
	return <-elected
}

func aloneIn(dir string) raft.Config {
	return raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir}
}

func startAlone(tb testing.TB, dir string, fsm hraft.FSM) *hashicorp.Node {
	n, err := hashicorp.Start(aloneIn(dir), fsm)
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = n.Close() }) // some tests stop the node by an error
	_, err = n.WaitLeader(tb.Context())
	require.NoError(tb, err)
	require.NoError(tb, n.VerifyLeader(tb.Context()))
	return n
}
