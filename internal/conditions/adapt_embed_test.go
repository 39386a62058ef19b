package conditions

import (
	"context"
	"errors"
	"slices"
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
	e, err := embed.Start(embed.Config{
		ID: p.id, Peers: p.addresses(), Found: true, Join: true, Transport: p.link(0), Log: p.log, KV: storeConfig(p),
		Raft: func(cfg *raft.Config) {
			cfg.Journal, cfg.Snapshots, cfg.Seed, cfg.Driver = p.disk, p.disk, p.seed, driver(p)
			cfg.TrailingBytes, cfg.MaxMessageBytes = pick(p.small, smallLog), piece(p)
			cfg.Driver.Event = func(_ time.Time, event any) {
				if l, ok := event.(consensus.Leader); ok {
					leader.Store(l.ID)
				}
			}
		},
	})
	if err != nil {
		return nil, err
	}
	n := keysNode(e.Replica(), e.KV())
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
	n.list = withMessages(p, e, n.list)
	n.remove = func(ctx context.Context, key string) error {
		return errors.Join(e.Queues().DeleteKey(ctx, orders.Name, key), second(e.KV().Delete(ctx, kv.Key(key))))
	}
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
	batch := mq.Batch{Publish: []mq.Message{{Topic: orders.Topics[0], Key: key, Body: tiny}}}
	if _, err := e.Commit(ctx, txn, batch); !errors.Is(err, mq.ErrUnrouted) {
		return err
	}
	if err := e.Queues().Declare(ctx, orders); err != nil {
		return err
	}
	return second(e.Commit(ctx, txn, batch))
}

// withMessages lists only the keys that have their message. A message without its key is a wrong result.
func withMessages(p *process, e *embed.Node, list func(context.Context) ([]string, error)) func(context.Context) ([]string, error) {
	return func(ctx context.Context) (both []string, _ error) {
		records, err := e.Queues().Read(ctx, mq.Read{Log: orders.Name, Max: mq.MaxBatch})
		if err != nil && !errors.Is(err, mq.ErrNotFound) {
			return nil, err
		}
		keys, err := list(ctx)
		if err != nil {
			return nil, err
		}
		for _, r := range records {
			if both = append(both, r.Key); !slices.Contains(keys, r.Key) {
				p.group.trial.wrong("%s has the message of %q without the key", p.id, r.Key)
			}
		}
		return both, nil
	}
}
