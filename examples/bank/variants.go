package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/saga"
)

// drive lets clients make transfers while branches crash, and counts the results.
func drive(ctx context.Context, branches []*crashable, t *tally, try attempt) error {
	for _, b := range branches {
		if err := b.open(ctx); err != nil {
			return err
		}
		t.before += accounts * opening
	}
	done := make(chan struct{})
	var chaos errgroup.Group
	chaos.Go(func() error {
		rng := rand.New(rand.NewPCG(2, 2))
		for range crashes {
			select {
			case <-done:
				return nil
			case <-time.After(40 * time.Millisecond): // the clients have work for longer
			}
			if err := branches[rng.IntN(len(branches))].crash(); err != nil {
				return err
			}
			t.crashes++
		}
		return nil
	})
	err := load(ctx, len(branches), t, try)
	close(done)
	return errors.Join(err, chaos.Wait())
}

// finish sums the accounts and closes the branches.
func finish(ctx context.Context, branches []*crashable, t *tally) error {
	var failed error
	for _, b := range branches {
		ids, err := b.store.Prepared(ctx)
		sum, err2 := b.sum(ctx)
		t.inDoubt += len(ids)
		t.after += sum
		failed = errors.Join(failed, err, err2, b.stop())
	}
	return failed
}

// runTwoPhase moves money between branches: both branches commit, or neither.
func runTwoPhase(ctx context.Context, dir string) (t tally, err error) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	var branches []*crashable
	for _, id := range cities {
		b, err := newCrashable(id, dir, network)
		if err != nil {
			return t, err
		}
		branches = append(branches, b)
	}
	err = drive(ctx, branches, &t, func(ctx context.Context, _ int, tr transfer) error {
		if tr.from == tr.to {
			tr.to = (tr.from + 1) % len(branches)
		}
		from, to := branches[tr.from], branches[tr.to]
		from.mu.RLock() // the coordinator's branch; a crash waits until its Run has failed
		defer from.mu.RUnlock()
		return from.node.Run(ctx, []coterie.NodeID{from.id, to.id}, func(_ context.Context, id txn.ID) error {
			return errors.Join(work(from.store, id, account(tr.a), -tr.amount), to.work(id, account(tr.b), tr.amount))
		})
	})
	if err != nil {
		return t, err
	}
	for _, b := range branches { // the nodes themselves finish transactions that a crash interrupted
		if err := b.node.Settle(ctx); err != nil {
			return t, err
		}
	}
	for _, b := range branches {
		for {
			ids, err := b.store.Prepared(ctx)
			if err != nil {
				return t, err
			}
			if len(ids) == 0 {
				break
			}
			select {
			case <-ctx.Done():
				return t, fmt.Errorf("%s still waits for %v", b.id, ids)
			case <-time.After(10 * time.Millisecond): // a store sends no event for a decision: poll again
			}
		}
	}
	return t, finish(ctx, branches, &t)
}

// work does one branch's part of a transaction.
func (b *crashable) work(id txn.ID, name string, amount int) error {
	if !b.mu.TryRLock() {
		return errDown
	}
	defer b.mu.RUnlock()
	return work(b.store, id, name, amount)
}

func work(s *mvcc.Store, id txn.ID, name string, amount int) error {
	tx, err := s.Join(id)
	if err != nil {
		return err
	}
	return add(tx, name, amount)
}

// runOneStore moves money within one branch by its store's own transactions.
func runOneStore(ctx context.Context, dir string) (t tally, err error) {
	b, err := newCrashable("alone", dir, nil)
	if err != nil {
		return t, err
	}
	branches := []*crashable{b}
	err = drive(ctx, branches, &t, func(ctx context.Context, _ int, tr transfer) error {
		b.mu.RLock()
		defer b.mu.RUnlock()
		return b.store.Update(ctx, func(tx *mvcc.Tx) error {
			return errors.Join(add(tx, account(tr.a), -tr.amount), add(tx, account(tr.b), tr.amount))
		})
	})
	if err != nil {
		return t, err
	}
	return t, finish(ctx, branches, &t)
}

// once stores the marks of saga.Once in the same transaction as the work.
type once struct{ tx *mvcc.Tx }

func (o once) Insert(_ context.Context, key string) (bool, error) {
	key = "once/" + key
	if _, there := o.tx.Get(key); there {
		return false, nil
	}
	return true, o.tx.Put(key, nil)
}

// runSagas moves money in two steps, each of which commits at once. If the credit fails, the debit is compensated.
// Every third account to credit is closed, so that some credits fail.
func runSagas(ctx context.Context, dir string) (t tally, err error) {
	var branches []*crashable
	for _, id := range []coterie.NodeID{"lima", "oslo"} {
		b, err := newCrashable(id, dir, nil)
		if err != nil {
			return t, err
		}
		branches = append(branches, b)
	}
	log, err := wal.Open(wal.Config{Dir: filepath.Join(dir, "engine"), Owner: "engine"})
	if err != nil {
		return t, err
	}
	defer func() { _ = log.Close() }()
	engine, err := saga.Start(saga.Config{Journal: log, Owner: "engine", Definitions: []saga.Definition{transferSaga(branches)}})
	if err != nil {
		return t, err
	}
	err = drive(ctx, branches, &t, func(ctx context.Context, n int, tr transfer) error {
		tr.to = 1 - tr.from
		return engine.Run(ctx, "transfer", fmt.Sprint("transfer-", n), tr.encode())
	})
	t.inDoubt = len(engine.Unfinished())
	if err = errors.Join(err, engine.Close()); err != nil {
		return t, err
	}
	return t, finish(ctx, branches, &t)
}

var errClosedAccount = errors.New("account is closed")

// transferSaga is the saga of a transfer: debit, then credit.
func transferSaga(branches []*crashable) saga.Definition {
	// at changes a balance at a branch. Retries of the same call change it only once.
	at := func(ctx context.Context, call saga.Call, which, acc, amount int) error {
		b := branches[which]
		b.mu.RLock()
		defer b.mu.RUnlock()
		return b.store.Update(ctx, func(tx *mvcc.Tx) error {
			return saga.Once(ctx, once{tx}, call, func(context.Context) error { return add(tx, account(acc), amount) })
		})
	}
	return saga.Definition{Name: "transfer", Steps: []saga.Step{
		{
			Name: "debit", Attempts: 10, Backoff: 10 * time.Millisecond,
			Do: func(ctx context.Context, call saga.Call) ([]byte, error) {
				tr := parseTransfer(call.Input)
				err := at(ctx, call, tr.from, tr.a, -tr.amount)
				if errors.Is(err, errOverdrawn) {
					err = saga.Rejected(err)
				}
				return nil, err
			},
			Undo: func(ctx context.Context, call saga.Call) error {
				tr := parseTransfer(call.Input)
				return at(ctx, call, tr.from, tr.a, tr.amount)
			},
		},
		{
			Name: "credit", Attempts: 10, Backoff: 10 * time.Millisecond,
			Do: func(ctx context.Context, call saga.Call) ([]byte, error) {
				tr := parseTransfer(call.Input)
				if tr.b%3 == 0 {
					return nil, saga.Rejected(errClosedAccount)
				}
				return nil, at(ctx, call, tr.to, tr.b, tr.amount)
			},
			Undo: func(ctx context.Context, call saga.Call) error {
				tr := parseTransfer(call.Input)
				return at(ctx, call, tr.to, tr.b, -tr.amount)
			},
		},
	}}
}
