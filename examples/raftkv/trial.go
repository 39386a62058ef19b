package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
)

const (
	writers = 32
	kills   = 2
	timeout = time.Minute // for anything
)

// plan describes the events of a run.
type plan struct {
	keys        int
	serve       bool
	reconfigure bool
	soak        time.Duration
}

// demonstrate loads a cluster and meanwhile kills its leaders, or disturbs it otherwise as the plan says. Then it
// checks the remaining data.
func demonstrate(ctx context.Context, todo plan) (err error) {
	if todo.keys < 1 || todo.soak < 0 {
		return fmt.Errorf("-keys is %d and -soak is %v; -keys must be at least 1, and -soak must not be negative", todo.keys, todo.soak)
	}
	pairs, err := identifiers(todo.keys)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "raftkv-")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil && ctx.Err() == nil {
			err = fmt.Errorf("%w; see the stderr.log files in %s", err, dir)
			return
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	limited, cancel := context.WithTimeout(ctx, timeout+todo.soak)
	defer cancel()
	c, err := startCluster(limited, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()

	if todo.reconfigure {
		if err := c.reserve(); err != nil {
			return err
		}
	}
	l := &load{cluster: c, pairs: pairs, plan: todo}
	if err := l.run(limited); err != nil {
		return err
	}
	lost, duplicated, err := l.check(limited)
	if err != nil {
		return err
	}
	l.report(lost, duplicated)
	if todo.serve {
		if err := c.invite(ctx); err != nil {
			return err
		}
	}
	if lost > 0 || duplicated > 0 {
		return errors.New("the replicas are not what was acknowledged")
	}
	return nil
}

// load writes the pairs and records the results.
type load struct {
	*cluster
	pairs []pair
	plan  plan
	took  time.Duration

	killing sync.Mutex // held from a kill until the replica is back

	mu         sync.Mutex // guards the fields below
	acked      []pair
	latencies  []time.Duration
	killed     time.Time // when a leader was killed and no write was acknowledged since; zero otherwise
	leaderless []time.Duration

	disturbances string // a description of the disturbances
}

func (l *load) run(ctx context.Context) error {
	start := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	todo := make(chan pair)
	g.Go(func() error {
		defer close(todo)
		if l.plan.soak > 0 || l.plan.reconfigure {
			return l.disturb(ctx, todo)
		}
		for i, p := range l.pairs {
			if kill := i * (kills + 1) / len(l.pairs); kill > 0 && i == (kill*len(l.pairs)+kills)/(kills+1) {
				g.Go(func() error { return l.killLeader(ctx) })
			}
			select {
			case todo <- p:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
	for range writers {
		g.Go(func() error { return l.write(ctx, todo) })
	}
	finished := make(chan struct{})
	go l.progress(start, finished)
	err := g.Wait()
	close(finished)
	l.took = time.Since(start)
	return err
}

// write is one client. It finds the leader and retries each write until it is acknowledged; each write takes effect
// exactly once.
func (l *load) write(ctx context.Context, todo <-chan pair) error {
	replicas, err := consensus.Dial(ctx, consensus.ClientConfig{Addrs: l.urls})
	if err != nil {
		return err
	}
	client, err := kv.NewClient(kv.ClientConfig{Replica: replicas})
	if err != nil {
		return err
	}
	for p := range todo {
		begin := time.Now()
		if _, err := client.Put(ctx, p.key, []byte(p.value)); err != nil {
			return fmt.Errorf("write %s: %w", p.key, err)
		}
		l.acknowledged(p, begin)
	}
	return errors.Join(client.Close(ctx), replicas.Close())
}

func (l *load) acknowledged(p pair, begin time.Time) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked = append(l.acked, p)
	l.latencies = append(l.latencies, now.Sub(begin))
	if !l.killed.IsZero() {
		l.leaderless = append(l.leaderless, now.Sub(l.killed))
		l.killed = time.Time{}
	}
}

// killLeader kills the leader's process and restarts it when another replica leads.
func (l *load) killLeader(ctx context.Context) error {
	l.killing.Lock() // one after another, with the last one back
	defer l.killing.Unlock()
	id, err := l.leader(ctx)
	if err != nil {
		return err
	}
	l.kill(id)
	l.mu.Lock()
	l.killed = time.Now()
	l.mu.Unlock()
	if _, err := l.leader(ctx); err != nil {
		return err
	}
	return l.start(id)
}

// check reads all pairs from every replica.
func (l *load) check(ctx context.Context) (lost, duplicated int, err error) {
	for _, id := range l.ids {
		client, err := kv.NewClient(kv.ClientConfig{Replica: l.clients[id]})
		if err != nil {
			return 0, 0, err
		}
		have := map[string]kv.KV{}
		for k, err := range client.All(ctx, kv.Prefix(""), 0) {
			if err != nil {
				return 0, 0, fmt.Errorf("read at %s: %w", id, err)
			}
			have[k.Key] = k
		}
		for _, p := range l.acked {
			switch k := have[p.key]; {
			case k.Version == 0 || string(k.Value) != p.value:
				lost++
			case k.Version > 1: // written more than once
				duplicated++
			}
		}
	}
	return lost, duplicated, nil
}

// progress prints a status line while the load runs, if the output is a terminal.
func (l *load) progress(start time.Time, finished <-chan struct{}) {
	if info, err := os.Stdout.Stat(); err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return
	}
	for {
		select {
		case <-time.After(100 * time.Millisecond):
			l.mu.Lock()
			line := fmt.Sprintf("%6d of %d writes, %3.1f s, %d failovers", len(l.acked), len(l.pairs), time.Since(start).Seconds(), len(l.leaderless))
			if !l.killed.IsZero() {
				line += ", no leader"
			}
			l.mu.Unlock()
			fmt.Printf("\r\033[K%s", line)
		case <-finished:
			fmt.Print("\r\033[K")
			return
		}
	}
}

func (l *load) report(lost, duplicated int) {
	slices.Sort(l.latencies)
	at := func(percent int) time.Duration {
		if len(l.latencies) == 0 { // a soak can end before its first write
			return 0
		}
		return l.latencies[(len(l.latencies)-1)*percent/100].Round(10 * time.Microsecond)
	}
	var without time.Duration
	for _, d := range l.leaderless {
		without += d
	}
	fmt.Printf("writes      %d, each on %d replicas\n", len(l.acked), len(l.ids))
	fmt.Printf("writes/s    %.0f\n", float64(len(l.acked))/l.took.Seconds())
	fmt.Printf("p50         %v\n", at(50))
	fmt.Printf("p99         %v\n", at(99))
	if l.plan.soak > 0 || l.plan.reconfigure {
		fmt.Printf("disturbed   %s\n", l.disturbances)
	} else {
		fmt.Printf("leaderless  %v, after %d kills\n", without.Round(time.Millisecond), len(l.leaderless))
	}
	fmt.Printf("lost %d\n", lost)
	fmt.Printf("duplicated %d\n", duplicated)
}

// invite prints commands to try and waits for an interrupt.
func (c *cluster) invite(ctx context.Context) error {
	leader, err := c.leader(ctx)
	if err != nil {
		return err
	}
	var follower coterie.NodeID
	for _, id := range c.ids {
		if id != leader {
			follower = id
		}
	}
	fmt.Printf(`
The cluster stays up until you press Ctrl-C. Try:

	curl -X PUT -d hello %[1]s/kv/greeting
	curl %[2]s/kv/greeting               # every replica answers reads, linearizably
	curl %[2]s/kv/errors.Is
	curl -X PUT -d hi %[2]s/kv/greeting  # and takes writes
	curl %[1]s/status
	kill -9 %[3]d  # the leader

Logs and data are in %[4]s.
`, c.urls[leader], c.urls[follower], c.running[leader].Pid, c.dir)
	<-ctx.Done()
	return nil
}
