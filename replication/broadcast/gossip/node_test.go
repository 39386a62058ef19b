package gossip_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/broadcast/gossip"
	"github.com/coterie-go/coterie/transport"
)

func TestNodes(t *testing.T) {
	for _, mode := range []gossip.Mode{gossip.Push, gossip.Pull, gossip.PushPull, gossip.Lazy} {
		t.Run(mode.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := transport.NewNetwork(transport.NetworkConfig{})
				peers := []coterie.NodeID{"a", "b", "c", "d"}
				told := make(chan string, 100)
				var nodes []*gossip.Node
				for _, id := range peers {
					node, err := gossip.Start(gossip.Config{
						ID: id, Group: "test", Peers: peers, Mode: mode, Transport: network.Join(id), Interest: 10,
						Handle: func(d gossip.Delivered) { told <- fmt.Sprintf("%s %s/%d %s", id, d.From, d.Number, d.Payload) },
					})
					require.NoError(t, err)
					nodes = append(nodes, node)
				}
				require.NoError(t, nodes[0].Down(t.Context(), "d"))
				require.NoError(t, nodes[0].Up(t.Context(), "d"))
				number, err := nodes[0].Broadcast(t.Context(), []byte("x"))
				require.NoError(t, err)
				require.EqualValues(t, 1, number)
				time.Sleep(10 * time.Second)
				synctest.Wait()
				got := map[string]bool{}
				for range peers {
					got[<-told] = true
				}
				require.Equal(t, map[string]bool{"a a/1 x": true, "b a/1 x": true, "c a/1 x": true, "d a/1 x": true}, got)
				m, err := nodes[3].Metrics(t.Context())
				require.NoError(t, err)
				require.EqualValues(t, 1, m.Delivered)
				canceled, cancel := context.WithCancel(t.Context())
				cancel()
				_, err = nodes[0].Broadcast(canceled, nil)
				require.ErrorIs(t, err, context.Canceled)
				for _, node := range nodes {
					require.NoError(t, node.Close())
					require.NoError(t, node.Close())
					<-node.Done()
					require.NoError(t, node.Err())
					_, err = node.Broadcast(t.Context(), nil)
					require.ErrorIs(t, err, coterie.ErrClosed)
				}
				require.Empty(t, told)
			})
		})
	}
}

func TestConfigErrors(t *testing.T) {
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	for want, change := range map[string]func(*gossip.Config){
		"Config.ID is required":        func(c *gossip.Config) { c.ID = "" },
		"Config.Peers has an empty id": func(c *gossip.Config) { c.Peers = []coterie.NodeID{"b", ""} },
		"Config.Mode 0":                func(c *gossip.Config) { c.Mode = 0 },
		"Config.Mode 5":                func(c *gossip.Config) { c.Mode = 5 },
		"Config.Fanout -1":             func(c *gossip.Config) { c.Fanout = -1 },
		"Config.Fanout 1025":           func(c *gossip.Config) { c.Fanout = 1025 },
		"Config.Interval -1ns":         func(c *gossip.Config) { c.Interval = -1 },
		"Config.Graft -1ns":            func(c *gossip.Config) { c.Graft = -1 },
		"Config.Keep 2000h0m0s":        func(c *gossip.Config) { c.Keep = 2000 * time.Hour },
		"Config.Interest -1":           func(c *gossip.Config) { c.Interest = -1 },
		"Config.MaxBytes -1":           func(c *gossip.Config) { c.MaxBytes = -1 },
		"Config.MaxBytes 1000":         func(c *gossip.Config) { c.MaxBytes = 1000 },
		"Config.MaxMessage -1":         func(c *gossip.Config) { c.MaxMessage = -1 },
		"Config.Remember -1":           func(c *gossip.Config) { c.Remember = -1 },
		"Config.Transport is required": func(c *gossip.Config) { c.Transport = nil },
		"Config.Transport is of":       func(c *gossip.Config) { c.ID = "b" },
	} {
		cfg := gossip.Config{ID: "a", Group: "test", Peers: []coterie.NodeID{"a", "b"}, Mode: gossip.Push, Transport: link}
		change(&cfg)
		_, err := gossip.Start(cfg)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "gossip: ")
	}
	_, err := gossip.NewCore(gossip.Config{ID: "a", Group: "test", Mode: gossip.Push})
	require.ErrorContains(t, err, "Config.Seed is 0")
}
