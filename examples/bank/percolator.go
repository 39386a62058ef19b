package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/coterie-go/coterie/txn/percolator"
)

// dyingStore is the connection of a client that dies when it has locked two accounts.
type dyingStore struct {
	percolator.Store
	*outage
	writes atomic.Int64
}

func (s *dyingStore) Swap(ctx context.Context, key string, version uint64, value []byte) (bool, error) {
	if s.dead.Load() || strings.Contains(key, "account") && s.writes.Add(1) > 2 {
		s.dead.Store(true)
		return false, errDown
	}
	return s.Store.Swap(ctx, key, version, value)
}

// runPercolator keeps all accounts in a store without transactions. Readers remove the locks of the dead client.
func runPercolator(ctx context.Context, _ string) (tally, error) {
	var o outage
	shared, oracle, dbs := &percolator.MemoryStore{}, &percolator.MemoryOracle{}, map[string]*percolator.DB{}
	for name, store := range map[string]percolator.Store{"healthy": shared, "doomed": &dyingStore{Store: shared, outage: &o}} {
		db, err := percolator.Open(percolator.Config{Store: store, Oracle: oracle, LockTTL: timeout})
		if err != nil {
			return tally{}, err
		}
		defer func() { _ = db.Close() }()
		dbs[name] = db
	}
	get := func(tx *percolator.Tx, branch int, name string) ([]byte, error) {
		value, err := tx.Get(ctx, fmt.Sprint(branch, "/", name))
		if errors.Is(err, percolator.ErrNotFound) {
			return nil, nil
		}
		return value, err
	}
	return o.run(ctx, func(ctx context.Context, n int, tr transfer) error {
		return dbs[o.coordinator(n)].Update(ctx, func(tx *percolator.Tx) error {
			return tr.apply(func(branch int, name string, amount int) error {
				old, err := get(tx, branch, name)
				value, rejected := changed(old, amount)
				return cmp.Or(err, rejected, tx.Put(fmt.Sprint(branch, "/", name), value))
			})
		})
	}, func(branch int, name string) (value []byte, err error) {
		err = dbs["healthy"].View(ctx, func(tx *percolator.Tx) (err error) {
			value, err = get(tx, branch, name)
			return err
		})
		return value, err
	})
}
