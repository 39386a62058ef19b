// Command scheduler runs 10,000 tasks on consensus/mq while workers and brokers are killed. No task is lost or done twice.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport/rpc"
)

const about = `Scheduler runs 10,000 tasks on three broker processes and four worker processes. Some tasks are due later, some
repeat, and 25 always fail. Every second a worker is killed. One worker is stopped past its deadline, and the leader is
killed twice. The program then checks that no task was lost or done twice.`

func main() {
	role := flag.String("role", "", "for child processes: worker, stalling-worker, computing-worker, or the name of a broker")
	layout := flag.String("layout", "", "for child processes: the directory and the addresses, as JSON")
	serve := flag.Bool("serve", false, "keep the brokers and workers running after the check, until Ctrl-C")
	scale := flag.Bool("scale", false, "in place of the faults, let the load rise and fall: start workers when the queue or its\n"+
		"oldest age grows, and stop them when they idle; print workers, depth and rates, and make the same check")
	cpu := flag.Bool("cpu", false, "like -scale, but the tasks also compute, and the number of workers follows their CPU use; needs Unix")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	var err error
	if *role == "" {
		err = run(*serve, *scale || *cpu, *cpu)
	} else {
		err = runChild(*role, *layout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "scheduler:", err)
		os.Exit(1)
	}
}

const (
	taskCount = 10_000
	taskQueue = "tasks"
	resultLog = "results"
	taskTime  = 100 * time.Millisecond
	slots     = 64 // the tasks that a worker performs at once
)

// job is one run of a task.
type job struct {
	Task, Run int
	Attempts  int // in a result: the deliveries that the run took
}

func (j job) fails() bool   { return j.Task%400 == 1 }
func (j job) repeats() bool { return j.Task%50 == 2 && j.Run < 2 }

func (j job) message(topic string, delay time.Duration) mq.Message {
	body, _ := json.Marshal(j) // integers always encode
	return mq.Message{Topic: topic, Body: body, Delay: delay}
}

func declare(ctx context.Context, broker mq.Broker) error {
	return errors.Join(
		broker.Declare(ctx, mq.Log{Name: resultLog, Topics: []string{"task.done"}}),
		broker.Declare(ctx, mq.Queue{
			Name: taskQueue, Topics: []string{"task.due"}, AckWait: time.Second, Backoff: 100 * time.Millisecond,
			MaxFailures: 3, MaxTimeouts: mq.Unlimited, // a killed worker is not the fault of its task
		}),
	)
}

func schedule(ctx context.Context, broker mq.Broker) error {
	messages := make([]mq.Message, taskCount)
	for task := range messages {
		var delay time.Duration
		if task%5 == 0 {
			delay = time.Duration(task) * 7 * time.Second / taskCount
		}
		messages[task] = job{Task: task}.message("task.due", delay)
	}
	for batch := range slices.Chunk(messages, 1000) {
		if err := mq.Publish(ctx, broker, batch...); err != nil {
			return err
		}
	}
	return nil
}

// perform is the handler of the workers. One Commit holds the acknowledgement, the result and the next run.
func perform(_ context.Context, d mq.Delivery) ([]mq.Message, error) {
	var j job
	if err := json.Unmarshal(d.Body, &j); err != nil {
		return nil, fmt.Errorf("%w: %w", mq.ErrPermanent, err)
	}
	time.Sleep(taskTime) // the work
	if j.fails() {
		return nil, errors.New("this task always fails")
	}
	j.Attempts = d.Attempt
	results := []mq.Message{j.message("task.done", 0)}
	if j.repeats() {
		results = append(results, job{Task: j.Task, Run: j.Run + 1}.message("task.due", 200*time.Millisecond))
	}
	return results, nil
}

// layout says where the brokers are. All addresses are on the loopback interface; a real cluster also needs TLS.
type layout struct {
	Dir            string
	Peers, Clients map[coterie.NodeID]string
}

func (l layout) dial(ctx context.Context) (coterie.Replica, mq.Broker, error) {
	replica, err := consensus.Dial(ctx, consensus.ClientConfig{Addrs: l.Clients})
	if err != nil {
		return nil, nil, err
	}
	broker, err := mq.NewClient(mq.ClientConfig{Replica: replica})
	return replica, broker, err
}

// runWorker performs tasks until ctx is done.
func runWorker(ctx context.Context, broker mq.Broker, handler func(context.Context, mq.Delivery) ([]mq.Message, error)) error {
	return mq.Process(ctx, broker, taskQueue, slots, handler)
}

// runBroker serves one replica of the queue. It calls started in a new goroutine when it listens.
func runBroker(id coterie.NodeID, l layout, started func(*raft.Node)) error {
	store, err := mq.New(mq.Config{})
	if err != nil {
		return err
	}
	node, err := raft.Start(raft.Config{ID: id, Voters: l.Peers, Dir: filepath.Join(l.Dir, string(id)), StateMachine: store})
	if err != nil {
		return err
	}
	server, err := rpc.NewServer(rpc.ServerConfig{ID: id})
	if err != nil {
		return err
	}
	consensus.Serve(server, mq.Watchable(node, store))
	listener, err := net.Listen("tcp", l.Clients[id])
	if err != nil {
		return err
	}
	go started(node)
	return server.Serve(listener)
}
