package merkle_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/transport"
)

func start(t *testing.T, network *transport.Network, id coterie.NodeID, contents map[string]int, cfg merkle.SyncConfig) *merkle.Node {
	t.Helper()
	cfg.Tree, cfg.Transport = treeOf(t, contents), network.Join(id)
	node, err := merkle.Start(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	return node
}

func sides(differences []merkle.Difference) map[string]merkle.Side {
	m := map[string]merkle.Side{}
	for _, d := range differences {
		m[d.Key] = d.Side
	}
	return m
}

// Many callers, of both nodes, while others write other keys: each learns what differs.
func TestNodesAtOnce(t *testing.T) {
	a, b := contents(1, 3000, 2500)
	network := transport.NewNetwork(transport.NetworkConfig{})
	nodes := map[coterie.NodeID]*merkle.Node{
		"a": start(t, network, "a", a, merkle.SyncConfig{}),
		"b": start(t, network, "b", b, merkle.SyncConfig{}),
	}
	want := map[coterie.NodeID]map[string]merkle.Side{"a": difference(a, b), "b": difference(b, a)}
	var wg sync.WaitGroup
	for i := range 8 {
		id, peer := coterie.NodeID("a"), coterie.NodeID("b")
		if i%2 == 1 {
			id, peer = peer, id
		}
		wg.Go(func() {
			differences, stats, err := nodes[id].Sync(t.Context(), peer)
			if err != nil || !maps.Equal(want[id], sides(differences)) || stats.Differences != len(want[id]) {
				t.Errorf("%s: %d differences of %d, %+v: %v", id, len(differences), len(want[id]), stats, err)
			}
		})
		wg.Go(func() {
			if err := nodes[id].Update(t.Context(), func(tree *merkle.Tree) { tree.Set("k1", []byte("1")) }); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	require.Zero(t, nodes["a"].Metrics().Malformed+nodes["b"].Metrics().Malformed)
}

// Nobody answers: the exchange ends by itself, by its caller's ctx, or with the node.
func TestSilentPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		silent := network.Join("silent")
		defer silent.Close()
		node := start(t, network, "a", map[string]int{"x": 1}, merkle.SyncConfig{GiveUp: 5 * time.Second, MaxExchanges: 2})
		began := time.Now()
		_, _, err := node.Sync(t.Context(), "silent")
		require.ErrorIs(t, err, merkle.ErrNoReply)
		require.InDelta(t, 5, time.Since(began).Seconds(), 0.1)

		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _, err = node.Sync(short, "silent")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		synctest.Wait() // it was taken back
		_, _, err = node.Sync(short, "silent")
		require.ErrorIs(t, err, context.DeadlineExceeded)

		errs := make(chan error, 3)
		for range 3 {
			go func() {
				_, _, err := node.Sync(t.Context(), "silent")
				errs <- err
			}()
		}
		require.ErrorIs(t, <-errs, coterie.ErrOverloaded) // two places are free again
		synctest.Wait()
		require.NoError(t, node.Close())
		require.ErrorIs(t, <-errs, coterie.ErrClosed)
		require.ErrorIs(t, <-errs, coterie.ErrClosed)
		_, _, err = node.Sync(t.Context(), "silent")
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorIs(t, node.Update(t.Context(), func(*merkle.Tree) { t.Error("ran") }), coterie.ErrClosed)
		require.NoError(t, node.Close())
	})
}

// What one call gathers is bounded; the node goes on.
func TestSyncThatFindsTooMuch(t *testing.T) {
	a, b := contents(1, 3000, 2500)
	network := transport.NewNetwork(transport.NetworkConfig{})
	want := difference(a, b)
	total := 0
	for key := range want {
		total += 32 + len(key)
	}
	node := start(t, network, "a", a, merkle.SyncConfig{MaxFound: total / 2, MaxExchanges: 1})
	exact := start(t, network, "c", a, merkle.SyncConfig{MaxFound: total})
	start(t, network, "b", b, merkle.SyncConfig{})
	for range 3 {
		differences, _, err := node.Sync(t.Context(), "b")
		require.ErrorIs(t, err, merkle.ErrTooMany)
		require.InDelta(t, len(want)/2, len(differences), 5)
		for key, side := range sides(differences) {
			require.Equal(t, want[key], side)
		}
	}
	differences, _, err := exact.Sync(t.Context(), "b")
	require.NoError(t, err)
	require.Len(t, differences, len(want))
}

// Requests that are lost are sent again, at intervals that double.
func TestResends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		peer := network.Join("b")
		defer peer.Close()
		began := time.Now()
		var at []time.Duration
		var mu sync.Mutex
		tree := treeOf(t, map[string]int{"x": 2})
		peer.Receive(func(from coterie.NodeID, payload []byte) {
			mu.Lock()
			defer mu.Unlock()
			if at = append(at, time.Since(began).Round(100*time.Millisecond)); len(at) < 4 {
				return
			}
			reply, err := merkle.Answer(tree, payload)
			if err != nil {
				t.Error(err)
			}
			_ = peer.Send(from, reply)
		})
		node := start(t, network, "a", map[string]int{"x": 1}, merkle.SyncConfig{Resend: time.Second})
		differences, stats, err := node.Sync(t.Context(), "b")
		require.NoError(t, err)
		require.Equal(t, []merkle.Difference{{Key: "x", Side: merkle.Both}}, differences)
		require.Equal(t, 2, stats.Rounds)
		mu.Lock()
		defer mu.Unlock()
		require.Equal(t, []time.Duration{0, time.Second, 3 * time.Second, 7 * time.Second}, at[:4])
	})
}

