package conditions

import (
	"context"
	"errors"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
)

// The stores of one process are each other's other kind of state machine.
var (
	mvccAdapter = adapter{
		name: "txn/mvcc", size: 1, has: journal | kinds | wallClock | waits, settings: []string{"Level"}, start: either(startMVCC, startLocking),
	}
	lockingAdapter = adapter{
		name: "txn/locking", size: 1, has: journal | kinds | waits, settings: []string{"Policy"}, start: either(startLocking, startMVCC),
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
	s, err := mvcc.Open(mvcc.Config{
		Journal: p.disk, Clock: must(clock.NewHLC(clock.HLCConfig{Now: p.clock})), Level: pick(p.setting != "", mvcc.Snapshot),
	})
	if err != nil {
		return nil, err
	}
	return &node{
		close: s.Close, err: s.Err,
		write: func(ctx context.Context, key string, value []byte) error {
			return s.Update(ctx, func(tx *mvcc.Tx) error { return tx.Put(key, value) })
		},
		read: func(ctx context.Context, key string) (found bool, err error) {
			err = s.View(ctx, func(tx *mvcc.Tx) error { _, found = tx.Get(key); return nil })
			return found, err
		},
		wait: func(context.Context) error { return s.Begin().Put("kept", tiny) }, // the transaction never ends
	}, nil
}

func startLocking(p *process) (*node, error) {
	s, err := locking.Open(locking.Config{Journal: p.disk, Policy: pick(p.setting != "", locking.WaitDie)})
	if err != nil {
		return nil, err
	}
	return &node{
		close: s.Close,
		write: func(ctx context.Context, key string, value []byte) error {
			return s.Update(ctx, func(tx *locking.Tx) error { return tx.Put(ctx, key, value) })
		},
		read: func(ctx context.Context, key string) (found bool, err error) {
			err = s.View(ctx, func(tx *locking.Tx) (err error) { _, found, err = tx.Get(ctx, key); return err })
			return found, err
		},
		wait: func(ctx context.Context) error { // the first transaction never ends, and all others wait for its lock
			return errors.Join(s.Begin().Put(ctx, "kept", tiny), s.Begin().Put(ctx, "kept", tiny))
		},
	}, nil
}
