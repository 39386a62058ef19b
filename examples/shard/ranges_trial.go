package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/hashring/shard"
	"github.com/coterie-go/coterie/transport/rpc"
)

// connect takes the addresses of the owners a, b and c, and of the map's store. The connections end with the process.
func connect(ctx context.Context, addrs []string) (*cluster, error) {
	store, err := embed.Dial(ctx, embed.ClientConfig{Peers: map[coterie.NodeID]string{"map": addrs[3]}})
	if err != nil {
		return nil, err
	}
	c := &cluster{kv: store.KV(), owners: map[coterie.NodeID]*rpc.Client{}, report: func(line string) { fmt.Println(line) }}
	for i := 0; i < 3 && err == nil; i++ {
		c.owners[coterie.NodeID("abc"[i:i+1])], err = rpc.NewClient(rpc.ClientConfig{Addr: addrs[i]})
	}
	return c, err
}

// runChild runs an owner or the mover. The mover waits for the trial after each line, so that each kill hits a known step.
func runChild(ctx context.Context, name, dir string, addrs []string) error {
	proceed := make(chan bool, 1)
	go func() {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			proceed <- true
		}
		os.Exit(1) // the trial has ended
	}()
	c, err := connect(ctx, addrs)
	if err != nil {
		return err
	}
	if i := strings.Index("abc", name); i >= 0 {
		return c.serve(coterie.NodeID(name), filepath.Join(dir, name), addrs[i])
	}
	c.report = func(line string) { fmt.Println(line); <-proceed }
	return trial.Until(ctx, func() error { return c.finishMoves(ctx) })
}

// client is the only writer of the keys that end with its name, and so knows their values.
type client struct {
	*cluster
	name   string
	router *shard.Router
	values map[string]int
}

// retry repeats a request while its shard is sealed or its owner is down.
func (c client) retry(ctx context.Context, request func() error) error {
	return trial.Until(ctx, func() error {
		if err := request(); err != nil {
			return errors.Join(err, c.router.Refresh(ctx))
		}
		return nil
	})
}

func (c client) put(ctx context.Context, key string) (accepted coterie.NodeID, err error) {
	c.values[key]++
	err = c.retry(ctx, func() error {
		return c.router.Do(ctx, key, func(s shard.Shard) error {
			accepted = s.Owners[0]
			_, err := c.call(ctx, accepted, "put", message{Ref: s.Ref, Key: key, Value: c.values[key]})
			return err
		})
	})
	return accepted, err
}

// scan checks the order and the bounds of all keys in a range, and the values of the client's own keys.
func (c client) scan(ctx context.Context, start, end string) error {
	found, missing := []entry{}, maps.Clone(c.values)
	maps.DeleteFunc(missing, func(key string, _ int) bool { return key < start || key >= end })
	err := c.retry(ctx, func() error {
		found = nil
		return c.router.Scan(ctx, start, end, func(s shard.Shard, from, to string) error {
			part, err := c.call(ctx, s.Owners[0], "scan", message{Ref: s.Ref, Key: from, End: to})
			found = append(found, part.Entries...)
			return err
		})
	})
	for i, e := range found {
		if e.Key < start || e.Key >= end || i > 0 && e.Key <= found[i-1].Key {
			return fmt.Errorf("wrong scan: %s is outside [%s,%s) or out of order", e.Key, start, end)
		} else if missing[e.Key] == e.Value {
			delete(missing, e.Key)
		}
	}
	if err == nil && len(missing) > 0 {
		return fmt.Errorf("acknowledged writes are lost: %v", missing)
	}
	return err
}

// work writes and scans until more returns false. Most keys are below 300.
func (c client) work(ctx context.Context, more func() bool) (err error) {
	for err == nil && more() {
		n := rand.IntN([]int{300, 300, 300, 900}[rand.IntN(4)])
		if _, err = c.put(ctx, fmt.Sprintf("%03d%s", n, c.name)); err == nil {
			err = c.scan(ctx, fmt.Sprintf("%03d", n), fmt.Sprintf("%03d", n+99))
		}
	}
	return cmp.Or(err, c.scan(ctx, "", "999"))
}

// children holds the processes of the owners and of the mover.
type children struct {
	args    []string
	running map[string]*trial.Process
	lines   chan string // the output of the mover
}

func (p children) kill(name string) {
	if child := p.running[name]; child != nil {
		child.Kill()
		delete(p.running, name)
	}
}

func (p children) restart(ctx context.Context, name string) (err error) {
	p.kill(name)
	p.running[name], err = trial.Start(ctx, os.Stderr, func(line string) { p.lines <- line }, append([]string{"-ranges", name}, p.args...)...)
	return err
}

