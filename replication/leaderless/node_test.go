package leaderless_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// slowJournal takes a millisecond for each sync, and can fail.
type slowJournal struct {
	host.MemoryJournal
	fail atomic.Bool
}

func (j *slowJournal) Append(records ...[]byte) error {
	time.Sleep(time.Millisecond)
	if j.fail.Load() {
		return errors.New("disk gone")
	}
	return j.MemoryJournal.Append(records...)
}

// cluster is nodes over an in-memory network.
type cluster struct {
	t        *testing.T
	net      *transport.Network
	ids      []coterie.NodeID
	nodes    map[coterie.NodeID]*leaderless.Node
	ports    map[coterie.NodeID]coterie.Transport
	journals map[coterie.NodeID]*slowJournal
	change   func(*leaderless.Config)

	mu     sync.Mutex // guards events
	events []any
}

func newCluster(t *testing.T, change func(*leaderless.Config), ids ...coterie.NodeID) *cluster {
	t.Helper()
	c := &cluster{
		t: t, net: transport.NewNetwork(transport.NetworkConfig{}), ids: ids, change: change,
		nodes: map[coterie.NodeID]*leaderless.Node{}, ports: map[coterie.NodeID]coterie.Transport{},
		journals: map[coterie.NodeID]*slowJournal{},
	}
	for _, id := range ids {
		c.journals[id] = &slowJournal{}
		c.start(id)
	}
	return c
}

func (c *cluster) ring(ids ...coterie.NodeID) *hashring.Table[coterie.NodeID] {
	c.t.Helper()
	t, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 64}, ids...)
	require.NoError(c.t, err)
	return t
}

func (c *cluster) start(id coterie.NodeID) {
	c.t.Helper()
	c.ports[id] = c.net.Join(id)
	cfg := leaderless.Config{
		ID: id, Ring: c.ring(c.ids...), Transport: c.ports[id], Journal: c.journals[id],
		Handle: func(e any) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.events = append(c.events, e)
		},
	}
	c.change(&cfg)
	n, err := leaderless.Start(cfg)
	require.NoError(c.t, err)
	c.nodes[id] = n
}

func (c *cluster) stop(id coterie.NodeID) {
	_ = c.nodes[id].Close()
	_ = c.ports[id].Close()
}

func (c *cluster) close() {
	for _, id := range c.ids {
		c.stop(id)
	}
}

func inBubble(t *testing.T, change func(*leaderless.Config), f func(t *testing.T, c *cluster), ids ...coterie.NodeID) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, change, ids...)
		defer c.close()
		f(t, c)
	})
}

func plain(*leaderless.Config) {}

func TestGetPutDelete(t *testing.T) {
	inBubble(t, plain, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		a, e := c.nodes["a"], c.nodes["e"]
		for i := range 20 { // some keys are e's, some are not
			key := fmt.Sprint("key", i)
			v, err := e.Get(ctx, key)
			require.NoError(t, err)
			require.Empty(t, v.Siblings)
			require.NoError(t, e.Put(ctx, key, []byte("one"), nil))
			v, err = a.Get(ctx, key)
			require.NoError(t, err)
			require.Equal(t, [][]byte{[]byte("one")}, v.Siblings)
			require.NoError(t, a.Put(ctx, key, []byte("two"), v.Context))
			require.NoError(t, e.Put(ctx, key, []byte("three"), v.Context)) // has not seen two
			v, err = a.Get(ctx, key)
			require.NoError(t, err)
			slices.SortFunc(v.Siblings, slices.Compare)
			require.Equal(t, [][]byte{[]byte("three"), []byte("two")}, v.Siblings)
			require.NoError(t, e.Delete(ctx, key, nil))
			v, err = a.Get(ctx, key)
			require.NoError(t, err)
			require.Empty(t, v.Siblings)
		}
		require.ErrorIs(t, a.Put(ctx, "x", nil, []byte("\x01nonsense")), leaderless.ErrContext)
		require.ErrorIs(t, a.Put(ctx, string(make([]byte, 2000)), nil, nil), leaderless.ErrTooLarge)
		require.ErrorIs(t, a.Put(ctx, "x", make([]byte, 2<<20), nil), leaderless.ErrTooLarge)
		_, err := a.With(leaderless.Quorum{R: 4}).Get(ctx, "x")
		require.ErrorIs(t, err, leaderless.ErrQuorum)
		require.NoError(t, a.Put(ctx, "", []byte{}, nil)) // the empty key, the empty value
		v, err := e.Get(ctx, "")
		require.NoError(t, err)
		require.Equal(t, [][]byte{{}}, v.Siblings)
	}, "a", "b", "c", "d", "e")
}

