// Command backup takes one full and three incremental backups of three shards, while transfers run by two-phase commit.
// It then deletes all nodes with their disks, and restores the last backup. It exits with status 1 if the sum of the
// accounts has changed, or if a fencing token from before the loss still works.
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/twophase"
)

const about = "Backs up three shards under transfers, loses all nodes and disks, and restores them. Exits 1 if the sums differ."

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	dir, err := os.MkdirTemp("", "coterie-backup")
	if err == nil {
		err = errors.Join(run(dir), os.RemoveAll(dir))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "backup:", err)
		os.Exit(1)
	}
}

// backUp saves all shards and the tokens at one moment, while transfers go on.
func (b *bank) backUp(ctx context.Context, set *backup.Set) (backup.ID, error) {
	sources := map[string]backup.Source{"tokens": b.tokens}
	for name, store := range b.stores {
		sources[string(name)] = store
	}
	start := time.Now()
	id, err := set.Take(ctx, sources)
	if err != nil {
		return 0, err
	}
	info, err := set.Info(ctx, id)
	if err != nil {
		return 0, err
	}
	kind := "incremental"
	if info.Full {
		kind = "full"
	}
	fmt.Printf("backup %d: %-11s %7d bytes in %v\n", id, kind, info.Bytes, time.Since(start).Round(10*time.Microsecond))
	return id, set.Verify(ctx, id)
}

// restore fills an empty bank from a backup.
func (b *bank) restore(ctx context.Context, set *backup.Set, id backup.ID) error {
	into := backup.Into{"tokens": b.tokens}
	for name, store := range b.stores {
		into[string(name)] = store
	}
	return set.Restore(ctx, id, into)
}

const accounts = 10_000 // on each shard

var shards = []coterie.NodeID{"paris", "rome", "oslo"}

// bank is three shards of accounts, and a store whose revisions serve as fencing tokens.
type bank struct {
	stores      map[coterie.NodeID]*mvcc.Store
	coordinator *twophase.Node
	tokens      *kv.Client
	opened      []io.Closer
}

// openBank starts all nodes, with their disks in dir.
func openBank(dir string) (*bank, error) {
	b, network := &bank{stores: map[coterie.NodeID]*mvcc.Store{}}, transport.NewNetwork(transport.NetworkConfig{})
	err := b.startTokens(filepath.Join(dir, "tokens"))
	for _, id := range shards {
		err = errors.Join(err, b.startShard(filepath.Join(dir, string(id)), network.Join(id)))
	}
	if err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

func (b *bank) close() (err error) {
	for _, c := range slices.Backward(b.opened) {
		err = errors.Join(err, c.Close())
	}
	return err
}

func (b *bank) startTokens(dir string) error {
	store, err := kv.New(kv.Config{})
	if err != nil {
		return err
	}
	node, err := raft.Start(raft.Config{ID: "tokens", Voters: map[coterie.NodeID]string{"tokens": ""}, Dir: dir, StateMachine: store})
	if err != nil {
		return err
	}
	b.opened = append(b.opened, node)
	b.tokens, err = kv.NewClient(kv.ClientConfig{Replica: node})
	return err
}

func (b *bank) startShard(dir string, link coterie.Transport) error {
	id := link.LocalID()
	log, err := wal.Open(wal.Config{Dir: dir, Owner: id})
	if err != nil {
		return err
	}
	b.opened = append(b.opened, link, log)
	// The history lets a backup read all shards at one time.
	if b.stores[id], err = mvcc.Open(mvcc.Config{Journal: log.Stream("store"), History: time.Minute}); err != nil {
		return err
	}
	b.opened = append(b.opened, b.stores[id])
	b.coordinator, err = twophase.Start(twophase.Config{
		ID: id, Peers: twophase.NewPeers(shards...), Transport: link, Journal: log.Stream("commit"), Resource: b.stores[id],
	})
	if err == nil {
		b.opened = append(b.opened, b.coordinator)
	}
	return err
}

func deposit(tx *mvcc.Tx, account int, amount int64) error {
	value, _ := tx.Get(strconv.Itoa(account))
	balance, _ := binary.Varint(value)
	return tx.Put(strconv.Itoa(account), binary.AppendVarint(nil, balance+amount))
}

func (b *bank) openAccounts(ctx context.Context) (err error) {
	for _, store := range b.stores {
		err = errors.Join(err, store.Update(ctx, func(tx *mvcc.Tx) (err error) {
			for account := range accounts {
				err = errors.Join(err, deposit(tx, account, 100))
			}
			return err
		}))
	}
	return err
}

// transfer moves money from an account of one shard to accounts of the two other shards.
func (b *bank) transfer(ctx context.Context) error {
	err := b.coordinator.Run(ctx, shards, func(_ context.Context, id txn.ID) error {
		for i, amount := range []int64{-10, 3, 7} {
			tx, err := b.stores[shards[i]].Join(id)
			if err != nil {
				return err
			}
			if err := deposit(tx, rand.IntN(accounts), amount); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, txn.ErrAborted) { // it met an earlier transfer, and has moved nothing
		return nil
	}
	return err
}
