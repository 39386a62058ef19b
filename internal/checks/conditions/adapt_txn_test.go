package conditions

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/percolator"
	"github.com/coterie-go/coterie/txn/saga"
)

// The stores of one process are each other's other kind of state machine.
var (
	mvccAdapter = adapter{
		name: "txn/mvcc", size: 1, has: journal | kinds | wallClock | waits | stores, settings: []string{"Level"}, start: either(startMVCC, startLocking),
	}
	lockingAdapter = adapter{
		name: "txn/locking", size: 1, has: journal | kinds | waits | stores, settings: []string{"Policy"}, start: either(startLocking, startMVCC),
	}
)

func either(own, other func(*process) (*node, error)) func(*process) (*node, error) {
	return func(p *process) (*node, error) {
		if p.otherMachine {
			return other(p)
		}
		return own(p)
	}
}

func startMVCC(p *process) (*node, error) {
	s, err := mvcc.Open(lifted(p.lifter, mvcc.Config{
		Journal: p.journal(), Clock: must(clock.NewHLC(lifted(p.lifter, clock.HLCConfig{Now: p.clock}))), Level: pick(p.setting != "", mvcc.Snapshot),
		CheckpointBytes: tuned(p, small, "CheckpointBytes", smallLog),
	}))
	if err != nil {
		return nil, err
	}
	return &node{
		close: s.Close, err: s.Err,
		remove: func(ctx context.Context, key string) error {
			return s.Update(ctx, func(tx *mvcc.Tx) error { return tx.Delete(key) })
		},
		write: func(ctx context.Context, key string, value []byte) error {
			return s.Update(ctx, func(tx *mvcc.Tx) error { return tx.Put(key, value) })
		},
		read: func(ctx context.Context, key string) (found string, err error) {
			err = s.View(ctx, func(tx *mvcc.Tx) error {
				value, _ := tx.Get(key)
				found = brief(value)
				return nil
			})
			return found, err
		},
		wait: func(context.Context) error { return s.Begin().Put("kept", []byte("value")) }, // the transaction never ends
	}, nil
}

func startLocking(p *process) (*node, error) { return lockingOn(p, p.journal()) }

func lockingOn(p *process, j coterie.Journal) (*node, error) {
	s, err := locking.Open(lifted(p.lifter, locking.Config{
		Journal: j, Policy: pick(p.setting != "", locking.WaitDie), CheckpointBytes: tuned(p, small, "CheckpointBytes", smallLog),
	}))
	if err != nil {
		return nil, err
	}
	return &node{
		close: s.Close,
		remove: func(ctx context.Context, key string) error {
			return s.Update(ctx, func(tx *locking.Tx) error { return tx.Delete(ctx, key) })
		},
		write: func(ctx context.Context, key string, value []byte) error {
			return s.Update(ctx, func(tx *locking.Tx) error { return tx.Put(ctx, key, value) })
		},
		read: func(ctx context.Context, key string) (found string, err error) {
			err = s.View(ctx, func(tx *locking.Tx) error {
				value, _, err := tx.Get(ctx, key)
				found = brief(value)
				return err
			})
			return found, err
		},
		wait: func(ctx context.Context) error { // the first transaction never ends, and all others wait for its lock
			return errors.Join(s.Begin().Put(ctx, "kept", []byte("value")), s.Begin().Put(ctx, "kept", []byte("value")))
		},
	}, nil
}