// Blind writes make siblings up to a limit; one that has read goes on.
func TestSiblingsAreBounded(t *testing.T) {
	inBubble(t, func(c *leaderless.Config) { c.MaxSiblings = 3 }, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		atAllReplicas := c.nodes["a"].With(leaderless.Quorum{W: 3}) // each replica counts only the siblings that it has
		for i := range 3 {
			require.NoError(t, atAllReplicas.Put(ctx, "x", []byte{byte(i)}, nil))
		}
		err := c.nodes["a"].Put(ctx, "x", []byte("more"), nil)
		require.ErrorIs(t, err, leaderless.ErrSiblings)
		require.ErrorIs(t, c.nodes["d"].Put(ctx, "x", []byte("more"), nil), leaderless.ErrSiblings)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		v, err := c.nodes["b"].Get(ctx, "x")
		require.NoError(t, err)
		require.Len(t, v.Siblings, 3)
		require.NoError(t, c.nodes["c"].Put(ctx, "x", []byte("all"), v.Context))
	}, "a", "b", "c", "d")
}

// A crdt needs no contexts: writers put the states they have, and reads join them.
func TestValuesOfACRDT(t *testing.T) {
	union := func(_ string, a, b []byte) []byte {
		var x, y crdt.ORSet[string]
		if x.UnmarshalBinary(a) != nil || y.UnmarshalBinary(b) != nil {
			return a
		}
		x.Merge(y)
		joined, _ := x.MarshalBinary()
		return joined
	}
	inBubble(t, func(c *leaderless.Config) { c.Merge = union }, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		for i := range 50 {
			var s crdt.ORSet[string]
			delta := s.Add(coterie.NodeID(fmt.Sprint("writer", i)), fmt.Sprint(i))
			state, err := delta.MarshalBinary()
			require.NoError(t, err)
			require.NoError(t, c.nodes[c.ids[i%len(c.ids)]].Put(ctx, "set", state, nil))
		}
		v, err := c.nodes["b"].Get(ctx, "set")
		require.NoError(t, err)
		require.Len(t, v.Siblings, 1)
		var s crdt.ORSet[string]
		require.NoError(t, s.UnmarshalBinary(v.Siblings[0]))
		require.Equal(t, 50, s.Len())
	}, "a", "b", "c", "d")
}

// Without a quorum an operation ends by an error that tells who was reached; ctx ends it at any time; a node that is closed
// or whose disk has failed says so.
func TestErrors(t *testing.T) {
	inBubble(t, plain, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		a := c.nodes["a"]
		require.NoError(t, a.Put(ctx, "x", []byte("v"), nil))
		c.stop("b")
		c.stop("c")
		short, cancel := context.WithTimeout(ctx, time.Second)
		err := a.Put(short, "x", []byte("w"), nil)
		cancel()
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		err = a.Put(ctx, "x", []byte("w"), nil)
		require.ErrorIs(t, err, coterie.ErrNoQuorum)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		var reached *leaderless.NoQuorumError
		require.ErrorAs(t, err, &reached)
		require.Equal(t, []coterie.NodeID{"a"}, reached.Reached)
		require.Contains(t, err.Error(), "2 of the replicas")
		_, err = a.Get(ctx, "x")
		require.ErrorIs(t, err, coterie.ErrNoQuorum)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		v, err := a.With(leaderless.Quorum{R: 1}).Get(ctx, "x")
		require.NoError(t, err)
		require.Len(t, v.Siblings, 2) // those that failed are there, equal ones once
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_, err = a.Get(ended, "x")
		require.ErrorIs(t, err, context.Canceled)

		done := make(chan error, 1)
		go func() { done <- a.Put(ctx, "x", []byte("y"), nil) }()
		synctest.Wait()
		require.NoError(t, a.Close())
		err = <-done
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		_, err = a.Get(ctx, "x")
		require.ErrorIs(t, err, coterie.ErrClosed)
		_, err = a.Status(ctx)
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.NoError(t, a.Close())

		c.start("b")
		c.journals["b"].fail.Store(true)
		err = c.nodes["b"].Put(ctx, "x", []byte("y"), nil)
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorContains(t, c.nodes["b"].Err(), "disk gone")
	}, "a", "b", "c")
}

// A node that was stopped has everything back after its restart, from its own journal.
func TestRestart(t *testing.T) {
	inBubble(t, func(c *leaderless.Config) { c.N, c.W, c.R = 1, 1, 1 }, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		for i := range 3000 { // more than the journal takes without being made shorter
			key := fmt.Sprint(i % 10)
			v, err := c.nodes["a"].Get(ctx, key)
			require.NoError(t, err)
			require.NoError(t, c.nodes["a"].Put(ctx, key, []byte(fmt.Sprint(i)), v.Context))
		}
		c.stop("a")
		records := 0
		require.NoError(t, c.journals["a"].Replay(func([]byte) error { records++; return nil }))
		require.Less(t, records, 2500)
		c.start("a")
		for i := 2990; i < 3000; i++ {
			v, err := c.nodes["a"].Get(ctx, fmt.Sprint(i%10))
			require.NoError(t, err)
			require.Equal(t, [][]byte{[]byte(fmt.Sprint(i))}, v.Siblings)
		}
	}, "a")
}

