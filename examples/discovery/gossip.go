package main

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/membership/scuttlebutt"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

// gossip is a backend without a server. Every process is a member of a swim group with three seeds. The first seed
// publishes the price by scuttlebutt. An outage drops all gossip.
type gossip struct {
	members, settings *transport.Network
	down              atomic.Bool
	seeds             []*member
}

// member is the gossip of one process.
type member struct {
	swim     *swim.Node
	settings *scuttlebutt.Node
	price    atomic.Int64
	closers
}

func openGossip(context.Context) (stoppable, error) {
	g := &gossip{members: transport.NewNetwork(transport.NetworkConfig{}), settings: transport.NewNetwork(transport.NetworkConfig{})}
	for i, id := range registryNodes {
		seed, err := g.startMember(id, registryNodes[:i])
		if err != nil {
			return nil, err
		}
		g.seeds = append(g.seeds, seed)
	}
	return g, nil
}

func (g *gossip) startMember(id coterie.NodeID, seeds []coterie.NodeID) (m *member, err error) {
	m = new(member)
	m.price.Store(firstPrice)
	members, settings := unreliable{g.members.Join(id), &g.down}, unreliable{g.settings.Join(id), &g.down}
	m.swim, err = swim.Start(swim.Config{
		ID: id, Group: "shop", Transport: members, Seeds: slices.Clone(seeds),
		ProbeInterval: 100 * time.Millisecond, SyncInterval: 500 * time.Millisecond, RetryInterval: 500 * time.Millisecond,
	})
	if err != nil {
		return nil, err
	}
	m.settings, err = scuttlebutt.Start(scuttlebutt.Config{ID: id, Group: "shop", Transport: settings, Peers: registryNodes, OnChange: m.changed})
	m.closers = closers{members, settings, m.swim, m.settings}
	return m, err
}

func (m *member) changed(c scuttlebutt.Change) {
	if price, err := strconv.ParseInt(c.Value, 10, 64); c.Key == "price" && err == nil {
		m.price.Store(price)
	}
}

func (g *gossip) join(ctx context.Context, name string) (*process, error) {
	m, err := g.startMember(coterie.NodeID(name), registryNodes)
	if err != nil {
		return nil, err
	}
	reg, err := registry.New(registry.Config{Group: m.swim})
	return &process{registry: reg, price: func() int { return int(m.price.Load()) }, exit: func() {
		m.close()
		_ = reg.Close(ctx)
	}}, err
}

func (g *gossip) setPrice(ctx context.Context, price int) error {
	return g.seeds[0].settings.Set(ctx, "price", strconv.Itoa(price))
}

func (g *gossip) stop() { g.down.Store(true) }

func (g *gossip) start() error {
	g.down.Store(false)
	return nil
}

func (g *gossip) close() {
	for _, seed := range g.seeds {
		seed.close()
	}
}

// unreliable is a transport that loses all messages during an outage.
type unreliable struct {
	coterie.Transport
	down *atomic.Bool
}

func (u unreliable) Send(to coterie.NodeID, payload []byte) error {
	if u.down.Load() {
		return nil
	}
	return u.Transport.Send(to, payload)
}
