package conditions

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/heartbeat"
	"github.com/coterie-go/coterie/membership/scuttlebutt"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/replication/broadcast/gossip"
	"github.com/coterie-go/coterie/replication/merkle"
)

// living lists the members in the state Alive.
func living[T any](members []membership.Member[T]) (ids []id) {
	for _, m := range members {
		if m.State == membership.Alive {
			ids = append(ids, m.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// The metadata of a swim member are the keys that it has written, and its newest value.
var swimAdapter = adapter{
	name: "membership/swim", largest: 64 << 10, has: peers | state | values | eventual, settings: []string{"ProbeInterval"},
	swap: swapSwim,
	start: func(p *process) (*node, error) {
		var mu sync.Mutex
		meta := func(value []byte) []byte {
			var all []byte
			for key, noted := range p.disk.notes() {
				all = fmt.Appendf(all, "%s=%s;", key, noted)
			}
			return append(all, value...)
		}
		n, err := swim.Start(lifted(p.lifter, swim.Config{
			ID: p.id, Seeds: without(p.peers, p.id), Meta: meta(nil), Group: p.group.name,
			Transport: p.link(0), Log: p.log,
			Seed: p.seed, ProbeInterval: pick(p.setting != "", 2*time.Second),
		}))
		if err != nil {
			return nil, err
		}
		return &node{
			close: n.Close, err: n.Err, api: n, alive: func() []id { return living(n.Members()) },
			write: func(ctx context.Context, key string, value []byte) error {
				mu.Lock()
				defer mu.Unlock()
				p.disk.note(key, brief(value))
				return n.Update(ctx, meta(value))
			},
			read: func(_ context.Context, key string) (string, error) {
				var found string
				for _, m := range n.Members() {
					found = max(found, newest(string(m.Meta), key))
				}
				return found, nil
			},
		}, nil
	},
}

// A scuttlebutt node saves nothing, so the application sets its keys again after a restart. Values lose their padding.
var scuttlebuttAdapter = adapter{
	name: "membership/scuttlebutt", has: peers | state | eventual, settings: []string{"MaxPacket"},
	swap: swapScuttlebutt,
	start: func(p *process) (*node, error) {
		n, err := scuttlebutt.Start(lifted(p.lifter, scuttlebutt.Config{
			ID: p.id, Peers: p.peers, Group: p.group.name, Transport: p.link(0), Log: p.log, Seed: p.seed,
			MaxPacket: pick(p.setting != "", 1024),
		}))
		if err != nil {
			return nil, err
		}
		var mu sync.Mutex
		write := func(ctx context.Context, key string, value []byte) error {
			mu.Lock()
			defer mu.Unlock()
			return n.Set(ctx, key, p.disk.note(key, brief(value)))
		}
		for key, value := range p.disk.notes() {
			write(context.Background(), key, []byte(value))
		}
		return &node{close: n.Close, api: n, write: write, read: func(ctx context.Context, key string) (string, error) {
			found, err := n.Values(ctx, key)
			return slices.Max(slices.AppendSeq([]string{""}, maps.Values(found))), err
		}}, nil
	},
}

var rumourAdapter = adapter{
	name: "replication/broadcast/gossip", has: peers | values | eventual, settings: []string{"Mode", "MaxMessage"},
	swap: swapRumour,
	start: func(p *process) (*node, error) {
		n, err := gossip.Start(lifted(p.lifter, gossip.Config{
			ID: p.id, Peers: p.peers, Group: p.group.name, Transport: p.link(0), Log: p.log, Seed: p.seed,
			MaxBytes:   tuned(p, small, "MaxBytes", 4*smallLog),
			Mode:       cmp.Or(pick(p.setting == "Mode", gossip.Lazy), p.rumourMode, gossip.PushPull),
			MaxMessage: cmp.Or(pick(p.setting == "MaxMessage", 1<<10), tuned(p, small, "MaxMessage", 2*smallLog)),
			Handle:     func(d gossip.Delivered) { p.disk.note(split(d.Payload)) },
		}))
		if err != nil {
			return nil, err
		}
		return &node{
			close: n.Close, err: n.Err, api: n,
			write: func(ctx context.Context, key string, value []byte) error {
				return second(n.Broadcast(ctx, message(key, value)))
			},
			read: func(_ context.Context, key string) (string, error) { return p.disk.noted(key), n.Err() },
		}, nil
	},
}

// A write of heartbeat succeeds at a member that sees a majority. The keys are beside the nodes.
var heartbeatAdapter = adapter{
	name: "membership/heartbeat", has: peers, settings: []string{"Interval", alone},
	start: func(p *process) (*node, error) {
		n, err := heartbeat.Start(lifted(p.lifter, heartbeat.Config{
			ID: p.id, Members: p.peers, Group: groupName(p), Transport: p.link(0), Log: p.log, Seed: p.seed,
			Interval: pick(p.setting == "Interval", 100*time.Millisecond),
		}))
		if err != nil {
			return nil, err
		}
		keys := backingOf(p)
		var closed atomic.Bool
		return &node{
			close: func() error { closed.Store(true); return n.Close() },
			alive: func() []id { return living(n.Members()) },
			write: func(_ context.Context, key string, value []byte) error {
				if closed.Load() || !n.Report().Majority { // Report returns no error
					return coterie.ErrNoQuorum
				}
				keys.set(key, value)
				return nil
			},
			read: func(_ context.Context, key string) (string, error) { return keys.get(key), nil },
		}, nil
	},
}

// A write of merkle sets a key in the node's own tree. Each node copies the keys that its exchanges find at a peer.
var merkleAdapter = adapter{
	name: "replication/merkle", has: peers | state | eventual | further, settings: []string{"Resend"},
	start: func(p *process) (*node, error) {
		tree := must(merkle.New(lifted(p.lifter, merkle.Config{
			Hash: tuned(p, named, "Hash", merkle.SHA256), Secret: tuned(p, named, "Secret", []byte(p.group.name)),
		})))
		for key, value := range p.disk.notes() {
			tree.Set(key, []byte(value))
		}
		var n atomic.Pointer[merkle.Node]
		write := func(ctx context.Context, key string, value []byte) error {
			return n.Load().Update(ctx, func(t *merkle.Tree) { t.Set(key, []byte(p.disk.note(key, brief(value)))) })
		}
		others := without(p.peers, p.id)
		n.Store(must(merkle.Start(lifted(p.lifter, merkle.SyncConfig{
			Tree: tree, Peers: others, Interval: tuned(p, usual, "Interval", 500*time.Millisecond),
			Transport: p.link(0), Log: p.log, Seed: p.seed,
			Resend: pick(p.setting != "", time.Second),
			Found: func(peer id, differences []merkle.Difference) {
				theirs := p.socket.diskOf(peer)
				for _, d := range differences {
					if theirs != nil {
						go write(p.group.trial.ctx, d.Key, []byte(theirs.noted(d.Key)))
					}
				}
			},
		}))))
		return &node{
			close: n.Load().Close, write: write,
			read: func(_ context.Context, key string) (string, error) { return p.disk.noted(key), nil },
			calls: map[string]func(context.Context) error{"Sync": func(ctx context.Context) error {
				_, _, err := n.Load().Sync(ctx, others[0])
				return err
			}},
		}, nil
	},
}