// While keys move to another ring, step by step, each acknowledged write is read, at every node and step; afterwards the
// nodes that own a key hold it and no other.
func TestPlacementChangesStepByStep(t *testing.T) {
	inBubble(t, func(c *leaderless.Config) { c.SyncEvery = time.Second }, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		before, after := []coterie.NodeID{"a", "b", "c", "d"}, []coterie.NodeID{"b", "c", "d", "e", "f"}
		c.set(before, nil)
		written := 0
		check := func() {
			for i := range 60 {
				v, err := c.nodes[c.ids[i%len(c.ids)]].Get(ctx, fmt.Sprint(i))
				require.NoError(t, err)
				if i < written {
					require.Equal(t, [][]byte{[]byte(fmt.Sprint(i))}, v.Siblings, i)
				}
			}
			for range 10 {
				key := fmt.Sprint(written)
				require.NoError(t, c.nodes[c.ids[written%len(c.ids)]].Put(ctx, key, []byte(key), nil))
				written++
			}
		}
		check()
		c.set(before, after)
		check()
		for _, id := range c.ids {
			for { // until all that it shares with others is equal
				s, err := c.nodes[id].Status(ctx)
				require.NoError(t, err)
				if len(s.SyncedWith) == len(c.ids)-1 {
					break
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		check()
		c.set(after, before)
		check()
		c.set(after, nil)
		check()
		time.Sleep(10 * time.Second)
		check()
		s, err := c.nodes["a"].Status(ctx)
		require.NoError(t, err)
		require.Zero(t, s.Keys)
		require.Zero(t, s.Hints)
		require.Error(t, c.nodes["a"].SetPlacement(ctx, leaderless.Placement{}))
	}, "a", "b", "c", "d", "e", "f")
}

func (c *cluster) set(ring, also []coterie.NodeID) {
	c.t.Helper()
	for _, id := range c.ids {
		p := leaderless.Placement{Ring: c.ring(ring...)}
		if also != nil {
			p.Also = c.ring(also...)
		}
		require.NoError(c.t, c.nodes[id].SetPlacement(c.t.Context(), p))
	}
}

// On real files: what was acknowledged is there after all nodes were stopped at once.
func TestOnDisk(t *testing.T) {
	ids := []coterie.NodeID{"a", "b", "c"}
	dirs := map[coterie.NodeID]string{"a": t.TempDir(), "b": t.TempDir(), "c": t.TempDir()}
	ctx := t.Context()
	for round := range 3 {
		network := transport.NewNetwork(transport.NetworkConfig{})
		var nodes []*leaderless.Node
		var logs []*wal.Log
		for _, id := range ids {
			log, err := wal.Open(wal.Config{Dir: dirs[id], Owner: id})
			require.NoError(t, err)
			ring, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 64}, ids...)
			require.NoError(t, err)
			n, err := leaderless.Start(leaderless.Config{ID: id, Ring: ring, Transport: network.Join(id), Journal: log})
			require.NoError(t, err)
			nodes, logs = append(nodes, n), append(logs, log)
		}
		for i := range round * 10 {
			v, err := nodes[i%3].Get(ctx, fmt.Sprint(i))
			require.NoError(t, err)
			require.Equal(t, [][]byte{[]byte("v")}, v.Siblings)
		}
		for i := range 10 {
			require.NoError(t, nodes[i%3].Put(ctx, fmt.Sprint(round*10+i), []byte("v"), nil))
		}
		for i := range nodes {
			require.NoError(t, nodes[i].Close())
			require.NoError(t, logs[i].Close())
		}
	}
}

func TestConfigErrors(t *testing.T) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	link := network.Join("a")
	ring, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 64}, "a", "b", "c")
	require.NoError(t, err)
	for want, change := range map[string]func(*leaderless.Config){
		"Config.ID is required":        func(c *leaderless.Config) { c.ID = "" },
		"Config.ID \"a\\x00\" has":     func(c *leaderless.Config) { c.ID = "a\x00" },
		"Config.Ring is required":      func(c *leaderless.Config) { c.Ring = nil },
		"Config.N 17":                  func(c *leaderless.Config) { c.N = 17 },
		"Config.R 4":                   func(c *leaderless.Config) { c.R = 4 },
		"Config.W -1":                  func(c *leaderless.Config) { c.W = -1 },
		"Config.Grace -1ns":            func(c *leaderless.Config) { c.Grace = -1 },
		"Config.Timeout 2h0m0s":        func(c *leaderless.Config) { c.Grace, c.Timeout = 3*time.Hour, 2*time.Hour },
		"Config.HintTTL 2h0m0s":        func(c *leaderless.Config) { c.Grace, c.HintTTL = 4*time.Hour, 2*time.Hour },
		"Config.MaxHintBytes -1":       func(c *leaderless.Config) { c.MaxHintBytes = -1 },
		"Config.Transport is required": func(c *leaderless.Config) { c.Transport = nil },
		"Config.Journal is required":   func(c *leaderless.Config) { c.Journal = nil },
		"Config.Transport belongs to":  func(c *leaderless.Config) { c.ID = "b" },
	} {
		cfg := leaderless.Config{ID: "a", Ring: ring, Transport: link, Journal: new(host.MemoryJournal)}
		change(&cfg)
		_, err := leaderless.Start(cfg)
		require.ErrorContains(t, err, want)
	}
}
