package main

import (
	"context"
	"encoding"
	"errors"
	"log"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

// pod is one instance of the service. It needs no disk.
type pod struct {
	members  *swim.Node
	ring     *hashring.Ring[coterie.NodeID] // the live members, and the owner of each key
	visits   crdt.GCounter                  // used only through replica; keeps one entry for each past writer
	replica  *gossip.Node
	unfollow func()
}

// start joins the group, and returns when the pod has caught up. After an error the process should exit.
func start(ctx context.Context, link coterie.Transport, cfg swim.Config) (p *pod, err error) {
	p = new(pod)
	mux := transport.NewMux(link) // both protocols share one port
	cfg.Transport = mux.Channel(1)
	if p.members, err = swim.Start(cfg); err != nil {
		return nil, err
	}
	counter := gossip.Config{ID: cfg.ID, Group: cfg.Group, Dynamic: true, State: gossip.State(&p.visits), Transport: mux.Channel(2), Log: cfg.Log}
	if p.replica, err = gossip.Start(counter); err != nil {
		return nil, err
	}
	if p.ring, err = hashring.NewRing(hashring.Config[coterie.NodeID]{}); err != nil {
		return nil, err
	}
	if len(cfg.Seeds) > 0 { // before Follow, so that CatchUp has peers to wait for
		if err := join(ctx, p.members); err != nil {
			return nil, err
		}
	}
	p.unfollow, err = membership.Follow(p.members, func(err error) { log.Print(err) }, p.ring.Set, p.replica.SetPeers)
	if err != nil {
		return nil, err
	}
	return p, p.replica.CatchUp(ctx)
}

func (p *pod) visit(ctx context.Context) error {
	writer := p.replica.Writer() // new at each start, so a pod may reuse its name
	return p.replica.Update(ctx, func() (encoding.BinaryMarshaler, error) { return p.visits.Inc(writer, 1), nil })
}

func (p *pod) count(ctx context.Context) (n uint64, err error) {
	err = p.replica.View(ctx, func() { n = p.visits.Value() })
	return n, err
}

// leave waits until a pod that stays has this pod's visits, and then leaves the group.
func (p *pod) leave(ctx context.Context) error {
	return errors.Join(p.replica.Drain(ctx), p.members.Leave(ctx))
}

func (p *pod) Close() error {
	p.unfollow()
	return errors.Join(p.replica.Close(), p.members.Close())
}
