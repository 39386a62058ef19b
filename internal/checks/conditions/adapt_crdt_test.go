package conditions

import (
	"context"
	"encoding"
	"errors"
	"slices"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
)

var crdtAdapter = adapter{
	name: "crdt/gossip", has: peers | journal | state | values | eventual | procedure, settings: []string{"LogBytes"},
	swap: swapCRDT, adminCalls: crdtCalls, pastMemberBytes: 100,
	start: func(p *process) (*node, error) { return startCRDT(p, false) },
	restore: func(g *group, ids []id) error { // the newest copy fills nodes with new names
		newest := ids[len(ids)-1]
		g.start(newest)
		g.ids = []id{newest, "y", "z"}
		defer g.start("y", "z")
		return g.ask(newest, func(ctx context.Context, at *node) error {
			n := at.api.(*gossip.Node)
			return errors.Join(n.Evict(ctx, ids[0]), n.Evict(ctx, ids[1]), n.Join(ctx, "y"), n.Join(ctx, "z"))
		})
	},
	replace: underNewName(swapCRDT),
}

var dynamicCRDTAdapter = adapter{
	name: "crdt/gossip", variant: "dynamic", has: peers | journal | state | values | eventual, settings: crdtAdapter.settings,
	swap:  swapDynamicCRDT,
	start: func(p *process) (*node, error) { return startCRDT(p, true) },
}

// startCRDT runs a map of registers. A dynamic node has no journal while members change, as on a pod.
func startCRDT(p *process, dynamic bool) (*node, error) {
	var registers crdt.ORMap[string, crdt.MVRegister[string]]
	var name string
	if dynamic {
		name = p.group.name
	}
	n, err := gossip.Start(lifted(p.lifter, gossip.Config{
		ID: p.id, Peers: without(p.peers, p.id), State: gossip.State(&registers), Transport: p.link(0), Log: p.log,
		Dynamic: dynamic, Group: name, Journal: pick(!dynamic || !p.changing, p.journal()),
		Seed: p.seed, LogBytes: tuned(p, small, "LogBytes", smallLog) + pick(p.setting == "LogBytes", 1), CompactBytes: tuned(p, small, "CompactBytes", smallLog),
	}))
	if err != nil {
		return nil, err
	}
	return &node{
		close: n.Close, err: n.Err, api: n,
		write: func(ctx context.Context, key string, value []byte) error {
			return n.Update(ctx, func() (encoding.BinaryMarshaler, error) {
				return registers.Update(key, func(r *crdt.MVRegister[string]) crdt.MVRegister[string] {
					return r.Set(n.Writer(), slices.Max(append(r.Values(), string(value)))) // an older value may arrive last
				}), nil
			})
		},
		read: func(ctx context.Context, key string) (found string, err error) {
			err = n.View(ctx, func() {
				r, _ := registers.Get(key)
				found = brief([]byte(slices.Max(append(r.Values(), ""))))
			})
			return found, err
		},
		remove: func(ctx context.Context, key string) error {
			return n.Update(ctx, func() (encoding.BinaryMarshaler, error) { return registers.Remove(key), nil })
		},
	}, nil
}
