package conditions

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
)

// embedAdapter gives all nodes Found and Join. A write commits a key and a message.
var embedAdapter = adapter{
	name: "consensus/embed", has: replicated | waits | further | procedure, settings: append([]string{alone}, storeSettings...),
	restore: recoverRaft, swap: swapEmbed, adminCalls: embedCalls,
	start: either(startEmbed, func(p *process) (*node, error) {
		p.otherMachine = false // the other machine is a kv.Store by itself
		return kvAdapter.start(p)
	}),
}

// orders keeps the newest message of each key.
var orders = mq.Log{Name: "orders", Topics: []string{"orders"}, Compact: true}

func startEmbed(p *process) (*node, error) {
	var leader atomic.Value
	leader.Store(id(""))
	e, err := embed.Start(lifted(p.lifter, embed.Config{
		ID: p.id, Peers: p.addresses(), Found: true, Join: true, Transport: p.link(0), Log: p.log, KV: storeConfig(p),
		ElectionTimeout: slowTimeout(p, "ElectionTimeout"),
		Raft: func(cfg *raft.Config) {
			cfg.Journal, cfg.Snapshots, cfg.Seed, cfg.Driver = p.journal(), p.snapshots(), p.seed, driver(p)
			cfg.TrailingBytes = tuned(p, small, "TrailingBytes", smallLog)
			cfg.Driver.Event = func(_ time.Time, event any) {
				if l, ok := event.(consensus.Leader); ok {
					leader.Store(l.ID)
				}
			}
		},
	}))
	if err != nil {
		return nil, err
	}
	n := keysNode(e.Replica(), e.KV())
	n.api = e
	n.leader = func() id { return leader.Load().(id) }
	n.close = func() error { return e.Shutdown(context.Background()) }
	n.err = func() error {
		select {
		case <-e.Done():
			return n.close()
		default:
			return nil
		}
	}
	n.write = func(ctx context.Context, key string, value []byte) error { return placeOrder(ctx, e, key, value) }
	n.list = withMessages(e, n.list)
	n.wait = func(ctx context.Context) error {
		if err := e.Queues().Declare(ctx, mq.Queue{Name: "empty", Topics: []string{"empty"}}); err != nil {
			return err
		}
		return second(e.Queues().Take(ctx, mq.Take{Queue: "empty", Wait: time.Hour}))
	}
	n.calls = map[string]func(context.Context) error{
		"Ready": e.Ready, "Compare": e.Compare,
		"Add": func(ctx context.Context) error { return e.Add(ctx, p.id, "") },
		"HandOver": func(ctx context.Context) error {
			defer time.Sleep(settle) // the call returns before the election has ended
			return e.HandOver(ctx, p.id)
		},
	}
	return n, nil
}

// placeOrder commits a key and a message. The first order of a group declares the log.
func placeOrder(ctx context.Context, e *embed.Node, key string, value []byte) error {
	txn := kv.Txn{Then: []kv.Op{kv.Put{Key: key, Value: value}}}
	batch := mq.Batch{Publish: []mq.Message{{Topic: orders.Topics[0], Key: key, Body: []byte(brief(value))}}}
	if _, err := e.Commit(ctx, txn, batch); !errors.Is(err, mq.ErrUnrouted) {
		return err
	}
	if err := e.Queues().Declare(ctx, orders); err != nil {
		return err
	}
	return second(e.Commit(ctx, txn, batch))
}

// withMessages checks that each value has its message. A delete leaves the message alone.
func withMessages(e *embed.Node, list func(context.Context) (map[string]string, error)) func(context.Context) (map[string]string, error) {
	return func(ctx context.Context) (map[string]string, error) {
		keys, err := list(ctx)
		if err != nil {
			return nil, err
		}
		records, err := e.Queues().Read(ctx, mq.Read{Log: orders.Name, Max: mq.MaxBatch})
		if except(err, mq.ErrNotFound) != nil {
			return nil, err
		}
		messages := map[string]string{}
		for _, r := range records {
			messages[r.Key] = string(r.Body)
		}
		for key, value := range keys {
			if key != "busy" && messages[key] != value { // only an error, because a write may come between the two reads
				return nil, fmt.Errorf("%q has the value %q, and the message %q", key, value, messages[key])
			}
		}
		return keys, nil
	}
}
