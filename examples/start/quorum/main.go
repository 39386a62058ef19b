// Quorum writes to a majority of three replicas and reads from a majority, while one replica is down.
// Package quorum/abd has a complete register.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/quorum"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	majority := quorum.Majority("a", "b", "c")
	versions := map[coterie.NodeID]*atomic.Int64{"a": {}, "b": {}, "c": {}} // they stand for your servers
	errDown := errors.New("connection refused")

	// A write goes to all nodes at once, and returns when a majority has answered. The slower nodes finish in the background.
	stragglers := &quorum.Stragglers{Report: func(err quorum.NodeError) { log.Println("a copy needs repair:", err) }}
	defer stragglers.Close()
	writes := quorum.CallConfig{Stragglers: stragglers}
	_, err := quorum.CallWith(ctx, writes, majority, nil, func(_ context.Context, id coterie.NodeID) (struct{}, error) {
		if id == "c" {
			return struct{}{}, errDown
		}
		versions[id].Store(7)
		return struct{}{}, nil
	}).Wait()
	if err != nil {
		return err
	}

	// Any two majorities share a node, so the read meets the write. A plain Call cancels the slower nodes.
	newest, err := quorum.Newest(quorum.Call(ctx, majority, nil, func(_ context.Context, id coterie.NodeID) (int64, error) {
		if id == "a" {
			return 0, errDown
		}
		return versions[id].Load(), nil
	}), cmp.Compare)
	if err != nil {
		return err
	}
	fmt.Println("the newest version is", newest)
	return nil
}
