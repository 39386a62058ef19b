package twophase_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/twophase"
)

// An order is written to the stores of two nodes, or to neither. In production the transport is from package tcp, and the
// journal is a stream of a wal.Log.
func Example() {
	ctx, shards := context.Background(), []coterie.NodeID{"orders", "stock"}
	net := transport.NewNetwork(transport.NetworkConfig{})
	stores, nodes := map[coterie.NodeID]*mvcc.Store{}, map[coterie.NodeID]*twophase.Node{}
	for _, id := range shards {
		store, err := mvcc.Open(mvcc.Config{}) // or a txn.Participant of your own
		if err != nil {
			log.Panic(err)
		}
		defer store.Close()
		node, err := twophase.Start(twophase.Config{
			ID: id, Peers: twophase.NewPeers(shards...), Transport: net.Join(id), Journal: &host.MemoryJournal{}, Resource: store,
		})
		if err != nil {
			log.Panic(err)
		}
		defer node.Close()
		stores[id], nodes[id] = store, node
	}
	for _, item := range []string{"lamp", "piano"} {
		err := nodes["orders"].Run(ctx, shards, func(_ context.Context, id txn.ID) error {
			for _, shard := range shards {
				tx, err := stores[shard].Join(id)
				if err != nil {
					return err
				}
				if shard == "stock" && item == "piano" {
					return errors.New("sold out") // this also undoes the write to the first store
				}
				if err := tx.Put("last order", []byte(item)); err != nil {
					return err
				}
			}
			return nil
		})
		fmt.Println(item, err, nodes["orders"].Settle(ctx)) // Settle waits until all stores know the decision
	}
	for _, shard := range shards {
		err := stores[shard].View(ctx, func(tx *mvcc.Tx) error {
			item, _ := tx.Get("last order")
			fmt.Printf("%s: %s\n", shard, item)
			return nil
		})
		if err != nil {
			log.Panic(err)
		}
	}
	// Output:
	// lamp <nil> <nil>
	// piano twophase: orders/1/2 aborted by orders: sold out <nil>
	// orders: lamp
	// stock: lamp
}

// A read after RunVisible sees the transaction at every participant.
func ExampleCoordinator_RunVisible() {
	ctx := context.Background()
	shards := []coterie.NodeID{"orders", "stock"}
	network := transport.NewNetwork(transport.NetworkConfig{})
	stores, nodes := map[coterie.NodeID]*mvcc.Store{}, map[coterie.NodeID]*twophase.Node{}
	for _, id := range shards {
		store, err := mvcc.Open(mvcc.Config{})
		if err != nil {
			log.Panic(err)
		}
		defer store.Close()
		node, err := twophase.Start(twophase.Config{
			ID: id, Peers: twophase.NewPeers(shards...), Transport: network.Join(id),
			Journal: new(host.MemoryJournal), Resource: store,
		})
		if err != nil {
			log.Panic(err)
		}
		defer node.Close()
		stores[id], nodes[id] = store, node
	}
	err := nodes["orders"].RunVisible(ctx, shards, func(_ context.Context, id txn.ID) error {
		for _, shard := range shards {
			tx, err := stores[shard].Join(id)
			if err != nil {
				return err
			}
			err = tx.Put("order/7", []byte("lamp"))
			if err != nil {
				return err
			}
		}
		return nil // an error aborts the transaction in all stores
	})
	if err != nil {
		log.Panic(err)
	}
	err = stores["stock"].View(ctx, func(tx *mvcc.Tx) error {
		value, ok := tx.Get("order/7")
		fmt.Println(string(value), ok) // lamp true
		return nil
	})
	if err != nil {
		log.Panic(err)
	}
	// Output:
	// lamp true
}
