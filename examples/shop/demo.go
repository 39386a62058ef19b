package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/replication/backup"
)

const orders = 200

// shop is one node of the demonstration.
type shop struct {
	*embed.Node
	url  string
	stop func()
}

// demonstrate ends the process if a check fails.
func demonstrate(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	dir := must(os.MkdirTemp("", "shop"))
	defer func() { _ = os.RemoveAll(dir) }()
	backups := must(backup.Open(filepath.Join(dir, "backups")))
	shops := openShops(ctx, dir, backups)
	fmt.Printf("three shops take %d orders; each order is sent twice\n", orders)
	for id := range orders {
		if id == orders/2 {
			leader := slices.IndexFunc(shops, func(s shop) bool { o := s.Overview(ctx); return o.Leader == o.ID })
			leader = max(leader, 0) // an election may be in progress
			shops[leader].stop()
			shops = slices.Delete(shops, leader, leader+1)
			fmt.Printf("the leader has stopped after %d orders\n", id)
		}
		for twice := range 2 {
			await(ctx, "an order", func() bool { return order(ctx, shops[(id+twice)%len(shops)].url, id) })
		}
	}
	await(ctx, "the last job", func() bool { return must(shops[0].Queues().Inspect(ctx, "shipping")).Depth == 0 })
	check(ctx, "the cluster", shops[0].Node)

	shipped, newest := time.Now(), backup.ID(0)
	await(ctx, "the next backup", func() bool {
		newest = slices.Max(append(must(backups.List()), 0))
		info, err := backups.Info(ctx, newest)
		return err == nil && info.Taken.After(shipped)
	})
	for _, s := range shops {
		s.stop()
	}
	restored := must(embed.Start(embed.Config{Dir: filepath.Join(dir, "restored")}))
	must(0, backups.Restore(ctx, newest, backup.Into{"shop": restored}))
	check(ctx, "its backup", restored)
	must(0, restored.Shutdown(ctx))
}

func openShops(ctx context.Context, dir string, backups *backup.Set) (shops []shop) {
	peers, ports := map[coterie.NodeID]string{}, map[coterie.NodeID]net.Listener{}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		ports[id] = must(net.Listen("tcp", "127.0.0.1:0"))
		peers[id] = ports[id].Addr().String()
	}
	for id, port := range ports {
		node := must(embed.Start(embed.Config{ID: id, Peers: peers, Found: true, Dir: filepath.Join(dir, string(id)), Listener: port}))
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		ctx, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { must(0, serve(ctx, node, listener, backups, 500*time.Millisecond)) })
		shops = append(shops, shop{node, "http://" + listener.Addr().String(), func() { cancel(); running.Wait() }})
	}
	return shops
}

// order reports whether the shop has the order now.
func order(ctx context.Context, url string, id int) bool {
	response, err := http.DefaultClient.Do(must(http.NewRequestWithContext(ctx, http.MethodPut, fmt.Sprintf("%s/orders/%d?item=tea", url, id), nil)))
	if err != nil {
		return false
	}
	defer func() { _ = response.Body.Close() }()
	return response.StatusCode == http.StatusOK || response.StatusCode == http.StatusConflict
}

func await(ctx context.Context, event string, happened func() bool) {
	for !happened() {
		if time.Sleep(10 * time.Millisecond); ctx.Err() != nil {
			log.Fatalf("waiting for %s: %v", event, ctx.Err())
		}
	}
}

func check(ctx context.Context, name string, node *embed.Node) {
	writes := func(prefix string) (n uint64) {
		for k, err := range node.KV().All(ctx, kv.Prefix(prefix), 0) {
			n += must(k, err).Version
		}
		return n
	}
	placed, jobs, shipped := writes("order/"), must(node.Queues().Inspect(ctx, "shipping")).Accepted, writes("shipped/")
	fmt.Printf("%s has %d orders, %d jobs and %d shipments\n", name, placed, jobs, shipped)
	if placed != orders || jobs != orders || shipped != orders {
		log.Fatalf("want %d of each", orders)
	}
}

// explain answers -h.
func explain() {
	fmt.Fprintln(os.Stderr, "Runs three shops, stops one, restores a backup, and checks that each order has exactly one job.")
	flag.PrintDefaults()
}
