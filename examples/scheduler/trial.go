package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/examples/trial"
)

func run(serve, scale, byCPU bool) (err error) {
	if byCPU && !hasCPUTime {
		return errors.New("-cpu needs a Unix system; use -scale alone")
	}
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(interrupted, 55*time.Second) // a run takes about 10 s on an idle machine
	defer cancel()
	c := new(cluster)
	defer func() { err = errors.Join(err, c.stop()) }()
	if err := c.startBrokers(ctx); err != nil {
		return err
	}
	replica, broker, err := c.dial(ctx)
	if err != nil {
		return err
	}
	if err := declare(ctx, broker); err != nil {
		return err
	}
	if scale {
		err = c.runScaling(ctx, broker, byCPU)
	} else {
		err = c.runFaults(ctx, broker, replica)
	}
	if err != nil {
		return err
	}
	if err := audit(ctx, broker, c.rejected.Load()); err != nil || !serve {
		return err
	}
	fmt.Println("serving consensus.Dial at", c.Clients)
	<-interrupted.Done()
	return nil
}

func (c *cluster) runFaults(ctx context.Context, broker mq.Broker, replica coterie.Replica) (err error) {
	if err := schedule(ctx, broker); err != nil {
		return err
	}
	if err := c.startWorkers(ctx); err != nil {
		return err
	}
	for second, info := 1, (mq.Info{}); second <= lastFault || info.Depth > 0; second++ {
		time.Sleep(time.Second)
		if info, err = broker.Inspect(ctx, taskQueue); err != nil {
			return err
		}
		fmt.Printf("%5d waiting, %4d delayed, %3d in flight; a worker is killed\n", info.Waiting, info.Delayed, info.InFlight)
		if err := c.disturb(ctx, second, replica); err != nil {
			return err
		}
	}
	return nil
}

// outcomes returns the results and the dead letters.
func outcomes(ctx context.Context, broker mq.Broker) (all []mq.Message, err error) {
	for more := true; more; {
		records, err := broker.Read(ctx, mq.Read{Log: resultLog, From: uint64(len(all)) + 1})
		if err != nil {
			return nil, err
		}
		for _, r := range records {
			all = append(all, r.Message)
		}
		more = len(records) > 0
	}
	dead, err := broker.Take(ctx, mq.Take{Queue: taskQueue + ".dead", Max: mq.MaxBatch})
	for _, d := range dead {
		all = append(all, d.Message)
	}
	return all, err
}

// audit requires one outcome for each run: a dead letter if the task fails, and a result otherwise.
func audit(ctx context.Context, broker mq.Broker, rejected int64) error {
	messages, err := outcomes(ctx, broker)
	if err != nil {
		return err
	}
	var runs, deliveries, dead, lost, twice int
	count := map[job]int{}
	for _, m := range messages {
		var j job
		if err := json.Unmarshal(m.Body, &j); err != nil {
			return err
		}
		isDead := m.Topic == "task.due"
		if deliveries += j.Attempts; isDead {
			dead++
		}
		if isDead == j.fails() {
			count[job{Task: j.Task, Run: j.Run}]++
		}
	}
	for task := range taskCount {
		for j, more := (job{Task: task}), true; more; j.Run++ {
			runs++
			lost += max(1-count[j], 0)
			twice += max(count[j]-1, 0)
			more = j.repeats()
		}
	}
	fmt.Printf("tasks %d, runs %d, deliveries of successful runs %d, rejected late acknowledgements %d, dead letters %d\n",
		taskCount, runs, deliveries, rejected, dead)
	fmt.Printf("lost %d, done twice %d\n", lost, twice)
	if lost+twice > 0 {
		return errors.New("the queue has broken its guarantee")
	}
	return nil
}

// The roles of workers, and the lines that a child prints for its parent.
const (
	roleWorker    = "worker"
	roleStalling  = "stalling-worker"
	roleComputing = "computing-worker"
	lineCPU       = "cpu %d" // in nanoseconds
	lineReady     = "ready"
	lineRejected  = "refused"
)

// runChild runs a broker or a worker under the control of the parent process.
func runChild(role, encoded string) error {
	var l layout
	if err := json.Unmarshal([]byte(encoded), &l); err != nil {
		return fmt.Errorf("-layout: %w", err)
	}
	resumed := make(chan struct{})
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			resumed <- struct{}{}
		}
		os.Exit(0) // the parent has gone
	}()
	if role != roleWorker && role != roleStalling && role != roleComputing {
		return runBroker(coterie.NodeID(role), l, reportReady)
	}
	ctx := context.Background()
	_, broker, err := l.dial(ctx)
	if err != nil {
		return err
	}
	stall := sync.OnceFunc(func() {
		if role == roleStalling {
			fmt.Println(lineReady)
			<-resumed
		}
	})
	handler := perform
	if role == roleComputing {
		handler = compute
		go reportCPU()
	}
	return runWorker(ctx, observed{broker, stall}, handler)
}

