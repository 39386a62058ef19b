package embed_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"testing"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/replication/cache/fleet"
)

func Example() {
	dir, _ := os.MkdirTemp("", "embed")
	defer os.RemoveAll(dir)
	ctx := context.Background()
	node, err := embed.Start(embed.Config{Dir: dir}) // a cluster also has ID, Peers and Found
	if err != nil {
		log.Panic(err)
	}
	defer node.Shutdown(ctx)
	fmt.Println(node.Queues().Declare(ctx, mq.Queue{Name: "mail", Topics: []string{"order.*"}}))
	for range 2 { // the key and the message, or neither
		_, err = node.Commit(ctx,
			kv.Txn{If: []kv.Compare{kv.Absent("order/7")}, Then: []kv.Op{kv.Put{Key: "order/7", Value: []byte("tea")}}},
			mq.Batch{Publish: []mq.Message{{Topic: "order.placed", Body: []byte("7")}}})
		fmt.Println(err)
	}
	info, err := node.Queues().Inspect(ctx, "mail")
	fmt.Println(info.Depth, "job", err)
	// Output:
	// <nil>
	// <nil>
	// embed: a condition of the transaction does not hold
	// 1 job <nil>
}

// A program runs this instead of its service, on one node. That node has no Peers here, so nothing else can write to it.
func ExampleNode_Restore() {
	dir, _ := os.MkdirTemp("", "embed")
	defer os.RemoveAll(dir)
	ctx := context.Background()
	backups, id := yesterdaysBackup(ctx, dir)
	node, err := embed.Start(embed.Config{ID: "a", Dir: dir + "/a", StateMachine: new(fleet.Master)})
	if err != nil {
		log.Panic(err)
	}
	defer node.Shutdown(ctx)
	fmt.Println(backups.Restore(ctx, id, backup.Into{"shop": node}))
	order, err := node.KV().Get(ctx, "order/7")
	fmt.Println(string(order.Value), err)
	// Output:
	// <nil>
	// tea <nil>
}

func yesterdaysBackup(ctx context.Context, dir string) (*backup.Set, backup.ID) {
	backups, err := backup.Open(dir + "/backups")
	node, err2 := embed.Start(embed.Config{Dir: dir + "/lost", StateMachine: new(fleet.Master)})
	if err := errors.Join(err, err2); err != nil {
		log.Panic(err)
	}
	_, err = node.KV().Put(ctx, "order/7", []byte("tea"))
	id, err2 := backups.Take(ctx, map[string]backup.Source{"shop": node})
	if err := errors.Join(err, err2, node.Shutdown(ctx)); err != nil {
		log.Panic(err)
	}
	return backups, id
}

// BenchmarkCommit writes a key and a message on one node with a disk, from 64 callers for each processor.
func BenchmarkCommit(b *testing.B) {
	node, err := embed.Start(embed.Config{Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	defer node.Shutdown(b.Context())
	if err := node.Queues().Declare(b.Context(), mq.Log{Name: "events", Topics: []string{"event"}, MaxMessages: 10_000}); err != nil {
		b.Fatal(err)
	}
	value := make([]byte, 256)
	txn, batch := kv.Txn{Then: []kv.Op{kv.Put{Key: "key", Value: value}}}, mq.Batch{Publish: []mq.Message{{Topic: "event", Body: value}}}
	b.SetParallelism(64)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := node.Commit(b.Context(), txn, batch); err != nil {
				b.Error(err)
			}
		}
	})
}
