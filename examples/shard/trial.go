package main

import (
	"fmt"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/hashring"
)

const (
	keys    = 60_000
	clients = 8
)

// chart shows the load of each node as bars.
func (s *store) chart(title string) {
	fmt.Println(title)
	for i := 1; i <= 5; i++ {
		name := fmt.Sprintf("node-%d", i)
		if n := s.nodes[name]; n != nil {
			fmt.Printf("  %s %6d %s\n", name, len(n.data), strings.Repeat("#", len(n.data)*100/keys))
		}
	}
}

func run() error {
	table, err := hashring.New(hashring.Config[string]{}, "node-1", "node-2", "node-3")
	if err != nil {
		return err
	}
	s := &store{nodes: map[string]*node{}, before: table, after: table}
	for name := range table.Nodes() {
		s.nodes[name] = &node{data: map[string]int{}}
	}
	key := func(i int) string { return fmt.Sprintf("user:%d", i) }
	for i := range keys {
		s.put(key(i), 0)
	}
	s.chart("before:")

	var stop atomic.Bool
	var requests atomic.Int64
	var load errgroup.Group
	for c := range clients {
		load.Go(func() error { // each client owns its keys, and so knows the values that it must read
			for round := 1; !stop.Load(); round++ {
				for i := c; i < keys; i += clients {
					if v, ok := s.get(key(i)); !ok || v != round-1 {
						return fmt.Errorf("%s: read %d, %v; wrote %d", key(i), v, ok, round-1)
					}
					s.put(key(i), round)
					requests.Add(2)
				}
			}
			return nil
		})
	}
	moved, err := migrate(s)
	stop.Store(true)
	if failed := load.Wait(); failed != nil {
		return failed
	}
	if err != nil {
		return err
	}
	s.chart("after:")
	fmt.Printf("%d keys moved, %d requests meanwhile, 0 failed\n", moved, requests.Load())
	return check(s, key)
}

// check verifies that every key is on its owner and on no other node.
func check(s *store, key func(int) string) error {
	total := 0
	for _, n := range s.nodes {
		total += len(n.data)
	}
	if total != keys {
		return fmt.Errorf("%d keys on the nodes, %d were written", total, keys)
	}
	for i := range keys {
		if _, ok := s.nodes[s.after.Locate(key(i))].get(key(i)); !ok {
			return fmt.Errorf("%s is not on its owner", key(i))
		}
	}
	return nil
}
