package broadcast_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

var abc = []coterie.NodeID{"a", "b", "c"}

type cluster struct {
	t        *testing.T
	network  *transport.Network
	cfg      broadcast.Config
	nodes    map[coterie.NodeID]*broadcast.Node
	links    map[coterie.NodeID]coterie.Transport
	journals map[coterie.NodeID]*host.MemoryJournal

	mu   sync.Mutex // guards told
	told map[coterie.NodeID][]string
}

func newCluster(t *testing.T, cfg broadcast.Config) *cluster {
	t.Helper()
	c := &cluster{
		t: t, network: transport.NewNetwork(transport.NetworkConfig{}), cfg: cfg,
		nodes: map[coterie.NodeID]*broadcast.Node{}, links: map[coterie.NodeID]coterie.Transport{},
		journals: map[coterie.NodeID]*host.MemoryJournal{}, told: map[coterie.NodeID][]string{},
	}
	for _, id := range abc {
		c.journals[id] = new(host.MemoryJournal)
		c.start(id)
	}
	return c
}

func (c *cluster) start(id coterie.NodeID) {
	c.t.Helper()
	cfg := c.cfg
	cfg.ID, cfg.Peers, cfg.Journal = id, abc, c.journals[id]
	c.links[id] = c.network.Join(id)
	cfg.Transport = c.links[id]
	cfg.Handle = func(event any) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if d, ok := event.(broadcast.Delivered); ok {
			c.told[id] = append(c.told[id], string(d.Payload))
		} else {
			c.t.Errorf("%s: %T%v", id, event, event)
		}
	}
	node, err := broadcast.Start(cfg)
	require.NoError(c.t, err)
	c.nodes[id] = node
}

func (c *cluster) stop(id coterie.NodeID) {
	c.t.Helper()
	require.NoError(c.t, c.nodes[id].Close())
	require.NoError(c.t, c.nodes[id].Close()) // twice is harmless
	require.NoError(c.t, c.links[id].Close())
}

func (c *cluster) log(id coterie.NodeID) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]string(nil), c.told[id]...)
}

// Senders on all nodes, one node stopped and started meanwhile: all hear the same, in one order with Total.
func TestNodes(t *testing.T) {
	for order := broadcast.BestEffort; order <= broadcast.Total; order++ {
		t.Run(order.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, broadcast.Config{Order: order})
				var senders sync.WaitGroup
				for _, id := range abc[:2] {
					node := c.nodes[id]
					senders.Go(func() {
						for i := range 100 {
							_, err := node.Broadcast(t.Context(), fmt.Append(nil, id, i))
							if err != nil {
								t.Error(err)
							}
							time.Sleep(3 * time.Millisecond)
						}
					})
				}
				if order != broadcast.BestEffort { // to which a restarted node is told some things again
					time.Sleep(100 * time.Millisecond)
					c.stop("c")
					time.Sleep(100 * time.Millisecond)
					c.start("c")
				}
				senders.Wait()
				_, err := c.nodes["c"].Broadcast(t.Context(), []byte("last"))
				require.NoError(t, err)
				time.Sleep(time.Minute)
				for _, id := range abc {
					log := c.log(id)
					require.Len(t, log, 201, id)
					if order == broadcast.Total {
						require.Equal(t, c.log("a"), log)
					} else {
						require.ElementsMatch(t, c.log("a"), log)
					}
					m, err := c.nodes[id].Metrics(t.Context())
					require.NoError(t, err)
					require.Zero(t, m.Kept)
				}
				for _, id := range abc {
					c.stop(id)
					<-c.nodes[id].Done()
					require.NoError(t, c.nodes[id].Err())
				}
			})
		})
	}
}

// What was delivered and not confirmed is delivered again to the next incarnation.
func TestNodeConfirms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, broadcast.Config{Order: broadcast.FIFO, Confirm: true})
		for i := range 3 {
			_, err := c.nodes["b"].Broadcast(t.Context(), fmt.Append(nil, i))
			require.NoError(t, err)
		}
		time.Sleep(time.Second)
		require.NoError(t, c.nodes["a"].Confirm("b", 2))
		time.Sleep(time.Second)
		c.stop("a")
		c.start("a")
		time.Sleep(time.Second)
		require.Equal(t, []string{"0", "1", "2", "2"}, c.log("a"))
		for _, id := range abc {
			c.stop(id)
		}
		require.ErrorIs(t, c.nodes["a"].Confirm("b", 3), coterie.ErrClosed)
	})
}

