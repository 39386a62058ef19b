package main

import (
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/transport/rpc"
)

// lab has the nodes a to d in this process. They sweep only when a test tells them to.
type lab struct {
	t     *testing.T
	names *localStore
	kv    *kv.Client
	nodes map[coterie.NodeID]*sweeper
	peers map[coterie.NodeID]peer
}

// localStore is a store of names without replication, for one goroutine.
type localStore struct {
	coterie.Replica
	store     *kv.Store
	index     uint64
	afterRead func() // runs once
}

func (s *localStore) Propose(_ context.Context, command []byte) ([]byte, error) {
	s.index++
	return s.store.Apply(coterie.Entry{Index: s.index, Time: time.Unix(1, 0), Command: command}), nil
}

func (s *localStore) Read(_ context.Context, query []byte) ([]byte, error) {
	result, err := s.store.Query(query)
	if f := s.afterRead; f != nil {
		s.afterRead = nil
		f()
	}
	return result, err
}

func newLab(t *testing.T) *lab {
	t.Helper()
	store, err := kv.New(kv.Config{})
	require.NoError(t, err)
	l := &lab{t: t, names: &localStore{store: store}, nodes: map[coterie.NodeID]*sweeper{}, peers: map[coterie.NodeID]peer{}}
	l.kv, err = kv.NewClient(kv.ClientConfig{Replica: l.names})
	require.NoError(t, err)
	l.put(kv.Put{Key: clusterKey, Value: []byte("first")})
	for _, id := range []coterie.NodeID{"a", "b", "c", "d"} {
		l.add(id)
	}
	return l
}

func (l *lab) add(id coterie.NodeID) {
	d, err := openDisk(l.t.TempDir(), id, func(err error) { l.t.Error(err) })
	require.NoError(l.t, err)
	l.t.Cleanup(func() { d.owner.Close() })
	n := &node{id: id, cluster: "first", kv: l.kv, disk: d}
	server, err := rpc.NewServer(rpc.ServerConfig{ID: id})
	require.NoError(l.t, err)
	l.t.Cleanup(func() { server.Close() })
	rpc.Handle(server, "get", n.get)
	rpc.Handle(server, "keeps", n.keeps)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(l.t, err)
	go server.Serve(listener)
	client, err := rpc.NewClient(rpc.ClientConfig{Addr: listener.Addr().String(), Peer: id})
	require.NoError(l.t, err)
	l.t.Cleanup(func() { client.Close() })
	l.nodes[id], l.peers[id] = &sweeper{node: n}, peer{Client: client}
}

func (l *lab) put(p kv.Put) {
	_, err := l.kv.Txn(l.t.Context(), kv.Txn{Then: []kv.Op{p}})
	require.NoError(l.t, err)
}

func (l *lab) ring(ids ...coterie.NodeID) *ring {
	table, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 4096}, ids...)
	require.NoError(l.t, err)
	return &ring{table, l.peers}
}

// write puts all pieces of a chunk on some nodes. The chunk has no file.
func (l *lab) write(content, scheme string, at ...coterie.NodeID) chunk {
	c := chunk{hashOf([]byte(content)), len(content), scheme}
	pieces, err := c.encode([]byte(content))
	require.NoError(l.t, err)
	for _, id := range at {
		for _, piece := range pieces {
			require.NoError(l.t, l.nodes[id].disk.write(piece))
		}
	}
	return c
}

// file is write for a chunk with a file.
func (l *lab) file(content, scheme string, at ...coterie.NodeID) chunk {
	c := l.write(content, scheme, at...)
	l.put((&entry{path: "/f", Chunks: []chunk{c}}).put())
	return c
}

func (l *lab) sweep(id coterie.NodeID, r *ring) error {
	l.nodes[id].ring.Store(r)
	return l.nodes[id].sweep(l.t.Context())
}

func (l *lab) pieces(id coterie.NodeID) []string {
	held, err := l.nodes[id].disk.list()
	require.NoError(l.t, err)
	return slices.Collect(maps.Keys(held))
}

