package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/quorum/plan"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/load"
)

// dial returns a client that never repeats a command (redis/go-redis#2339).
func dial(address string) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: address, MaxRetries: -1, DialerRetries: 1, PoolSize: 200, ContextTimeoutEnabled: true, ReadTimeout: 3 * timeout,
	})
}

// begin adds nodes, and returns a client of each node once all shards serve.
func begin(ctx context.Context, c *trial.Cluster, nodes int, args ...string) (clients []*redis.Client, err error) {
	err = c.Start(ctx, nodes, args...)
	for i := 0; i < len(c.Nodes) && err == nil; i++ {
		clients = append(clients, dial(c.Nodes[i].Listen))
		err = trial.Until(ctx, func() error { return clients[i].Do(ctx, "debug", "digest").Err() })
	}
	return clients, err
}

// counters increments and reads keys, and remembers each outcome.
type counters struct {
	meter                 trial.Meter
	history               consistency.Recorder[consistency.CounterIn, int64]
	calls                 atomic.Int64
	acknowledged, unknown [256]atomic.Int64
}

func (w *counters) call(ctx context.Context, client *redis.Client, k int, kind consistency.CounterKind) (value int64, err error) {
	key, least := fmt.Sprint("counter:", k), w.acknowledged[k].Load()
	op := w.history.Invoke(int(w.calls.Add(1)), consistency.CounterIn{Kind: kind, Key: key, Delta: 1})
	if kind != consistency.CounterRead {
		value, err = client.Incr(ctx, key).Result()
	} else if value, err = client.Get(ctx, key).Int64(); errors.Is(err, redis.Nil) {
		err = nil
	}
	switch {
	case err == nil && value < least:
		err = fmt.Errorf("%w: %s is %d after %d acknowledged increments", trial.ErrBroken, key, value, least)
	case err == nil:
		if w.history.Return(op, value); kind != consistency.CounterRead {
			w.acknowledged[k].Add(1)
		}
	case kind == consistency.CounterRead || errors.Is(err, syscall.ECONNREFUSED) || redis.HasErrorPrefix(err, "TRYAGAIN"):
		w.history.Fail(op)
	default:
		w.unknown[k].Add(1)
	}
	return value, err
}

// step makes one random call at a random node. It passes over nodes that refuse the connection.
func (w *counters) step(ctx context.Context, clients []*redis.Client) error {
	kind := []consistency.CounterKind{consistency.CounterRead, consistency.CounterAddGet}[rand.IntN(2)]
	return w.meter.Time(func() (err error) {
		for _, i := range rand.Perm(len(clients)) {
			if _, err = w.call(ctx, clients[i], rand.IntN(len(w.unknown)), kind); !errors.Is(err, syscall.ECONNREFUSED) {
				break
			}
		}
		return err
	})
}

func (w *counters) judge(ctx context.Context, client *redis.Client) error {
	for k := range w.unknown {
		value, err := w.call(ctx, client, k, consistency.CounterRead)
		if most := w.acknowledged[k].Load() + w.unknown[k].Load(); err != nil || value > most {
			return cmp.Or(err, fmt.Errorf("counter:%d is %d after at most %d increments", k, value, most))
		}
	}
	result, err := consistency.Linearizable(ctx, w.history.History(), consistency.Counter())
	if err != nil || result.Verdict != consistency.Holds {
		return cmp.Or(err, errors.New(result.String()))
	}
	fmt.Printf("%v\nlost 0, doubled 0; %v\n", &w.meter, result)
	return nil
}

// crash kills a node, and starts it again after a second.
func crash(ctx context.Context, c *trial.Cluster, i int) error {
	c.Kill(i)
	time.Sleep(time.Second)
	return c.Restart(ctx, i)
}

func runTrial(ctx context.Context, c *trial.Cluster) error {
	if logging.Disable(); *compare {
		fmt.Println("A call that fails, or takes over 500 ms, counts towards an outage.")
		return errors.Join(crashHalfway(ctx, c, 1), crashHalfway(ctx, c, 3))
	} else if *scale {
		return measureScale(ctx, c)
	}
	clients, err := begin(ctx, c, 3)
	if err != nil {
		return err
	}
	var w counters
	step := func(ctx context.Context) error { return w.step(ctx, clients) }
	if err := c.Disturb(ctx, 1500*time.Millisecond, step); err != nil {
		return err
	}
	loaded, stop := context.WithCancel(ctx)
	g, loaded := errgroup.WithContext(loaded)
	for range 8 {
		g.Go(func() error {
			for ; loaded.Err() == nil; time.Sleep(5 * time.Millisecond) {
				if err := step(ctx); errors.Is(err, trial.ErrBroken) {
					return err
				}
			}
			return nil
		})
	}
	last, err := killAndGrow(ctx, c, clients[0])
	stop()
	if err := cmp.Or(g.Wait(), err); err != nil {
		return err
	}
	return cmp.Or(last.Do(ctx, "debug", "digest").Err(), w.judge(ctx, last))
}

