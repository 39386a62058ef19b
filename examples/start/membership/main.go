// Membership is a service on pods that come and go. Each pod knows the live pods, shards keys over them, and shares a
// counter with them. The wiring is in pod.go. Without flags it runs three pods in one process. With flags it is one pod:
//
//	membership -address $POD_IP:7946 -join my-headless-service:7946 -http :8080
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

var (
	podName = flag.String("name", "", "this pod's name; default its address")
	address = flag.String("address", "127.0.0.1:7946", "this pod's `ip:port` for other pods; unauthenticated, so keep it private")
	service = flag.String("join", "", "a `host:port` that leads to other pods, such as one DNS name for all")
	web     = flag.String("http", "127.0.0.1:8080", "the `ip:port` for GET /ready, /pods, /owner/KEY and /visits, and POST /visits")
)

func main() {
	flag.Parse()
	run := demo
	if flag.NFlag() > 0 {
		run = serve
	}
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func demo() error {
	ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	network := transport.NewNetwork(transport.NetworkConfig{})
	names := []coterie.NodeID{"a", "b", "c"}
	var pods []*pod
	for i, name := range names {
		link := network.Join(name)
		defer func() { _ = link.Close() }()
		p, err := start(ctx, link, swim.Config{ID: name, Seeds: names[:i]})
		if err != nil {
			return err
		}
		defer func() { _ = p.Close() }()
		if err := p.visit(ctx); err != nil {
			return err
		}
		pods = append(pods, p)
	}
	if err := show(ctx, pods[2]); err != nil {
		return err
	}
	if err := pods[0].leave(ctx); err != nil { // its keys move, and its visit stays
		return err
	}
	return show(ctx, pods[2])
}

func show(ctx context.Context, p *pod) error {
	visits, err := p.count(ctx)
	if err != nil {
		return err
	}
	var owners []coterie.NodeID
	for _, key := range []string{"user:1", "user:2", "user:3", "user:4"} {
		owners = append(owners, p.ring.Locate(key))
	}
	fmt.Printf("pods %v, %d visits, owners of four keys %v\n", slices.Sorted(p.ring.Nodes()), visits, owners)
	return nil
}
