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
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/examples/trial"
)

const valueBytes = 4 << 10

// report prints the number of puts once the node answers a linearizable read.
func report(ctx context.Context, node coterie.Replica) {
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if puts, err := node.Read(ctx, nil); err == nil {
			fmt.Println(string(puts))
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
	case puts = <-c.lines[i]:
		fmt.Printf("node %d: wiped %t, has %s puts after %v\n", i, wipe, puts, time.Since(begin).Round(time.Millisecond))
		return puts, nil
	case <-c.nodes[i].Done:
		return "", fmt.Errorf("node %d has ended", i)
	}
}

// load puts random values by several writers, each with a pause between its puts, while more returns true.
func (c *cluster) load(ctx context.Context, g *errgroup.Group, writers int, pause time.Duration, more func() bool) {
	for range writers {
		g.Go(func() (err error) {
			value := make([]byte, valueBytes)
			for ; err == nil && more(); time.Sleep(pause) {
				_, _ = rand.Read(value) // never fails
				_, err = c.client.Propose(ctx, fmt.Appendf(nil, "%012d=%s", c.puts.Add(1), value))
			}
			return err
		})
	}
}

func runTrial(ctx context.Context, mib int) (err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+time.Duration(mib)*time.Second/2)
	defer cancel()
	c := new(cluster)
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
	var g errgroup.Group
	c.load(ctx, &g, 128, 0, func() bool { return c.puts.Load()*valueBytes < int64(mib)<<20 })
	if err := g.Wait(); err != nil {
		return err
	}
	fmt.Printf("%d puts of %d bytes\n", c.puts.Load(), valueBytes)
	var caughtUp atomic.Bool
	c.load(ctx, &g, 2, 10*time.Millisecond, func() bool { return !caughtUp.Load() })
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
