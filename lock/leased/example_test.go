package leased_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/leased"
	"github.com/coterie-go/coterie/transport"
)

// open starts a store on a single Raft node. A production cluster has three or five.
func open() (client *leased.Client, stop func(), err error) {
	dir, err := os.MkdirTemp("", "leased")
	if err != nil {
		return nil, nil, err
	}
	store, err := kv.New(kv.Config{})
	if err != nil {
		return nil, nil, err
	}
	joined := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: filepath.Join(dir, "a"), Transport: joined, StateMachine: store,
	})
	if err != nil {
		return nil, nil, err
	}
	client, err = leased.New(leased.Config{Replica: kv.Watchable(node, store)})
	return client, func() {
		_ = client.Close()
		_ = node.Close()
		_ = joined.Close()
		_ = os.RemoveAll(dir)
	}, err
}

// A function runs under a lock, and passes its fencing token to the resource.
func ExampleClient_Do() {
	client, stop, err := open()
	if err != nil {
		fmt.Println(err)
		return
	}
	defer stop()
	ctx := context.Background()
	fence, err := lock.NewFence(lock.FenceConfig{}) // in the process that stores the account
	if err != nil {
		fmt.Println(err)
		return
	}
	for range 2 {
		err := client.Do(ctx, "account", func(_ context.Context, token uint64) error {
			return fence.Guard("account", token, func() error {
				fmt.Println("write with token", token)
				return nil
			})
		})
		fmt.Println(err)
	}
	// Output:
	// write with token 1
	// <nil>
	// write with token 3
	// <nil>
}

// TryAcquire fails while another caller holds the lock.
func ExampleClient_TryAcquire() {
	client, stop, err := open()
	if err != nil {
		fmt.Println(err)
		return
	}
	defer stop()
	ctx := context.Background()
	lease, err := client.Acquire(ctx, "job", lock.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	_, err = client.TryAcquire(ctx, "job", lock.Options{})
	fmt.Println(errors.Is(err, lock.ErrBusy))
	fmt.Println(lease.Release(ctx))
	// Output:
	// true
	// <nil>
}

// One candidate is the leader until it resigns or loses its lease. Any client can observe the leader.
func ExampleClient_Campaign() {
	client, stop, err := open()
	if err != nil {
		fmt.Println(err)
		return
	}
	defer stop()
	ctx := context.Background()
	leadership, err := client.Campaign(ctx, "scheduler", []byte("10.0.0.1:80"))
	if err != nil {
		fmt.Println(err)
		return
	}
	for leader, err := range client.Observe(ctx, "scheduler") {
		fmt.Printf("%s leads, %v\n", leader.Value, err)
		break
	}
	fmt.Println(leadership.Resign(ctx))
	// Output:
	// 10.0.0.1:80 leads, <nil>
	// <nil>
}

// A lock is held for the duration of a function, or from Acquire to Release.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "locks")
	if err != nil {
		log.Panic(err)
	}
	defer os.RemoveAll(dir)
	node, err := embed.Start(embed.Config{Dir: dir}) // a single-node store, with its data in dir
	if err != nil {
		log.Panic(err)
	}
	defer node.Shutdown(ctx)
	locks, err := leased.New(leased.Config{Replica: node.Replica()})
	if err != nil {
		log.Panic(err)
	}
	defer locks.Close()

	err = locks.Do(ctx, "report", func(ctx context.Context, token uint64) error {
		fmt.Println("locked with fencing token", token)
		return ctx.Err() // ctx is cancelled if the lease may be lost
	})
	if err != nil {
		log.Panic(err)
	}

	// Or hold the lease yourself. The Client renews it in the background.
	lease, err := locks.Acquire(ctx, "report", lock.Options{TTL: 30 * time.Second})
	if err != nil {
		log.Panic(err)
	}
	fmt.Println("locked with fencing token", lease.Token()) // stop working when <-lease.Lost() returns
	err = lease.Release(ctx)
	if err != nil {
		log.Panic(err)
	}
	// Output:
	// locked with fencing token 1
	// locked with fencing token 3
}
