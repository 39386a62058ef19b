package conditions

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/replication/cache/fleet"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

// backing is the database behind a cache or a server. It is beside the nodes, and keeps the values without their padding.
type backing struct {
	keys   sync.Map
	master views       // of a fleet
	padded atomic.Bool // load restores the padding
}

func backingOf(p *process) *backing {
	return beside(p, func() *backing { return &backing{master: views{StateMachine: new(fleet.Master)}} })
}

func (b *backing) set(key string, value []byte) { b.keys.Store(key, brief(value)) }

func (b *backing) get(key string) string {
	value, _ := b.keys.Load(key)
	text, _ := value.(string)
	return text
}

// load never answers for the key stuck.
func (b *backing) load(ctx context.Context, key string) ([]byte, error) {
	if key == stuck {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	value := b.get(key)
	if b.padded.Load() {
		value = pad(value)
	}
	return []byte(value), pick(value == "", cache.ErrNotFound)
}

func (b *backing) Load(context.Context, []string) (map[string][]byte, error) {
	panic("Config.Load is set")
}

func (b *backing) Store(_ context.Context, values map[string][]byte) error {
	for key, value := range values {
		b.set(key, value)
	}
	return nil
}

// cached is a cache.Cache or a fleet.Node.
type cached interface {
	Get(ctx context.Context, key string) ([]byte, error)
	Set(ctx context.Context, key string, value []byte) error
	Close() error
}

func cacheNode(c cached) *node {
	return &node{
		close: c.Close, write: c.Set,
		wait: func(ctx context.Context) error { return second(c.Get(ctx, stuck)) },
		read: func(ctx context.Context, key string) (string, error) {
			value, err := c.Get(ctx, key)
			return brief(value), except(err, cache.ErrNotFound)
		},
	}
}

// The cache writes behind. Its database takes no write from a process that was killed.
var cacheAdapter = adapter{
	name: "replication/cache", size: 1, has: journal | kinds | waits | stores, settings: []string{"MaxDirty"},
	start: either(func(p *process) (*node, error) {
		b := backingOf(p)
		c, err := cache.New(lifted(p.lifter, cache.Config[string, []byte]{
			MaxEntries: 4, Load: b.load, Backing: untilKilled{b, p}, Write: cache.Behind, Journal: p.journal(), Log: p.log,
			MaxDelay: time.Minute, MaxDirty: pick(p.setting != "", 2) + tuned(p, aged, "MaxDirty", 2*steadyCallers),
		}))
		if err != nil {
			return nil, err
		}
		n := cacheNode(c)
		n.remove = c.Delete
		return n, nil
	}, startMVCC),
}

type untilKilled struct {
	*backing
	p *process
}

func (u untilKilled) Store(ctx context.Context, values map[string][]byte) error {
	if err := u.p.disk.write(func() {}); errors.Is(err, errKilled) {
		return err
	}
	return u.backing.Store(ctx, values)
}

func (u untilKilled) Delete(ctx context.Context, keys []string) error {
	empty := map[string][]byte{}
	for _, key := range keys {
		empty[key] = nil
	}
	return u.Store(ctx, empty)
}

var fleetAdapter = adapter{
	name: "replication/cache/fleet", has: peers | values | waits, settings: []string{"Lease", "Coherence"},
	swap: swapByStart,
	start: func(p *process) (*node, error) {
		b := backingOf(p)
		n, err := fleet.Start(lifted(p.lifter, fleet.Config[[]byte]{
			Transport: p.link(0), Master: master{&b.master, p}, MaxBytes: 1 << 20, Log: p.log, Load: b.load,
			Store: func(_ context.Context, key string, value []byte) error { b.set(key, value); return nil },
			Lease: pick(p.setting == "Lease", time.Second), Coherence: pick(p.setting == "Coherence", fleet.Update),
		}))
		if err != nil {
			return nil, err
		}
		return cacheNode(n), nil
	},
}

// A write of rpc is an at-most-once call of the next connected peer, or else of any peer. The servers of a group share a database.
var rpcAdapter = adapter{
	name: "transport/rpc", has: peers | journal | kinds | values | waits, settings: []string{"MaxSessions"},
	swap: swapRPC, compactBytes: 256 << 10,
	start: either(func(p *process) (*node, error) { return startRPC(p, nil, nil) }, startMVCC),
}

// Package access has no Node, so it guards the servers of rpc.
var accessAdapter = adapter{
	name: "transport/rpc/access", has: rpcAdapter.has, settings: rpcAdapter.settings,
	swap: swapRPC, compactBytes: rpcAdapter.compactBytes,
	start: either(func(p *process) (*node, error) {
		guard := must(access.New(lifted(p.lifter, access.Config{
			Policy: must(access.NewPolicy(access.Rule{Role: "node", Methods: []string{"read", "write"}})), Log: p.log,
			Verify: func(_ context.Context, role string) (access.Caller, error) {
				return access.Caller{Roles: []string{role}}, nil
			},
		})))
		sign := func(ctx context.Context, _ rpc.Info, request any, next rpc.Next) (any, error) {
			return next(rpc.WithToken(ctx, "node"), request)
		}
		return startRPC(p, []rpc.Interceptor{guard.Intercept}, []rpc.Interceptor{sign})
	}, startMVCC),
}

func startRPC(p *process, atServer, atClient []rpc.Interceptor) (*node, error) {
	// The journal holds only responses. With echo a write returns its message, so the sessions need their default size.
	var sessionBytes int
	if !p.echo {
		sessionBytes = tuned(p, small, "MaxSessionBytes", smallLog)
	}
	s, err := rpc.NewServer(lifted(p.lifter, rpc.ServerConfig{
		ID: p.id, Group: groupName(p), Journal: p.journal(), Log: p.log, Intercept: atServer,
		MaxSessions: pick(p.setting != "", 1), MaxSessionBytes: sessionBytes,
	}))
	if err != nil {
		return nil, err
	}
	b := backingOf(p)
	rpc.Handle(s, "write", func(_ context.Context, m []byte) ([]byte, error) {
		b.keys.Store(split(m))
		return pick(p.echo, m), nil
	})
	rpc.Handle(s, "read", func(ctx context.Context, key string) (string, error) {
		value, _ := b.load(ctx, key)
		return string(value), ctx.Err()
	})
	endpoint := rpc.NewEndpoint(p.link(0), s)
	dial := func(peer id) *rpc.Client {
		return must(rpc.NewClient(lifted(p.lifter, rpc.ClientConfig{
			Endpoint: endpoint, ID: p.id, Peer: peer, Log: p.log, Intercept: atClient,
			Options: rpc.Options{Semantics: rpc.AtMostOnce, TryTimeout: slowTimeout(p, "Options.TryTimeout")},
		})))
	}
	var mu sync.Mutex // guards clients
	clients := map[id]*rpc.Client{}
	for _, peer := range without(p.peers, p.id) {
		clients[peer] = dial(peer)
	}
	replaceClient := func(old, fresh id) {
		mu.Lock()
		departed := clients[old]
		delete(clients, old)
		clients[fresh] = dial(fresh)
		mu.Unlock()
		departed.Close()
	}
	client := func() *rpc.Client {
		connected := p.group.connected()
		later := connected[slices.Index(connected, p.id)+1:]
		mu.Lock()
		defer mu.Unlock()
		order := slices.Concat(later, connected, slices.Sorted(maps.Keys(clients)))
		return clients[order[slices.IndexFunc(order, func(n id) bool { return clients[n] != nil })]]
	}
	read := func(ctx context.Context, key string) (string, error) {
		value, err := rpc.Call[string, string](ctx, client(), "read", key)
		return brief([]byte(value)), err
	}
	return &node{
		api: replaceClient, read: read, wait: func(ctx context.Context) error { return second(read(ctx, stuck)) },
		write: func(ctx context.Context, key string, value []byte) error {
			return second(rpc.Call[[]byte, []byte](ctx, client(), "write", message(key, value)))
		},
		close: func() (err error) {
			for _, c := range clients {
				err = errors.Join(err, c.Close())
			}
			return errors.Join(err, endpoint.Close(), s.Close())
		},
	}, nil
}
