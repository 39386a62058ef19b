package main

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/twophase"
)

const accounts = 10_000 // on each shard

var shards = []coterie.NodeID{"paris", "rome", "oslo"}

// bank is three shards of accounts, and a store whose revisions serve as fencing tokens.
type bank struct {
	stores      map[coterie.NodeID]*mvcc.Store
	coordinator *twophase.Node
	tokens      *kv.Client
	opened      []io.Closer
}

// withBank starts empty nodes and runs f. It then stops the nodes and deletes their disks.
func withBank(dir string, f func(*bank) error) error {
	b, network := &bank{stores: map[coterie.NodeID]*mvcc.Store{}}, transport.NewNetwork(transport.NetworkConfig{})
	err := b.startTokens(filepath.Join(dir, "tokens"))
	for _, id := range shards {
		err = errors.Join(err, b.startShard(filepath.Join(dir, string(id)), network.Join(id)))
	}
	if err == nil {
		err = f(b)
	}
	for _, c := range slices.Backward(b.opened) {
		err = errors.Join(err, c.Close())
	}
	return errors.Join(err, os.RemoveAll(dir))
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

// audit is the sum of all accounts, with the fencing token of its auditor.
type audit struct {
	sum   int64
	token uint64
}

func (b *bank) audit(ctx context.Context) (a audit, err error) {
	a.token, err = b.tokens.Put(ctx, "auditor", nil)
	var at clock.Timestamp
	for _, store := range b.stores {
		now, failure := store.Now(ctx)
		at.Time, err = max(at.Time, now.Time), errors.Join(err, failure)
	}
	for _, store := range b.stores {
		tx, failure := store.ReadAt(ctx, at)
		if failure != nil {
			return a, failure
		}
		for _, value := range tx.Scan("", "") {
			balance, _ := binary.Varint(value)
			a.sum += balance
		}
		err = errors.Join(err, tx.Abort(ctx, tx.ID()))
	}
	return a, err
}
