package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/examples/trial"
)

const (
	valueBytes = 4 << 10
	writers    = 128
)

// report prints the numbers of puts and of received snapshots once the node answers a linearizable read.
func report(ctx context.Context, node *raft.Node) {
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		try, cancel := context.WithTimeout(ctx, 2*time.Second) // a slower read shows only that the node has reached an old state
		puts, err := node.Read(try, nil)
		if cancel(); err == nil {
			fmt.Println(string(puts), node.Metrics().Installs)
			return
		}
	}
}

// cluster is three processes and their client.
type cluster struct {
	dir          string
	peers, doors [3]string // the addresses for Raft, and for clients
	nodes        [3]*trial.Process
	lines        [3]chan string
	client       *consensus.Client
	keys         int64 // later puts overwrite earlier ones
	puts         atomic.Int64
}

func (c *cluster) start(ctx context.Context, i int) (err error) {
	lines := make(chan string, 1)
	args := append([]string{"-id", strconv.Itoa(i), "-dir", filepath.Join(c.dir, strconv.Itoa(i)), "-listen", c.doors[i]}, c.peers[:]...)
	c.nodes[i], err = trial.Start(ctx, os.Stderr, func(line string) { lines <- line }, args...)
	c.lines[i] = lines
	return err
}

// restart kills a node, starts it again, and returns its number of puts.
func (c *cluster) restart(ctx context.Context, i int, wipe bool) (puts string, err error) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.nodes[i].Pid)) // only on Linux
	if m := regexp.MustCompile(`VmHWM:\s*(\d+ kB)`).FindSubmatch(status); m != nil {
		fmt.Printf("node %d: peak RSS %s\n", i, m[1])
	}
	if c.nodes[i].Kill(); wipe {
		err = os.RemoveAll(filepath.Join(c.dir, strconv.Itoa(i)))
	}
	begin := time.Now()
	if err = errors.Join(err, c.start(ctx, i)); err != nil {
		return "", err
	}
	select {
	case line := <-c.lines[i]:
		puts, snapshots, _ := strings.Cut(line, " ")
		fmt.Printf("node %d: wiped %t, has %s puts after %s snapshots and %v\n", i, wipe, puts, snapshots, time.Since(begin).Round(time.Millisecond))
		return puts, nil
	case <-c.nodes[i].Done:
		return "", fmt.Errorf("node %d has ended", i)
	}
}

// load puts random values as fast as the cluster takes them, while more returns true.
func (c *cluster) load(ctx context.Context, more func() bool) error {
	var g errgroup.Group
	begin, before := time.Now(), c.puts.Load()
	for range writers {
		g.Go(func() (err error) {
			value := make([]byte, valueBytes)
			for err == nil && more() {
				_, _ = rand.Read(value) // never fails
				_, err = c.client.Propose(ctx, fmt.Appendf(nil, "%012d=%s", c.puts.Add(1)%c.keys, value))
			}
			return err
		})
	}
	err := g.Wait()
	puts := c.puts.Load() - before
	fmt.Printf("%d puts of %d bytes, %.0f a second\n", puts, valueBytes, float64(puts)/time.Since(begin).Seconds())
	return err
}

func runTrial(ctx context.Context, mib int) (err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+time.Duration(mib)*time.Second/2)
	defer cancel()
	c := &cluster{keys: max(int64(mib)<<20/valueBytes, 1)}
	if c.dir, err = os.MkdirTemp("", "pebblekv"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(c.dir)) }()
	for i := range 3 {
		var other error
		c.peers[i], err = trial.FreeAddress()
		if c.doors[i], other = trial.FreeAddress(); err != nil || other != nil {
			return errors.Join(err, other)
		}
	}
	for i := range 3 {
		if err := c.start(ctx, i); err != nil {
			return err
		}
		defer func() { c.nodes[i].Kill() }()
	}
	if c.client, err = consensus.Dial(ctx, consensus.ClientConfig{ID: "client", Addrs: map[coterie.NodeID]string{
		"0": c.doors[0], "1": c.doors[1], "2": c.doors[2],
	}}); err != nil {
		return err
	}
	defer func() { _ = c.client.Close() }() // the nodes end too
	if err := c.load(ctx, func() bool { return c.puts.Load() < c.keys }); err != nil {
		return err
	}
	var g errgroup.Group
	var caughtUp atomic.Bool
	g.Go(func() error { return c.load(ctx, func() bool { return !caughtUp.Load() }) })
	_, err = c.restart(ctx, 0, true)
	caughtUp.Store(true)
	err = errors.Join(err, g.Wait())
	for i := 0; i < 3 && err == nil; i++ {
		var puts string
		if puts, err = c.restart(ctx, i, false); err == nil && puts != fmt.Sprint(c.puts.Load()) {
			return fmt.Errorf("node %d has %s puts, but the client made %d", i, puts, c.puts.Load())
		}
	}
	return err
}
