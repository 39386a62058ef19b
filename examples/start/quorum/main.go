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
	down, errDown := coterie.NodeID("c"), errors.New("connection refused")

	// Call runs the function for all nodes at once, and ends when a majority has answered.
	_, err := quorum.Call(ctx, majority, nil, func(_ context.Context, id coterie.NodeID) (struct{}, error) {
		if id == down {
			return struct{}{}, errDown
		}
		versions[id].Store(7)
		return struct{}{}, nil
	}).Wait()
	if err != nil {
		return err
	}

	// Any two majorities share a node, so the read meets the write.
	down = "a"
	newest, err := quorum.Newest(quorum.Call(ctx, majority, nil, func(_ context.Context, id coterie.NodeID) (int64, error) {
		if id == down {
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