// reportReady waits until a new node has caught up, because it votes only then. Until then the parent must kill no other node.
func reportReady(node *raft.Node) {
	for m := node.Metrics(); m.CommitIndex == 0 || m.DiskLost; m = node.Metrics() {
		time.Sleep(10 * time.Millisecond)
	}
	fmt.Println(lineReady)
}

// observed lets the parent stop a worker just before an acknowledgement, and reports each rejected acknowledgement.
type observed struct {
	mq.Broker
	beforeAck func()
}

// Commit passes the batch on to the broker.
func (o observed) Commit(ctx context.Context, b mq.Batch) (mq.Receipt, error) {
	if len(b.Ack) > 0 {
		o.beforeAck()
	}
	receipt, err := o.Broker.Commit(ctx, b)
	if len(b.Ack) > 0 && errors.Is(err, mq.ErrStale) {
		fmt.Println(lineRejected)
	}
	return receipt, err
}

// cluster starts and kills the child processes.
type cluster struct {
	layout
	children map[string]*child // brokers by name, workers by number
	rejected atomic.Int64
	cpu      atomic.Int64 // the nanoseconds of processor time that workers have reported since the last decision
}

type child struct {
	*trial.Process
	ready chan struct{}
}

// start starts a child. If the name is in use, it kills that child first.
func (c *cluster) start(name, role string) error {
	c.kill(name)
	encoded, _ := json.Marshal(c.layout) // strings always encode
	ready := make(chan struct{})
	p, err := trial.Start(context.Background(), os.Stderr, func(line string) {
		switch line {
		case lineReady:
			close(ready)
		case lineRejected:
			c.rejected.Add(1)
		default:
			var used int64
			if _, err := fmt.Sscanf(line, lineCPU, &used); err == nil {
				c.cpu.Add(used)
			}
		}
	}, "-role", role, "-layout", string(encoded))
	if err == nil {
		c.children[name] = &child{p, ready}
	}
	return err
}

func (c *cluster) kill(name string) {
	if victim := c.children[name]; victim != nil {
		victim.Kill()
	}
}

func (c *cluster) await(ctx context.Context, name string) error {
	select {
	case <-c.children[name].ready:
		return nil
	case <-c.children[name].Done:
		return fmt.Errorf("process %s has ended", name)
	case <-ctx.Done():
		return fmt.Errorf("process %s is not ready: %w", name, ctx.Err())
	}
}

func (c *cluster) startBrokers(ctx context.Context) (err error) {
	c.children, c.Peers, c.Clients = map[string]*child{}, map[coterie.NodeID]string{}, map[coterie.NodeID]string{}
	if c.Dir, err = os.MkdirTemp("", "scheduler"); err != nil {
		return err
	}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		for _, addresses := range []map[coterie.NodeID]string{c.Peers, c.Clients} {
			if addresses[id], err = trial.FreeAddress(); err != nil {
				return err
			}
		}
	}
	for id := range c.Peers {
		if err := c.start(string(id), string(id)); err != nil {
			return err
		}
	}
	for id := range c.Peers {
		err = errors.Join(err, c.await(ctx, string(id)))
	}
	return err
}

const stalling = "0" // the name of the worker that is stopped

func (c *cluster) startWorkers(ctx context.Context) error {
	if err := c.start(stalling, roleStalling); err != nil {
		return err
	}
	if err := c.await(ctx, stalling); err != nil {
		return err
	}
	if trial.CanFreeze() {
		fmt.Println("a worker is stopped just before its acknowledgements")
	}
	return errors.Join(c.children[stalling].Freeze(), c.start("1", roleWorker), c.start("2", roleWorker), c.start("3", roleWorker))
}

const lastFault = 5 // the second in which the leader is killed for the last time

// disturb causes the faults of one second.
func (c *cluster) disturb(ctx context.Context, second int, replica coterie.Replica) error {
	if err := c.start(strconv.Itoa(1+second%3), roleWorker); err != nil {
		return err
	}
	switch second {
	case 2:
		_, err := fmt.Fprintln(c.children[stalling].Input)
		if trial.CanFreeze() {
			fmt.Println("the stopped worker continues, past its deadline")
		}
		return errors.Join(err, c.children[stalling].Thaw())
	case 3, lastFault:
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			if leader := string(replica.Status().Leader); leader != "" {
				fmt.Printf("the leader %s is killed, and restarts\n", leader)
				return c.start(leader, leader)
			}
		}
	}
	return ctx.Err()
}

func (c *cluster) stop() error {
	for name := range c.children {
		c.kill(name)
	}
	return os.RemoveAll(c.Dir)
}
