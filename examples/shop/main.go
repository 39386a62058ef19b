// Shop is a clustered service with keys, a job queue, a lock and backups. Every node takes orders and ships them. The node that
// holds the lock takes the backups. This file is the whole service; demo.go runs three shops and stops one.
//
//	go run ./examples/shop
//	go run ./examples/shop -serve -dir data
//	curl -X PUT '127.0.0.1:8080/orders/7?item=tea'
//	curl 127.0.0.1:8080/v1/kv/shipped/7
//
// For a cluster add -id, -peers, -found and the flags for certificates, as for coterie serve in docs/operations.md.
// Anybody who reaches -http may place orders. Beyond the loopback, the routes of the node serve only the probes, unless you give -insecure.
// To administer such a shop, give it a Config.Guard.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/lock/leased"
	"github.com/coterie-go/coterie/replication/backup"
)

func main() {
	flag.Usage = explain
	serving, address := flag.Bool("serve", false, "run one shop until a signal"), flag.String("http", "127.0.0.1:8080", "its `address`")
	backups := flag.String("backups", "backups", "the `directory` of its hourly backups")
	cfg := must(embed.LoadConfig(flag.CommandLine, os.Args[1:]))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if !*serving {
		demonstrate(ctx)
	} else if err := serve(ctx, must(embed.Start(cfg)), must(net.Listen("tcp", *address)), must(backup.Open(*backups)), time.Hour); err != nil {
		log.Fatal(err)
	}
}

// serve runs the shop until ctx is done or the node fails.
func serve(ctx context.Context, node *embed.Node, listener net.Listener, backups *backup.Set, every time.Duration) error {
	routes := http.NewServeMux()
	routes.Handle("/", node.Handler()) // keys, queues, probes, metrics and the calls of the command coterie
	routes.HandleFunc("PUT /orders/{id}", func(w http.ResponseWriter, r *http.Request) {
		// The order and its job are one entry of the log. The condition makes the request safe to repeat.
		id, item := r.PathValue("id"), []byte(r.FormValue("item"))
		txn := kv.Txn{If: []kv.Compare{kv.Absent("order/" + id)}, Then: []kv.Op{kv.Put{Key: "order/" + id, Value: item}}}
		if _, err := node.Commit(r.Context(), txn, mq.Batch{Publish: []mq.Message{{Topic: "order.placed", Key: id, Body: item}}}); errors.Is(err, embed.ErrCondition) {
			http.Error(w, "this order exists", http.StatusConflict)
		} else if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	ctx, stop := context.WithCancel(ctx)
	go func() { _ = http.Serve(listener, routes); stop() }()
	go func() { <-node.Done(); stop() }()

	go repeat(ctx, 0, func() error {
		err := node.Queues().Declare(ctx, mq.Queue{Name: "shipping", Topics: []string{"order.placed"}, AckWait: 3 * time.Second})
		for jobs := []mq.Delivery(nil); err == nil; {
			if jobs, err = node.Queues().Take(ctx, mq.Take{Queue: "shipping", Wait: time.Minute}); len(jobs) > 0 {
				// The result and the acknowledgement are one entry too, so no order is shipped twice.
				_, err = node.Commit(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "shipped/" + jobs[0].Key, Value: jobs[0].Body}}}, mq.Batch{Ack: jobs})
			}
		}
		return err
	})

	locks := must(leased.New(leased.Config{Replica: node.Replica()}))
	defer func() { _ = locks.Close() }() // Shutdown has revoked its lease by then
	go repeat(ctx, 0, func() error {
		return locks.Lead(ctx, "backups", nil, func(ctx context.Context, _ uint64) error {
			repeat(ctx, every, func() error {
				_, err := backups.Take(ctx, map[string]backup.Source{"shop": node})
				return errors.Join(err, backups.Prune(ctx, 24))
			})
			return nil
		})
	})

	<-ctx.Done()
	return errors.Join(listener.Close(), node.Shutdown(ctx))
}

// repeat calls f until ctx is done. After an error it pauses for a second.
func repeat(ctx context.Context, pause time.Duration, f func() error) {
	for wait := pause; ctx.Err() == nil; wait = pause {
		if err := f(); err != nil && ctx.Err() == nil {
			log.Print(err)
			wait = time.Second
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