// Background exchanges find what differs without being asked, at about each interval.
func TestBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		found := map[coterie.NodeID][]string{}
		for _, id := range []coterie.NodeID{"b", "c"} {
			start(t, network, id, map[string]int{"x": 1, string("on " + id): 1}, merkle.SyncConfig{})
		}
		node := start(t, network, "a", map[string]int{"x": 1}, merkle.SyncConfig{
			Peers: []coterie.NodeID{"b", "c"}, Interval: time.Minute,
			Found: func(peer coterie.NodeID, differences []merkle.Difference) {
				for _, d := range differences {
					found[peer] = append(found[peer], d.Key+" "+d.Side.String())
				}
			},
		})
		time.Sleep(20 * time.Minute)
		require.NoError(t, node.Close())
		require.InDelta(t, 20, len(found["b"])+len(found["c"]), 6)
		require.InDelta(t, len(found["b"]), len(found["c"]), 1)
		for id, keys := range found {
			require.Equal(t, []string{"on " + string(id) + " right"}, slices.Compact(keys))
		}
	})
}

func TestNodeOfAnotherHash(t *testing.T) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	node := start(t, network, "a", map[string]int{"x": 1}, merkle.SyncConfig{})
	tree, err := merkle.New(merkle.Config{Hash: merkle.SHA256})
	require.NoError(t, err)
	other, err := merkle.Start(merkle.SyncConfig{Tree: tree, Transport: network.Join("b")})
	require.NoError(t, err)
	defer other.Close()
	_, _, err = node.Sync(t.Context(), "b")
	require.ErrorIs(t, err, merkle.ErrIncompatible)
}

func TestConfigs(t *testing.T) {
	tree := treeOf(t, nil)
	for field, cfg := range map[string]merkle.SyncConfig{
		"Tree":         {Seed: 1},
		"Seed":         {Tree: tree},
		"Resend":       {Tree: tree, Seed: 1, Resend: -1},
		"GiveUp":       {Tree: tree, Seed: 1, GiveUp: -1},
		"MaxFound":     {Tree: tree, Seed: 1, MaxFound: -1},
		"MaxExchanges": {Tree: tree, Seed: 1, MaxExchanges: -1},
		"Interval":     {Tree: tree, Seed: 1, Interval: -1},
		"Peers":        {Tree: tree, Seed: 1, Peers: []coterie.NodeID{""}},
	} {
		_, err := merkle.NewCore(cfg)
		require.ErrorContains(t, err, "SyncConfig."+field)
	}
	_, err := merkle.Start(merkle.SyncConfig{Tree: tree})
	require.ErrorContains(t, err, "SyncConfig.Transport")
	network := transport.NewNetwork(transport.NetworkConfig{})
	_, err = merkle.Start(merkle.SyncConfig{Transport: network.Join("a")})
	require.ErrorContains(t, err, "SyncConfig.Tree")
	_, err = merkle.New(merkle.Config{Hash: 7})
	require.ErrorContains(t, err, "Config.Hash")
	_, err = merkle.New(merkle.Config{Secret: []byte("x")})
	require.ErrorContains(t, err, "Config.Secret")
}

// A core rejects what is none of its messages, and changes nothing.
func TestCoreRejects(t *testing.T) {
	core, err := merkle.NewCore(merkle.SyncConfig{Tree: treeOf(t, map[string]int{"x": 1}), Seed: 1})
	require.NoError(t, err)
	now := time.Now()
	require.Error(t, core.Replay(nil))
	core.Tick(now)
	_, err = core.Sync(now, "b")
	require.NoError(t, err)
	request := core.Ready().Send[0].Payload
	for _, payload := range [][]byte{nil, {1}, {1, 9}, {1, 0x81, 0}, {2, 1}, append(slices.Clone(request), 0)} {
		require.Error(t, core.Step(now, "b", payload))
		ready := core.Ready()
		require.Empty(t, ready.Send)
		require.Empty(t, ready.Events)
		require.Contains(t, core.Describe(payload), "")
	}
	reply, err := merkle.Answer(treeOf(t, map[string]int{"x": 1}), request)
	require.NoError(t, err)
	require.NoError(t, core.Step(now, "c", reply)) // not whom it asked
	require.Empty(t, core.Ready().Events)
	require.Error(t, core.Step(now, "b", reply[:len(reply)-1]))
	require.Empty(t, core.Ready().Events)
	require.NoError(t, core.Step(now, "b", reply))
	require.IsType(t, merkle.Ended{}, core.Ready().Events[0])
	require.Equal(t, fmt.Sprintf("Probe exchange=%x number=1, %d bytes", request[2:10], len(request)), core.Describe(request))
	require.Contains(t, core.Describe(reply), "ProbeReply")
	require.Contains(t, core.Describe(nil), "not merkle's")
}
