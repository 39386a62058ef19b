package shard_test

import (
	"context"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/shard"
)

// A client learns of a split from the rejection of the owner.
func ExampleRouter_Do() {
	ctx := context.Background()
	m, _ := shard.NewRanges("a")
	router, _ := shard.NewRouter(ctx, func(context.Context) (*shard.Map, error) { return m, nil }) // a service reads its store
	m, _ = m.Split("m")

	router.Do(ctx, "zebra", func(s shard.Shard) error {
		err := m.Check("a", s.Ref, "zebra") // a service sends s.Ref to s.Owners[0], which calls Check
		fmt.Printf("shard %d: %v\n", s.ID, err)
		return err
	})
	// Output:
	// shard 1: shard: stale route: the key is in shard 3, serving at ["a"] since epoch 2
	// shard 3: <nil>
}

func ExampleNewList() {
	m, _ := shard.NewList(
		shard.Shard{Values: []string{"de", "fr"}, Owners: []coterie.NodeID{"paris"}},
		shard.Shard{Owners: []coterie.NodeID{"lima"}},
	)
	m, _ = m.Split("jp", "kr")
	m, _ = m.Move(m.Locate("jp").ID, "tokyo")
	for _, country := range []string{"fr", "pe", "kr"} {
		s := m.Locate(country)
		fmt.Println(country, s.Owners, s.State, s.Targets)
	}
	// Output:
	// fr [paris] serving []
	// pe [lima] serving []
	// kr [lima] moving [tokyo]
}
