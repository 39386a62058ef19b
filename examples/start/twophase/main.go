// Twophase writes to two stores in one transaction: both commit, or neither.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/twophase"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	shards := []coterie.NodeID{"orders", "stock"}
	network := transport.NewNetwork(transport.NetworkConfig{}) // between machines: transport/tcp with TLS
	stores, nodes := map[coterie.NodeID]*mvcc.Store{}, map[coterie.NodeID]*twophase.Node{}
	for _, id := range shards {
		store, err := mvcc.Open(mvcc.Config{}) // or a txn.Participant of your own
		if err != nil {
			return err
		}
		defer func() { _ = store.Close() }()
		node, err := twophase.Start(twophase.Config{
			ID: id, Peers: twophase.NewPeers(shards...), Transport: network.Join(id), Resource: store,
			Journal: new(host.MemoryJournal), // to survive a crash, give the node and the store streams of a wal.Log
		})
		if err != nil {
			return err
		}
		defer func() { _ = node.Close() }()
		stores[id], nodes[id] = store, node
	}

	// Any node can coordinate. An error of the function aborts the work in all stores.
	err := nodes["orders"].Run(ctx, shards, func(_ context.Context, id txn.ID) error {
		for _, shard := range shards {
			tx, err := stores[shard].Join(id)
			if err != nil {
				return err
			}
			if err := tx.Put("order/7", []byte("one lamp")); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := nodes["orders"].Settle(ctx); err != nil { // it waits until all stores know the decision
		return err
	}
	return stores["stock"].View(ctx, func(tx *mvcc.Tx) error {
		order, _ := tx.Get("order/7")
		fmt.Printf("the stock has reserved %s\n", order)
		return nil
	})
}
