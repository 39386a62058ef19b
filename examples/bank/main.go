// Command bank moves money between the accounts of three branches by seven kinds of transactions, and prints a table.
//
// In the first three rows, branches crash and restart from their disks. In the other rows the data is in memory, and a
// coordinator is killed within a transfer and stays away. The command exits with status 1 if money was created or
// lost, or if a transaction stays in doubt.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/twophase"
)

const about = "Moves money between three branches by seven kinds of transactions, while branches or coordinators crash. " +
	"Exits 1 if money appears or is lost."

const (
	accounts = 20  // at each branch
	opening  = 100 // in each account
)

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "bank:", err)
		os.Exit(1)
	}
}

// branch is one node of the bank. It has a log on disk; one stream of the log holds its store, and another its
// part in transactions across branches.
type branch struct {
	id      coterie.NodeID
	dir     string
	network *transport.Network // nil for a branch that is alone

	log   *wal.Log
	store *mvcc.Store
	wire  coterie.Transport
	node  *twophase.Node
}

// start restores the state from the disk. Each stream of the log passes through wrap.
func (b *branch) start(wrap func(coterie.Journal) coterie.Journal) (err error) {
	if b.log, err = wal.Open(wal.Config{Dir: b.dir, Owner: b.id}); err != nil {
		return err
	}
	if b.store, err = mvcc.Open(mvcc.Config{Journal: wrap(b.log.Stream("store"))}); err != nil {
		return err
	}
	if b.network == nil {
		return nil
	}
	b.wire = b.network.Join(b.id)
	b.node, err = twophase.Start(twophase.Config{
		ID: b.id, Peers: twophase.NewPeers(cities...), Transport: b.wire, Journal: wrap(b.log.Stream("twophase")), Resource: b.store,
	})
	return err
}

func (b *branch) stop() error {
	var err error
	if b.node != nil {
		err = errors.Join(b.node.Close(), b.wire.Close())
	}
	return errors.Join(err, b.store.Close(), b.log.Close())
}

func account(i int) string { return fmt.Sprintf("account/%03d", i) }

func (b *branch) open(ctx context.Context) error {
	return b.store.Update(ctx, func(tx *mvcc.Tx) error {
		for i := range accounts {
			if err := tx.Put(account(i), []byte(strconv.Itoa(opening))); err != nil {
				return err
			}
		}
		return nil
	})
}

// add changes a balance, which must not become negative.
func add(tx *mvcc.Tx, name string, amount int) error {
	value, _ := tx.Get(name)
	value, err := changed(value, amount)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return tx.Put(name, value)
}

var errOverdrawn = errors.New("would be overdrawn")

// sum returns the total of the accounts at one moment.
func (b *branch) sum(ctx context.Context) (total int, err error) {
	err = b.store.View(ctx, func(tx *mvcc.Tx) error {
		total = 0
		for name, value := range tx.Scan("account/", "account0") {
			balance, err := strconv.Atoi(string(value))
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			total += balance
		}
		return nil
	})
	return total, err
}

var cities = []coterie.NodeID{"lima", "oslo", "pune"}

// addLocked is add for a store with locks.
func addLocked(ctx context.Context, tx *locking.Tx, name string, amount int) error {
	value, _, err := tx.GetForUpdate(ctx, name)
	if err == nil {
		value, err = changed(value, amount)
	}
	if err != nil {
		return err
	}
	return tx.Put(ctx, name, value)
}

func readLocked(ctx context.Context, store *locking.Store, name string) (value []byte, err error) {
	err = store.View(ctx, func(tx *locking.Tx) (err error) {
		value, _, err = tx.Get(ctx, name)
		return err
	})
	return value, err
}
