package conditions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/consensus/election/ring"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/centralized"
	"github.com/coterie-go/coterie/lock/leased"
)

// guarded is the resource that the locks of a group protect. It rejects old tokens, as a lock.Fence does.
type guarded struct {
	mu      sync.Mutex
	newest  uint64
	holders map[uint64]any // by token
	keys    map[string]string
	tries   atomic.Int32
}

func guardedOf(p *process) *guarded {
	return beside(p, func() *guarded { return &guarded{holders: map[uint64]any{}, keys: map[string]string{}} })
}

// enter calls f unless the token is old. A token with two holders is a wrong result.
func (r *guarded) enter(p *process, holder any, token uint64, f func()) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if earlier := r.holders[token]; earlier != nil && earlier != holder {
		p.group.trial.wrong("%s gets the token %d, which an earlier holder had", p.id, token)
	}
	if r.holders[token] = holder; token < r.newest {
		return fmt.Errorf("token %d after %d: %w", token, r.newest, lock.ErrStale)
	}
	r.newest = token
	f()
	return nil
}

// node writes and reads the keys inside the function locked.
func (r *guarded) node(locked func(context.Context, func()) error) *node {
	return &node{
		write: func(ctx context.Context, key string, value []byte) error {
			return locked(ctx, func() { r.keys[key] = brief(value) })
		},
		read: func(ctx context.Context, key string) (found string, err error) {
			err = locked(ctx, func() { found = r.keys[key] })
			return found, err
		},
		list: func(ctx context.Context) (keys map[string]string, err error) {
			err = locked(ctx, func() { keys = maps.Clone(r.keys) })
			return keys, err
		},
	}
}

// locker is a Node of a lock package.
type locker interface {
	lock.Locker
	Close() error
}

// lockNode uses the resource under one lock. With epochs a holder may be fenced. Without them an old token is a wrong result.
func lockNode(p *process, l locker, epochs bool) *node {
	r := guardedOf(p)
	n := r.node(func(ctx context.Context, f func()) error {
		lease, err := l.Acquire(ctx, "resource", lock.Options{})
		if err != nil {
			return err
		}
		defer lease.Release(ctx)
		holder := weak.Make(lease) // a lease would keep its whole node in memory
		r.enter(p, holder, lease.Token(), func() {})
		time.Sleep(time.Millisecond) // a second holder would outdate the token meanwhile
		if err = r.enter(p, holder, lease.Token(), f); err != nil && !epochs {
			p.group.trial.wrong("%s gets an old token: %v", p.id, err)
		}
		return err
	})
	n.close = l.Close
	n.calls = map[string]func(context.Context) error{"TryAcquire of a free name": func(ctx context.Context) error {
		lease, err := l.TryAcquire(ctx, fmt.Sprint("free", r.tries.Add(1)), lock.Options{})
		if err != nil {
			return err
		}
		return lease.Release(ctx)
	}}
	n.wait = func(ctx context.Context) error { // the first caller keeps the lock, and waits for it too
		if _, err := l.Acquire(ctx, "kept", lock.Options{}); err != nil {
			return err
		}
		return second(l.Acquire(ctx, "kept", lock.Options{}))
	}
	if stops, ok := l.(interface{ Err() error }); ok {
		n.err = stops.Err
	}
	return n
}

// locks are the features of all lock packages.
const locks = peers | journal | waits | further

var centralizedAdapter = adapter{
	name: "lock/centralized", has: locks | procedure | leads, settings: []string{"Lost", alone},
	start: func(p *process) (*node, error) {
		election, err := bully.Start(bully.Config{ID: p.id, Peers: p.peers, Transport: p.link(1), Journal: p.wrapJournal(secondJournal{p.disk}), Log: p.log})
		if err != nil {
			return nil, err
		}
		l, err := centralized.Start(lifted(p.lifter, centralized.Config{
			ID: p.id, Peers: p.peers, Transport: p.link(0), Journal: p.journal(), Election: election, Log: p.log,
			Lost: pick(p.setting == "Lost", 2*time.Second),
		}))
		if err != nil {
			return nil, errors.Join(err, election.Close())
		}
		n := lockNode(p, l, true)
		n.close = func() error { return errors.Join(l.Close(), election.Close()) }
		n.err = func() error { return errors.Join(l.Err(), election.Err()) }
		n.leader = func() id { leader, _ := election.Leader(); return leader }
		return n, nil
	},
}