// endGrace makes the next sweep of a node remove the pieces without a file at once.
func (l *lab) endGrace(id coterie.NodeID) { l.nodes[id].disk.full.Store(true) }

func TestASweepRemovesNothingInAnotherCluster(t *testing.T) {
	l := newLab(t)
	l.write("x", "1", "a")
	l.put(kv.Put{Key: clusterKey, Value: []byte("second")})
	l.endGrace("a")
	err := l.sweep("a", l.ring("a"))
	require.Len(t, l.pieces("a"), 1)
	require.ErrorContains(t, err, "another cluster")
}

func TestASweepRemovesNothingWithAnEmptyRing(t *testing.T) {
	l := newLab(t)
	l.file("x", "1", "a")
	l.endGrace("a")
	require.NoError(t, l.sweep("a", l.ring()))
	require.Len(t, l.pieces("a"), 1)
}

func TestASweepSparesAFileThatIsNewerThanItsNames(t *testing.T) {
	l := newLab(t)
	l.names.afterRead = func() { l.file("x", "1", "a") }
	l.endGrace("a")
	require.NoError(t, l.sweep("a", l.ring("a")))
	require.Len(t, l.pieces("a"), 1)
}

func TestASweepRepairsNoUpload(t *testing.T) {
	l := newLab(t)
	l.put(kv.Put{Key: uploadPrefix + "1", Value: (&entry{Chunks: []chunk{l.write("x", "1")}}).put().Value})
	require.NoError(t, l.sweep("a", l.ring("a")))
	require.Empty(t, l.nodes["a"].status.Load().Missing)
}

func TestAPieceWithoutAFileStaysForTheGrace(t *testing.T) {
	l := newLab(t)
	c := l.write("x", "1", "a")
	require.NoError(t, l.sweep("a", l.ring("a")))
	require.Len(t, l.pieces("a"), 1)
	l.nodes["a"].orphans[c.piece(0)] = time.Now().Add(-2 * *grace)
	require.NoError(t, l.sweep("a", l.ring("a")))
	require.Empty(t, l.pieces("a"))
}

func TestTwoNodesReleaseNoCodedPiece(t *testing.T) {
	l := newLab(t)
	l.file("x", coded, "a", "b")
	r := l.ring("a", "b")
	require.NoError(t, l.sweep("b", r))
	require.NoError(t, l.sweep("a", r))
	require.Len(t, l.pieces("a"), ofTotal)
}

func TestACopyStaysUntilItsHomeHasIt(t *testing.T) {
	l := newLab(t)
	r := l.ring("a", "b")
	home, previous := coterie.NodeID("a"), coterie.NodeID("b")
	if r.homes(l.write("x", "1"))[0] != home {
		home, previous = previous, home
	}
	require.NoError(t, l.sweep(home, r))
	l.file("x", "1", previous)
	require.NoError(t, l.sweep(previous, r))
	require.Len(t, l.pieces(previous), 1)
	require.NoError(t, l.sweep(home, r))
	require.NoError(t, l.sweep(previous, r))
	require.Empty(t, l.pieces(previous))
}

func TestNodesWithDifferentRingsDoNotTrustEachOther(t *testing.T) {
	l := newLab(t)
	older, newer := l.ring("a", "b", "c", "d"), l.ring("a", "b", "c")
	content, piece := "", ofTotal-1
	for i := 0; content == ""; i++ { // find a piece that moves from a to b
		if c := l.write(strconv.Itoa(i), coded); older.homes(c)[piece] == "a" && newer.homes(c)[piece] == "b" {
			content = strconv.Itoa(i)
		}
	}
	c := l.file(content, coded, "a", "b", "c")
	l.nodes["b"].swept.Store(older) // b is about to release the piece
	l.nodes["b"].ring.Store(newer)
	l.nodes["c"].swept.Store(newer)
	l.nodes["c"].ring.Store(newer)
	require.NoError(t, l.sweep("a", newer))
	require.Contains(t, l.pieces("a"), c.piece(piece))
	require.NoError(t, l.sweep("b", newer))
	require.NoError(t, l.sweep("a", newer))
	require.NotContains(t, l.pieces("a"), c.piece(piece))
}
