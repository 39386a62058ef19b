package conditions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/centralized"
	"github.com/coterie-go/coterie/lock/leased"
)

// guarded is the resource that the locks of a group protect. It refuses old tokens, as a lock.Fence does.
type guarded struct {
	mu     sync.Mutex
	newest uint64
	tokens map[uint64]bool
	keys   map[string]bool
	tries  int
}

// lockNode writes and reads the resource under one lock. Two grants with the same token are a wrong result.
func lockNode(p *process, l lock.Locker, close func() error) *node {
	r := beside(p, func() *guarded { return &guarded{tokens: map[uint64]bool{}, keys: map[string]bool{}} })
	locked := func(ctx context.Context, f func()) error {
		lease, err := l.Acquire(ctx, "resource", lock.Options{})
		if err != nil {
			return err
		}
		defer lease.Release(ctx)
		r.mu.Lock()
		defer r.mu.Unlock()
		token := lease.Token()
		if r.tokens[token] {
			p.group.trial.wrong("%s gets the token %d, which an earlier holder had", p.id, token)
		}
		if r.tokens[token] = true; token < r.newest {
			return fmt.Errorf("token %d after %d: %w", token, r.newest, lock.ErrStale)
		}
		r.newest = token
		f()
		return nil
	}
	tryFree := func(ctx context.Context) error {
		r.mu.Lock()
		r.tries++
		name := fmt.Sprint("free", r.tries)
		r.mu.Unlock()
		lease, err := l.TryAcquire(ctx, name, lock.Options{})
		if err != nil {
			return err
		}
		return lease.Release(ctx)
	}
	return &node{
		close: close, calls: map[string]func(context.Context) error{"TryAcquire of a free name": tryFree},
		write: func(ctx context.Context, key string, _ []byte) error {
			return locked(ctx, func() { r.keys[key] = true })
		},
		read: func(ctx context.Context, key string) (found bool, err error) {
			err = locked(ctx, func() { found = r.keys[key] })
			return found, err
		},
		list: func(ctx context.Context) (keys []string, err error) {
			err = locked(ctx, func() { keys = slices.Collect(maps.Keys(r.keys)) })
			return keys, err
		},
		wait: func(ctx context.Context) error { // the first caller keeps the lock, and waits for it too
			if _, err := l.Acquire(ctx, "kept", lock.Options{}); err != nil {
				return err
			}
			return second(l.Acquire(ctx, "kept", lock.Options{}))
		},
	}
}

var centralizedAdapter = adapter{
	name: "lock/centralized", has: peers | journal | waits | further, settings: []string{"Lost"},
	start: func(p *process) (*node, error) {
		election, err := bully.Start(bully.Config{ID: p.id, Peers: p.peers, Transport: p.link(1), Journal: secondJournal{p.disk}, Log: p.log})
		if err != nil {
			return nil, err
		}
		l, err := centralized.Start(centralized.Config{
			ID: p.id, Peers: p.peers, Transport: p.link(0), Journal: p.disk, Election: election, Log: p.log,
			Lost: pick(p.setting == "Lost", 2*time.Second),
		})
		if err != nil {
			return nil, errors.Join(err, election.Close())
		}
		n := lockNode(p, l, func() error { return errors.Join(l.Close(), election.Close()) })
		n.err = func() error { return errors.Join(l.Err(), election.Err()) }
		n.leader = func() id { leader, _ := election.Leader(); return leader }
		return n, nil
	},
}

// leasedAdapter runs the locks on a kv.Store on Raft.
var leasedAdapter = adapter{
	name: "lock/leased", has: peers | journal | waits | further | wallClock | procedure, settings: []string{"TTL"},
	start: func(p *process) (*node, error) {
		s := newStore(p)
		r, err := openRaft(p, s)
		if err != nil {
			return nil, err
		}
		l := must(leased.New(leased.Config{Replica: kv.Watchable(r, s.Store), TTL: pick(p.setting == "TTL", 3*time.Second)}))
		n := lockNode(p, l, func() error { return errors.Join(l.Close(), r.Close()) })
		n.err, n.leader = r.Err, func() id { return r.Status().Leader }
		return n, nil
	},
}
