// Lock takes a lock with a lease, and shows how a fencing token stops a former holder.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/leased"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second) // Do waits for the lock until ctx is done
	defer cancel()
	dir, err := os.MkdirTemp("", "lock")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	// The locks live in a replicated store. On three machines, list all voters with their addresses, and set TLS.
	store, err := kv.New(kv.Config{})
	if err != nil {
		return err
	}
	node, err := raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir, StateMachine: store})
	if err != nil {
		return err
	}
	defer func() { _ = node.Close() }()
	locks, err := leased.New(leased.Config{Replica: kv.Watchable(node, store)})
	if err != nil {
		return err
	}
	defer func() { _ = locks.Close() }()

	// The fence belongs to the process that writes the data. Give it a Journal, or a restart forgets the tokens.
	fence, err := lock.NewFence(lock.FenceConfig{})
	if err != nil {
		return err
	}
	var tokens []uint64
	write := func(_ context.Context, token uint64) error {
		return fence.Guard("report", token, func() error {
			fmt.Println("write with token", token)
			tokens = append(tokens, token)
			return nil
		})
	}
	if err := errors.Join(locks.Do(ctx, "report", write), locks.Do(ctx, "report", write)); err != nil {
		return err
	}
	fmt.Println("late write of the first holder:", write(ctx, tokens[0]))
	return nil
}