// leasedAdapter runs the locks on a kv.Store on Raft.
var leasedAdapter = adapter{
	name: "lock/leased", has: locks | wallClock | procedure | leads, settings: []string{"TTL"},
	restore: recoverRaft, swap: swapRaft,
	start: func(p *process) (*node, error) {
		s := newStore(p)
		r, err := openRaft(p, s)
		if err != nil {
			return nil, err
		}
		l := must(leased.New(lifted(p.lifter, leased.Config{
			Replica: kv.Watchable(r, s.Store), TTL: pick(p.setting == "TTL", 3*time.Second), Log: p.log,
		})))
		n := lockNode(p, l, false)
		n.close = func() error { return errors.Join(l.Close(), r.Close()) }
		n.api = r
		n.err, n.leader = r.Err, func() id { return r.Status().Leader }
		return n, nil
	},
}

// elector is a Node of an election.
type elector interface {
	Leader() (id, uint64)
	Watch(func(election.Elected)) (cancel func())
	Elect(context.Context) error
	Err() error
	Close() error
}

// onElector makes the start of an adapter for an election. The leader uses the resource, with its epoch as the token.
func onElector[E elector](open func(*process) (E, error)) func(*process) (*node, error) {
	return func(p *process) (*node, error) {
		e, err := open(p)
		if err != nil {
			return nil, err
		}
		r, closed := guardedOf(p), new(atomic.Bool)
		n := r.node(func(_ context.Context, f func()) error {
			leader, epoch := e.Leader()
			if closed.Load() { // Leader returns no error
				return coterie.ErrClosed
			}
			if leader != p.id {
				return &coterie.NotLeaderError{Leader: leader}
			}
			return r.enter(p, p, epoch, f)
		})
		n.api = e
		n.close = func() error { closed.Store(true); return e.Close() }
		n.err, n.calls = e.Err, map[string]func(context.Context) error{"Elect": e.Elect}
		n.leader = func() id { leader, _ := e.Leader(); return leader }
		return n, nil
	}
}

var bullyAdapter = adapter{
	name: "consensus/election/bully", has: peers | journal | further | procedure | leads, settings: []string{"Timeout", alone},
	start: onElector(func(p *process) (*bully.Node, error) {
		return bully.Start(lifted(p.lifter, bully.Config{
			ID: p.id, Peers: p.peers, Transport: p.link(0), Journal: p.journal(), Log: p.log, Timeout: pick(p.setting != "", 100*time.Millisecond),
		}))
	}),
}

var ringAdapter = adapter{
	name: "consensus/election/ring", has: peers | journal | further | procedure | leads, settings: []string{"Collect", alone},
	start: onElector(func(p *process) (*ring.Node, error) {
		return ring.Start(lifted(p.lifter, ring.Config{ID: p.id, Peers: p.peers, Transport: p.link(0), Journal: p.journal(), Log: p.log, Collect: p.setting != ""}))
	}),
}

// A write gives the Fence a new token for a key. A read returns the value of the oldest token that the Fence accepts.
// A Fence has no Close.
var fenceAdapter = adapter{
	name: "lock", size: 1, has: journal | kinds | forgets, settings: []string{"Retain"}, compactBytes: 1 << 10,
	start: either(func(p *process) (*node, error) {
		f, err := lock.NewFence(lifted(p.lifter, lock.FenceConfig{
			Journal: p.journal(), Retain: pick(p.setting != "", time.Hour) + tuned(p, aged, "Retain", longestTime),
		}))
		if err != nil {
			return nil, err
		}
		type issued struct {
			last   atomic.Uint64
			values backing
		}
		tokens := beside(p, func() *issued { return new(issued) })
		return &node{
			close: func() error { p.disk.change(func() { p.disk.fault = errKilled }); return nil },
			write: func(_ context.Context, key string, value []byte) error {
				token := tokens.last.Add(1)
				tokens.values.set(fmt.Sprint(token), value)
				return f.Check(key, token)
			},
			read: func(_ context.Context, key string) (string, error) {
				token := f.Seen(key)
				if token > 1 && f.Check(key, token-1) == nil {
					p.group.trial.wrong("the fence accepts the token %d after %d", token-1, token)
				}
				return tokens.values.get(fmt.Sprint(token)), nil
			},
		}, nil
	}, startMVCC),
}
