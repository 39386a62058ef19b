package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/rpc"
	"golang.org/x/sync/errgroup"
)

// withCluster runs a broker and the workers until use returns. The broker has no TLS, so it trusts all local users.
func withCluster(ctx context.Context, cfg config, use func(context.Context, mq.Broker) error) (err error) {
	store, storeErr := mq.New(mq.Config{})
	server, serverErr := rpc.NewServer(rpc.ServerConfig{ID: "a"})
	if err := cmp.Or(storeErr, serverErr); err != nil {
		return err
	}
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: store,
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
	})
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, server.Close(), node.Close()) }()
	replica := mq.Watchable(node, store)
	consensus.Serve(server, replica)
	broker, brokerErr := mq.NewClient(mq.ClientConfig{Replica: replica})
	listener, listenErr := net.Listen("tcp", "127.0.0.1:0")
	if err := cmp.Or(brokerErr, listenErr); err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	go func() { stop(server.Serve(listener)) }()
	results := mq.Queue{Name: "results", Topics: []string{"result"}, AtMostOnce: true}
	tasks := mq.Queue{Name: "tasks", Topics: []string{"task"}, AckWait: 10 * time.Second, MaxFailures: 1, DeadLetter: "results"}
	if err := cmp.Or(broker.Declare(ctx, results), broker.Declare(ctx, tasks)); err != nil {
		return err
	}
	var supervisor sync.WaitGroup
	supervisor.Go(func() { stop(supervise(ctx, cfg, listener.Addr().String())) })
	defer supervisor.Wait()
	defer stop(nil)
	if err := use(ctx, broker); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// supervise starts the workers, and removes their files when all have ended. The end of ctx kills them.
func supervise(ctx context.Context, cfg config, address string) error {
	dir, err := os.MkdirTemp("", "mapreduce")
	if err != nil {
		return err
	}
	var workers errgroup.Group
	for range cfg.Workers {
		busy, markBusy := context.WithCancel(ctx)
		args := []string{"-broker", address, "-dir", dir, "-delay", cfg.Slow.String()}
		workers.Go(func() error {
			defer markBusy()
			p, err := trial.Start(ctx, os.Stderr, func(string) { markBusy() }, args...)
			if err != nil {
				return err
			}
			return p.Wait()
		})
		if cfg.Slow > 0 {
			<-busy.Done() // otherwise the other workers could take all tasks
			cfg.Slow = 0
		}
	}
	return errors.Join(errors.New("all workers have ended"), workers.Wait(), os.RemoveAll(dir))
}

// runWorker performs one task at a time, until the coordinator ends.
func runWorker(address, jobDir string, delay time.Duration) error {
	runtime.GOMAXPROCS(1) // a worker stands for a machine with one core
	dir, err := os.MkdirTemp(jobDir, "worker")
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // returns when the coordinator has died
		_ = os.Rename(dir, dir+".old")       // keeps a running task from adding files
		_ = os.RemoveAll(dir + ".old")
		_ = os.Remove(jobDir) // succeeds for the last worker
		os.Exit(1)
	}()
	ctx := context.Background()
	replica, err := consensus.Dial(ctx, consensus.ClientConfig{Addrs: map[coterie.NodeID]string{"a": address}})
	if err != nil {
		return err
	}
	broker, err := mq.NewClient(mq.ClientConfig{Replica: replica})
	if err != nil {
		return err
	}
	return mq.Process(ctx, broker, "tasks", 1, func(_ context.Context, d mq.Delivery) ([]mq.Message, error) {
		fmt.Println(d.Key) // tells the supervisor that this worker is busy
		time.Sleep(delay)
		var t task
		if err := json.Unmarshal(d.Body, &t); err != nil {
			return nil, err
		}
		perform, start := t.runReduce, time.Now()
		if t.Splitters != nil {
			perform = t.runMap
		}
		r, err := perform(dir)
		r.Took = time.Since(start)
		return []mq.Message{message("result", d.Key, r)}, err
	})
}

func message(topic, key string, value any) mq.Message {
	body, _ := json.Marshal(value) // tasks and results always encode
	return mq.Message{Topic: topic, Key: key, Body: body}
}
