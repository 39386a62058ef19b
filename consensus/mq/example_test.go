package mq_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport/host"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// open starts a broker on one node, in a temporary directory.
func open() (broker *mq.Client, stop func()) {
	dir, err := os.MkdirTemp("", "mq")
	check(err)
	store, err := mq.New(mq.Config{})
	check(err)
	node, err := raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir, StateMachine: store})
	check(err)
	broker, err = mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)})
	check(err)
	return broker, func() {
		check(node.Close())
		check(os.RemoveAll(dir))
	}
}

func Example() {
	broker, stop := open() // as in the package comment
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	check(broker.Declare(ctx, mq.Queue{Name: "mail", Topics: []string{"order.*.paid"}}))
	check(mq.Publish(ctx, broker, mq.Message{Topic: "order.7.paid", Body: []byte("Thank you")}))
	err := mq.Work(ctx, broker, "mail", 8, func(_ context.Context, d mq.Delivery) error {
		fmt.Printf("%s: %s\n", d.Topic, d.Body)
		cancel() // a service would work on
		return nil
	})
	fmt.Println(err)
	// Output:
	// order.7.paid: Thank you
	// context canceled
}

// The handler chooses the pause before its second attempt. That attempt finishes although the worker is stopped meanwhile.
func ExampleWorker() {
	broker, stop := open() // as in the package comment
	defer stop()
	ctx, cancel := context.WithCancel(context.Background()) // a service would use signal.NotifyContext
	check(broker.Declare(ctx, mq.Queue{Name: "mail", Topics: []string{"mail"}}))
	check(mq.Publish(ctx, broker, mq.Message{Topic: "mail"}))
	worker := mq.Worker{Broker: broker, Queue: "mail", Workers: 8, Grace: 20 * time.Second}
	err := worker.Work(ctx, func(ctx context.Context, d mq.Delivery) error {
		if d.Attempt == 1 {
			return fmt.Errorf("status 429: %w", mq.RetryAfter(10*time.Millisecond))
		}
		cancel()
		fmt.Printf("attempt %d after %q goes on: %v\n", d.Attempt, d.LastError, ctx.Err() == nil)
		return nil
	})
	fmt.Println(err)
	// Output:
	// attempt 2 after "status 429: mq: retry after 10ms" goes on: true
	// context canceled
}

// A broker with its journal in memory waits for no disk. A restart loses its queues and their messages.
func Example_transient() {
	store, err := mq.New(mq.Config{})
	check(err)
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: store,
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), // in place of Dir
	})
	check(err)
	defer node.Close()
	broker, err := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)})
	check(err)
	ctx := context.Background()
	check(broker.Declare(ctx, mq.Queue{Name: "previews", Topics: []string{"page.changed"}}))
	check(mq.Publish(ctx, broker, mq.Message{Topic: "page.changed", Body: []byte("/prices")}))
	pages, err := broker.Take(ctx, mq.Take{Queue: "previews"})
	check(err)
	fmt.Printf("render %s\n", pages[0].Body)
	_, err = broker.Commit(ctx, mq.Batch{Ack: pages})
	check(err)
	// Output: render /prices
}

// Each kind of worker takes tasks by its topic pattern. The patterns do not overlap, so each task is taken once.
func Example_bagOfTasks() {
	broker, stop := open()
	defer stop()
	ctx := context.Background()
	check(broker.Declare(ctx, mq.Queue{Name: "images", Topics: []string{"task.*.png"}, AtMostOnce: true}))
	check(broker.Declare(ctx, mq.Queue{Name: "texts", Topics: []string{"task.*.txt"}, AtMostOnce: true}))
	for _, topic := range []string{"task.crop.png", "task.index.txt", "task.blur.png"} {
		check(mq.Publish(ctx, broker, mq.Message{Topic: topic}))
	}
	for _, queue := range []string{"images", "texts", "images"} {
		tasks, err := broker.Take(ctx, mq.Take{Queue: queue, Max: 10})
		check(err)
		for _, task := range tasks {
			fmt.Println(queue, task.Topic)
		}
	}
	// Output:
	// images task.crop.png
	// images task.blur.png
	// texts task.index.txt
}

// Two writers have seen the same state of an account. Only the first of them may append to its history.
func ExampleLog() {
	broker, stop := open()
	defer stop()
	ctx := context.Background()
	check(broker.Declare(ctx, mq.Log{Name: "accounts", Topics: []string{"account.>"}}))
	check(mq.Publish(ctx, broker, mq.Message{Topic: "account.opened", Key: "ada"}))
	history, err := broker.Read(ctx, mq.Read{Log: "accounts"})
	check(err)
	for range 2 {
		fmt.Println(mq.Publish(ctx, broker, mq.Message{Topic: "account.closed", Key: "ada", IfNewest: &history[0].Position}))
	}
	// Output:
	// <nil>
	// mq: the newest record of the key is at another position: key "ada" is at 2, not at 1
}

func ExampleFilter() {
	filter := mq.And(mq.In("country", "NO", "SE"), mq.Less("total", 100))
	fmt.Println(filter.Match(map[string]string{"country": "NO", "total": "99.50"}))
	fmt.Println(filter.Match(map[string]string{"country": "NO"}))
	// Output:
	// true
	// false
}
