package kv_test

import (
	"context"
	"fmt"
	"os"
	"path"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
)

// A tuple is a text such as "job/7", and a pattern has the syntax of path.Match. Sequential keys keep equal tuples apart.
func Example_tupleSpace() {
	ctx, dir, store := context.Background(), orPanic(os.MkdirTemp("", "tuples")), orPanic(kv.New(kv.Config{}))
	defer os.RemoveAll(dir)
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	defer link.Close()
	node := orPanic(raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir, Transport: link, StateMachine: store}))
	defer node.Close()
	client, space := orPanic(kv.NewClient(kv.ClientConfig{Replica: kv.Watchable(node, store)})), kv.Prefix("tuples/")
	defer client.Close(ctx)

	write := func(tuple string) {
		orPanic(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: space.From, Sequential: true, Value: []byte(tuple)}}}))
	}
	read := func(pattern string) kv.KV {
		_, revision, err := client.Range(ctx, kv.Get{Span: space, CountOnly: true})
		for tuple, err := range client.All(ctx, space, orPanic(revision, err)) {
			if orPanic(path.Match(pattern, string(orPanic(tuple, err).Value))) {
				return tuple
			}
		}
		for event, err := range client.Watch(ctx, space, revision+1) { // no write falls between the scan and the watch
			if !orPanic(event, err).Deleted() && orPanic(path.Match(pattern, string(event.KV.Value))) {
				return event.KV
			}
		}
		panic("a watch ends only with an error")
	}
	take := func(pattern string) string {
		for { // another taker may remove the tuple first
			tuple := read(pattern)
			remove := kv.Txn{If: []kv.Compare{kv.Present(tuple.Key)}, Then: []kv.Op{kv.Delete{Span: kv.Key(tuple.Key)}}}
			if orPanic(client.Txn(ctx, remove)).Succeeded {
				return string(tuple.Value)
			}
		}
	}

	taken := make(chan string)
	for range 2 {
		go func() { taken <- take("job/*") }()
	}
	for _, tuple := range []string{"width/640", "job/1", "job/2"} {
		write(tuple)
	}
	fmt.Printf("took %s\ntook %s\nread %s\n", <-taken, <-taken, read("*/640").Value)
	// Unordered output:
	// took job/1
	// took job/2
	// read width/640
}

// orPanic stands for error handling. After kv.ErrCompacted a service reads again.
func orPanic[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