// killAndGrow kills two leaders of the first shard in turn, and adds a node. It returns a client of that node.
func killAndGrow(ctx context.Context, c *trial.Cluster, client *redis.Client) (*redis.Client, error) {
	await := func(pattern string) (found []string, err error) {
		err = trial.Until(ctx, func() error {
			if found = regexp.MustCompile(pattern).FindStringSubmatch(client.Info(ctx).Val()); found == nil {
				return fmt.Errorf("INFO does not match %s", pattern)
			}
			return client.Do(ctx, "debug", "digest").Err()
		})
		return found, err
	}
	for range 2 {
		found, err := await(`shard0:leader=(\w)`)
		if err == nil {
			fmt.Println("killing the leader", found[1])
			err = crash(ctx, c, int(found[1][0]-'a'))
		}
		if err != nil {
			return nil, err
		}
	}
	if err := c.Start(ctx, 1); err != nil {
		return nil, err
	}
	client = dial(c.Nodes[3].Listen)
	found, err := await(`Shards\r\n(shard.*members=\w \w d\r\n){9}$`)
	if err == nil {
		fmt.Printf("node d has joined, and holds %d of 16 shards\n", strings.Count(found[0], "leader"))
	}
	return client, err
}

func crashHalfway(ctx context.Context, c *trial.Cluster, nodes int) error {
	c.Close()
	clients, err := begin(ctx, c, nodes)
	if err != nil {
		return err
	}
	var w counters
	crashed := make(chan error, 1)
	time.AfterFunc(4*time.Second, func() { crashed <- crash(ctx, c, 0) })
	_, err = load.Run(ctx, load.Config{Rate: 1250, Duration: 8 * time.Second}, func(ctx context.Context) error { return w.step(ctx, clients) })
	fmt.Printf("nodes %d: ", nodes)
	return cmp.Or(err, <-crashed, w.judge(ctx, clients[0]))
}

// setRate returns the SETs in a second of 50 clients with pipelines of 16.
func setRate(ctx context.Context, clients []*redis.Client) (float64, error) {
	var g errgroup.Group
	var sets atomic.Int64
	start := time.Now()
	for i := range 50 {
		g.Go(func() (err error) {
			for pipe := clients[i%len(clients)].Pipeline(); err == nil && time.Since(start) < time.Second; sets.Add(16) {
				for range 16 {
					pipe.Set(ctx, strconv.Itoa(rand.IntN(100_000)), make([]byte, 64), 0)
				}
				_, err = pipe.Exec(ctx)
			}
			return err
		})
	}
	err := g.Wait()
	return float64(sets.Load()) / time.Since(start).Seconds(), err
}

func measureScale(ctx context.Context, c *trial.Cluster) error {
	fmt.Printf("All nodes and clients share one machine with %d cores and one disk, so further nodes add no capacity here.\n", runtime.NumCPU())
	fmt.Println("The model is the first row times plan.Scalability of the cores, over the copies. It assumes 5% contention and 1% coherence.")
	fmt.Println("shards nodes GOMAXPROCS    SET/s  per core  model per core")
	var first float64
	for _, row := range [][3]int{{16, 1, 1}, {16, 1, 2}, {1, 3, 1}, {4, 3, 1}, {16, 3, 1}, {16, 3, 2}, {16, 5, 1}} {
		shards, nodes, procs := row[0], row[1], row[2]
		c.Close()
		_ = os.Setenv("GOMAXPROCS", strconv.Itoa(procs)) // for the nodes; the name is valid
		clients, err := begin(ctx, c, nodes, "-shards", strconv.Itoa(shards))
		if err != nil {
			return err
		}
		rate, err := setRate(ctx, clients)
		if err != nil {
			return err
		}
		first = cmp.Or(first, rate)
		cores := min(nodes*procs, runtime.NumCPU())
		model := first * plan.Scalability(cores, 0.05, 0.01) / float64(min(nodes, copies))
		fmt.Printf("%6d %5d %10d %8.0f %9.0f %15.0f\n", shards, nodes, procs, rate, rate/float64(cores), model/float64(cores))
	}
	return nil
}