// A write is a saga of one step, whose result is the value. The ID of the newest saga of each key is beside the node.
var sagaAdapter = adapter{
	name: "txn/saga", size: 1, has: journal | kinds | waits | stores | forgets, settings: []string{"UndoAttempts"},
	adminCalls: sagaCalls, compactBytes: 4 << 20, valueCopies: 2,
	start: either(func(p *process) (*node, error) {
		do := func(ctx context.Context, call saga.Call) ([]byte, error) {
			if string(call.Input) == stuck {
				<-ctx.Done()
			}
			return call.Input, ctx.Err()
		}
		sagas := backingOf(p)
		e, err := saga.Start(lifted(p.lifter, saga.Config{
			Journal: p.journal(), Owner: p.id, Definitions: []saga.Definition{{Name: "write", Steps: []saga.Step{{Name: "do", Do: do}}}},
			UndoAttempts: pick(p.setting != "", 1), Retain: tuned(p, aged, "Retain", 3*steadyCallers),
		}))
		if err != nil {
			return nil, err
		}
		return &node{
			close: e.Close, err: e.Err, api: e,
			write: func(ctx context.Context, key string, value []byte) error {
				err := e.Run(ctx, "write", brief(value), value)
				if err == nil {
					sagas.set(key, value)
				}
				return err
			},
			wait: func(ctx context.Context) error { return e.Run(ctx, "write", stuck, []byte(stuck)) },
			read: func(_ context.Context, key string) (string, error) {
				s, err := e.Status(sagas.get(key))
				return brief(s.Results["do"]), except(err, saga.ErrUnknown)
			},
		}, nil
	}, startMVCC),
}

// percolatorAdapter runs its clients on a kv.Store on Raft. The oracle is beside the nodes, and never fails.
var percolatorAdapter = adapter{
	name: "txn/percolator", has: peers | journal | wallClock | waits | procedure | leads | stores, settings: []string{"LockTTL"},
	restore: recoverRaft, swap: swapRaft, largest: 64 << 10, valueCopies: 4, historyBytes: 256 << 10,
	start: func(p *process) (*node, error) {
		s := newStore(p)
		r, err := openRaft(p, s)
		if err != nil {
			return nil, err
		}
		client := must(kv.NewClient(lifted(p.lifter, kv.ClientConfig{Replica: kv.Watchable(r, s.Store)})))
		oracle := percolator.NewOracle(master{beside(p, func() *views { return &views{StateMachine: new(percolator.OracleState)} }), p})
		// Open needs a majority, so it runs beside the start of the other nodes.
		var db *percolator.DB
		openTimeout := tuned(p, far|slowDisks, "OpenTimeout", maxWait)
		opened, stop := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(opened)
			for db == nil {
				db, _ = percolator.Open(lifted(p.lifter, percolator.Config{
					Store: percolator.KV(client, ""), Oracle: oracle, LockTTL: pick(p.setting != "", time.Second), OpenTimeout: openTimeout,
					Log: p.log,
				}))
				select {
				case <-stop:
					return
				case <-time.After(10 * time.Millisecond):
				}
			}
		}()
		use := func(ctx context.Context, f func() error) error {
			select {
			case <-opened:
				if db == nil {
					return coterie.ErrClosed
				}
				return f()
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return &node{
			api: r, err: r.Err, leader: func() id { return r.Status().Leader },
			close: sync.OnceValue(func() error {
				close(stop)
				err := closeClient(client.Close, r)()
				return errors.Join(err, use(context.Background(), func() error { return db.Close() }))
			}),
			write: func(ctx context.Context, key string, value []byte) error {
				return use(ctx, func() error { return db.Update(ctx, func(tx *percolator.Tx) error { return tx.Put(key, value) }) })
			},
			read: func(ctx context.Context, key string) (string, error) {
				var value []byte
				get := func(tx *percolator.Tx) (err error) { value, err = tx.Get(ctx, key); return err }
				err := use(ctx, func() error { return db.View(ctx, get) })
				return brief(value), except(err, percolator.ErrNotFound)
			},
			remove: func(ctx context.Context, key string) error {
				return use(ctx, func() error { return db.Update(ctx, func(tx *percolator.Tx) error { return tx.Delete(key) }) })
			},
			wait: func(ctx context.Context) error { return use(ctx, func() error { return second(db.Begin(ctx)) }) }, // it never ends
		}, nil
	},
}
