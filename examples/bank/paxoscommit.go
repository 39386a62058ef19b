package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/paxoscommit"
)

// ledger is the store of one branch, as a participant.
type ledger struct {
	txn.Recoverer
	add       func(id txn.ID, name string, amount int) error
	read      func(name string) ([]byte, error)
	onPrepare func(id txn.ID)
}

func (l ledger) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	l.onPrepare(id)
	return l.Recoverer.Prepare(ctx, id)
}

// runPaxosCommit commits over optimistic stores, which abort a transfer after a conflict.
func runPaxosCommit(ctx context.Context, _ string) (tally, error) {
	return commitByPaxos(ctx, func() (ledger, error) {
		store, err := mvcc.Open(mvcc.Config{})
		return ledger{
			Recoverer: store,
			add:       func(id txn.ID, name string, amount int) error { return work(store, id, name, amount) },
			read: func(name string) ([]byte, error) {
				value, _ := store.Get(name)
				return value, nil
			},
		}, err
	})
}

// runLocking commits over stores with locks, in which most conflicting transfers wait.
func runLocking(ctx context.Context, _ string) (tally, error) {
	return commitByPaxos(ctx, func() (ledger, error) {
		store, err := locking.Open(locking.Config{})
		return ledger{
			Recoverer: store,
			add: func(id txn.ID, name string, amount int) error {
				tx, err := store.Join(id)
				if err != nil {
					return err
				}
				return addLocked(ctx, tx, name, amount)
			},
			read: func(name string) ([]byte, error) { return readLocked(ctx, store, name) },
		}, err
	})
}

// commitByPaxos makes the branches the acceptors. The doomed coordinator dies when it has asked for the votes.
func commitByPaxos(ctx context.Context, open func() (ledger, error)) (tally, error) {
	var o outage
	var ledgers []ledger
	network, nodes := transport.NewNetwork(transport.NetworkConfig{}), map[string]*paxoscommit.Node{}
	for _, id := range append(slices.Clone(cities), "healthy", "doomed") {
		cfg := paxoscommit.Config{ID: id, Acceptors: cities, Transport: network.Join(id), Journal: &host.MemoryJournal{}}
		if slices.Contains(cities, id) {
			l, err := open()
			if err != nil {
				return tally{}, err
			}
			l.onPrepare = func(id txn.ID) {
				if strings.HasPrefix(string(id), "doomed") {
					o.dead.Store(true)
					_ = nodes["doomed"].Close()
				}
			}
			cfg.Resource, cfg.PrepareTimeout, cfg.WorkTimeout, ledgers = l, timeout, 4*timeout, append(ledgers, l)
		}
		node, err := paxoscommit.Start(cfg)
		if err != nil {
			return tally{}, err
		}
		defer func() { _ = node.Close() }()
		nodes[string(id)] = node
	}
	return o.run(ctx, func(ctx context.Context, n int, tr transfer) error {
		members := slices.Compact([]coterie.NodeID{cities[tr.from], cities[tr.to]})
		return nodes[o.coordinator(n)].Run(ctx, members, func(ctx context.Context, id txn.ID) error {
			return tr.apply(func(branch int, name string, amount int) error {
				return errors.Join(ledgers[branch].add(id, name, amount), nodes[string(cities[branch])].Enlist(ctx, id))
			})
		})
	}, func(branch int, name string) ([]byte, error) {
		err := poll(ctx, func() bool {
			status, err := nodes[string(cities[branch])].Status(ctx)
			return err == nil && status.Taking == 0
		})
		if err != nil {
			return nil, fmt.Errorf("%s stays in doubt: %w", cities[branch], err)
		}
		return ledgers[branch].read(name)
	})
}