// runRanges runs the trial. A child has arguments: its name, the directory and four addresses.
func runRanges(args []string) error {
	signal.Ignore(syscall.SIGPIPE) // a closed output must not prevent the cleanup
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, 28*time.Second)
	defer cancel()
	if len(args) == 6 {
		return runChild(ctx, args[0], args[1], args[2:])
	}
	dir, err := os.MkdirTemp("", "shard")
	defer func() { _ = os.RemoveAll(dir) }()
	addrs := make([]string, 4)
	for i := 0; i < len(addrs) && err == nil; i++ {
		addrs[i], err = trial.FreeAddress()
	}
	if err != nil {
		return err
	}
	store, err := embed.Start(embed.Config{ // a real store of the map has three nodes
		ID: "map", Dir: filepath.Join(dir, "map"), Peers: map[coterie.NodeID]string{"map": addrs[3]}, Found: true, ElectionTimeout: time.Second / 5,
	})
	if err != nil {
		return err
	}
	p := children{append([]string{dir}, addrs...), map[string]*trial.Process{}, make(chan string, 1)}
	defer func() { p.kill("mover"); p.kill("a"); p.kill("b"); p.kill("c"); _ = store.Shutdown(ctx) }()
	c, err := connect(ctx, addrs)
	if err = cmp.Or(err, p.restart(ctx, "a"), p.restart(ctx, "b"), p.restart(ctx, "c")); err != nil {
		return err
	}
	return splitUnderLoad(ctx, c, p)
}

func splitUnderLoad(ctx context.Context, c *cluster, p children) error {
	err := c.change(ctx, func(*shard.Map) (*shard.Map, error) {
		return shard.FromRanges(shard.Shard{End: "300", Owners: []coterie.NodeID{"a"}},
			shard.Shard{Start: "300", End: "600", Owners: []coterie.NodeID{"b"}}, shard.Shard{Start: "600", Owners: []coterie.NodeID{"c"}})
	})
	for id := range c.owners {
		err = cmp.Or(err, trial.Until(ctx, func() error { _, err := c.call(ctx, id, "found", message{}); return err }))
	}
	router, routerErr := shard.NewRouter(ctx, c.read)
	if err = cmp.Or(err, routerErr); err != nil {
		return err
	}
	var load errgroup.Group
	var done atomic.Bool
	for _, name := range []string{"x", "y"} {
		load.Go(func() error {
			return client{c, name, router, map[string]int{}}.work(ctx, func() bool { return !done.Load() })
		})
	}
	z := client{c, "z", router, map[string]int{}}
	if err = z.work(ctx, func() bool { return len(z.values) < 150 }); err == nil {
		median := slices.Sorted(maps.Keys(z.values))[len(z.values)/2][:3]
		fmt.Printf("the range of a is hot: half of the written keys are below %s\n", median)
		err = cmp.Or(c.change(ctx, func(m *shard.Map) (*shard.Map, error) { return m.Split(median) }),
			c.change(ctx, func(m *shard.Map) (*shard.Map, error) { return m.Move(m.Locate(median).ID, "b") }),
			moveWithKills(ctx, z, p, median))
	}
	done.Store(true)
	if err = errors.Join(err, load.Wait()); err == nil {
		fmt.Println("no write is lost, each scan was right, and the old owner rejected the moved key")
	}
	return err
}

// moveWithKills runs the mover, and kills each process once. The moving range begins at start.
func moveWithKills(ctx context.Context, c client, p children, start string) (err error) {
	sleeper := c // misses the seal and the switch
	if sleeper.router, err = shard.NewRouter(ctx, c.read); err == nil {
		err = p.restart(ctx, "mover")
	}
	kills := []struct{ at, name string }{{"copies", "b"}, {"first copy", "c"}, {"sealed", "mover"}, {"last copy", "a"}}
	for line := ""; err == nil && !strings.HasPrefix(line, "epoch 5"); {
		mover := p.running["mover"]
		select {
		case <-mover.Done:
			return errors.Join(errors.New("the mover has ended before the switch"), mover.Wait())
		case line = <-p.lines:
			fmt.Println(line)
		}
		if strings.Contains(line, "first copy") {
			_, err = c.put(ctx, start+"-late-z") // only the last copy can carry this write
		}
		if len(kills) > 0 && strings.Contains(line, kills[0].at) {
			fmt.Println("kill -9", kills[0].name)
			if p.kill(kills[0].name); kills[0].name != "a" { // a misses the switch, so only its saved seal can stop it
				err = cmp.Or(err, p.restart(ctx, kills[0].name))
			}
			kills = kills[1:]
		}
		_, _ = fmt.Fprintln(mover.Input) // fails if this mover was killed
	}
	if err != nil {
		return err
	}
	first, firstErr := c.put(ctx, start+"z")
	err = cmp.Or(p.restart(ctx, "a"), c.scan(ctx, "", start)) // waits for a, or else the sleeper would read the map
	second, secondErr := sleeper.put(ctx, start+"z")
	if err = cmp.Or(firstErr, err, secondErr); err == nil && first != second {
		return fmt.Errorf("two owners accepted the key %sz: %s, and then %s", start, first, second)
	}
	return cmp.Or(err, c.scan(ctx, "", "999"))
}
