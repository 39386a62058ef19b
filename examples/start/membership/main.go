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
		defer link.Close()
		p, err := start(ctx, link, swim.Config{ID: name, Seeds: names[:i]})
		if err != nil {
			return err
		}
		defer p.Close()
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
	fmt.Printf("pods %v, %d visits, user:1 is on %s\n", slices.Sorted(p.ring.Nodes()), visits, p.ring.Locate("user:1"))
	return nil
}
