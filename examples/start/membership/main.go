// Membership is a service on pods that come and go. Each pod knows the ready pods, shards keys over them, and shares a
// counter with them. The wiring is in pod.go. Without flags it runs three pods in one process. With flags it is one pod:
//
//	membership -address $POD_IP:7946 -join my-headless-service:7946 -http :8080 -tls /tls
//
// If that name lists no pod, the pod asks all-my-headless-service for stopping pods. The file kubernetes.yaml has both Services.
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
		p, err := start(ctx, link, swim.Config{ID: name, Group: "visits", Seeds: names[:i]})
		if err != nil {
			return err
		}
		defer func() { _ = p.Close() }()
		if err := p.visit(ctx); err != nil {
			return err
		}
		pods = append(pods, p)
	}
	if err := show(ctx, pods[2], 3); err != nil {
		return err
	}
	if err := pods[0].leave(ctx); err != nil { // its keys move, and its visit stays
		return err
	}
	return show(ctx, pods[2], 2)
}

func show(ctx context.Context, p *pod, pods int) error {
	for p.ring.Len() != pods && ctx.Err() == nil { // the status of another pod arrives by gossip
		time.Sleep(10 * time.Millisecond)
	}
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