// A call does not outlive its ctx, a node that lost its disk says why it stopped, and a closed one rejects.
func TestErrorsOfNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		disk := &fakes.GatedJournal{Gate: make(chan error)}
		node, err := broadcast.Start(broadcast.Config{
			ID: "a", Peers: abc, Order: broadcast.FIFO, Transport: network.Join("a"), Journal: disk,
		})
		require.NoError(t, err)
		disk.Gate <- nil // the record of the directory
		_, err = node.Broadcast(t.Context(), make([]byte, 2<<20))
		require.ErrorContains(t, err, "Config.MaxMessage")
		_, err = node.Broadcast(t.Context(), []byte("x")) // its sync hangs
		require.NoError(t, err)
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = node.Broadcast(ctx, []byte("y"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		disk.Gate <- errors.New("disk gone")
		<-node.Done()
		require.ErrorContains(t, node.Err(), "disk gone")
		_, err = node.Broadcast(t.Context(), []byte("z"))
		require.ErrorIs(t, err, coterie.ErrClosed)
		_, err = node.Metrics(t.Context())
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.Error(t, node.Close())
	})
}

func TestConfigErrors(t *testing.T) {
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	other := new(host.MemoryJournal)
	require.NoError(t, other.Append([]byte{1, 12, 0, 0, 0, 0, 1}))
	for want, change := range map[string]func(*broadcast.Config){
		"Config.ID is required":        func(c *broadcast.Config) { c.ID = "" },
		"Config.Peers lacks":           func(c *broadcast.Config) { c.Peers = abc[1:] },
		"Config.Peers names":           func(c *broadcast.Config) { c.Peers = []coterie.NodeID{"a", "b", "a"} },
		"Config.Peers has an empty":    func(c *broadcast.Config) { c.Peers = []coterie.NodeID{"a", ""} },
		"Config.Peers has 66 nodes":    func(c *broadcast.Config) { c.Peers = append(make([]coterie.NodeID, 65), "a") },
		"Config.Order 0":               func(c *broadcast.Config) { c.Order = 0 },
		"Config.Order 6":               func(c *broadcast.Config) { c.Order = 6 },
		"Config.Confirm":               func(c *broadcast.Config) { c.Order, c.Confirm = broadcast.BestEffort, true },
		"Config.Resend -1ns":           func(c *broadcast.Config) { c.Resend = -1 },
		"Config.ElectionTimeout -1ns":  func(c *broadcast.Config) { c.ElectionTimeout = -1 },
		"Config.MaxMessage -1":         func(c *broadcast.Config) { c.MaxMessage = -1 },
		"Config.MaxBytes -1":           func(c *broadcast.Config) { c.MaxBytes = -1 },
		"Config.MaxBytes 1000000":      func(c *broadcast.Config) { c.MaxBytes = 1_000_000 },
		"Config.Transport is required": func(c *broadcast.Config) { c.Transport = nil },
		"Config.Transport is of":       func(c *broadcast.Config) { c.ID = "b" },
		"Config.Journal is required":   func(c *broadcast.Config) { c.Journal = nil },
		"of a group with other peers":  func(c *broadcast.Config) { c.Journal = other },
	} {
		cfg := broadcast.Config{ID: "a", Peers: abc, Order: broadcast.FIFO, Transport: link, Journal: new(host.MemoryJournal)}
		change(&cfg)
		_, err := broadcast.Start(cfg)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "broadcast: ")
	}
	_, err := broadcast.NewCore(broadcast.Config{ID: "a", Peers: abc, Order: broadcast.FIFO})
	require.ErrorContains(t, err, "Config.Seed is 0")
}

func TestPeersThatAreTooOldAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged bytes.Buffer
		network := transport.NewNetwork(transport.NetworkConfig{})
		link := network.Join("a")
		defer link.Close()
		node, err := broadcast.Start(broadcast.Config{
			ID: "a", Peers: abc, Order: broadcast.FIFO, Transport: link, Journal: new(host.MemoryJournal),
			Log: slog.New(slog.NewTextHandler(&logged, nil)),
		})
		require.NoError(t, err)
		announce := func(id coterie.NodeID, release int) error {
			var out coterie.Outbox
			gate := greeting.NewGate(greeting.Config{ID: id, Peers: []coterie.NodeID{"a"}})
			gate.Say(greeting.Directory{Incarnations: []greeting.ID{greeting.ID(release)}}, false, greeting.Least("coterie.release", release))
			gate.SendHandshakes(time.Now(), &out)
			link := network.Join(id)
			defer link.Close()
			require.NoError(t, link.Send("a", out.Take().Send[0].Payload))
			time.Sleep(time.Second)
			_, err := node.Broadcast(t.Context(), nil)
			return err
		}
		require.NoError(t, announce("b", 6), "a and c are a majority")
		err = announce("c", 6)
		require.ErrorIs(t, err, coterie.ErrNoQuorum)
		require.ErrorAs(t, err, new(*greeting.TooOldError))
		require.NoError(t, announce("c", 7))
		require.NoError(t, node.Close())
		require.Contains(t, logged.String(), "b runs release 6, which is too old")
	})
}
