package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

// demonstrate runs the replicas, the counter and the workers, and compares the count with the expected one.
func demonstrate(ctx context.Context, increments int, fenced bool) (err error) {
	if increments < 1 {
		return fmt.Errorf("-increments is %d; it must be at least 1", increments)
	}
	dir, err := os.MkdirTemp("", "lock-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c, err := startCluster(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	r, err := openResource(dir, fenced)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	if err := runWorkers(ctx, c, r, increments); errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("the workers have not finished in time; choose fewer -increments than %d", increments)
	} else if err != nil {
		return err
	}
	got, rejected := r.result()
	expected := workers * increments
	fmt.Printf("expected %d, got %d, stale writes refused %d\n", expected, got, rejected)
	if fenced && (got != expected || rejected == 0 && trial.CanFreeze()) {
		return errors.New("the fence did not do its work")
	}
	return nil
}

// runWorkers starts this program once for each worker and waits for them. The first worker begins alone. It is
// stopped when it reports that it holds the lock. Then the others begin. The first worker continues when one of
// them has written.
func runWorkers(ctx context.Context, c *cluster, r *resource, increments int) error {
	g, ctx := errgroup.WithContext(ctx)
	stopped := make(chan struct{})
	if !trial.CanFreeze() {
		close(stopped)
	}
	for i := range workers {
		args := []string{"-worker", fmt.Sprint("worker ", i+1), "-resource", r.url, "-increments", fmt.Sprint(increments)}
		victim := i == 0 && trial.CanFreeze()
		if victim {
			args = append(args, "-victim")
		}
		args = append(args, c.addrs...)
		g.Go(func() error {
			if victim {
				return runVictim(ctx, args, r, stopped)
			}
			select {
			case <-stopped:
				p, err := trial.Start(ctx, os.Stderr, func(string) {}, args...)
				if err != nil {
					return err
				}
				return p.Wait()
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}
	return g.Wait()
}

// inviteStop returns the hook of the victim. Before write number n, it asks the parent to stop this process.
// It then waits for another worker's write, so that even a slow parent stops it here.
func inviteStop(n int, resource string) func(token uint64) {
	return func(token uint64) {
		if n--; n == 0 {
			fmt.Println("ready", token)
			if resp, err := http.Get(fmt.Sprintf("%s/overtaken?token=%d", resource, token)); err == nil { // else the write fails too
				_ = resp.Body.Close()
			}
		}
	}
}

// runVictim runs a worker that prints its token when it can be stopped in the middle of an increment.
func runVictim(ctx context.Context, args []string, r *resource, stopped chan<- struct{}) error {
	ready := make(chan uint64, 1)
	p, err := trial.Start(ctx, os.Stderr, func(line string) {
		var token uint64
		if _, err := fmt.Sscanf(line, "ready %d", &token); err == nil {
			ready <- token
		}
	}, args...)
	if err != nil {
		return err
	}
	defer p.Kill()
	select {
	case <-p.Done:
	case token := <-ready:
		if err := p.Freeze(); err != nil {
			return err
		}
		r.say("worker 1, token %d: STOPPED while it holds the lock, leased for %v", token, ttl)
		close(stopped)
		if err := r.overtaken(ctx, token); err != nil {
			return err
		}
		r.say("worker 1 goes on where it was")
		if err := p.Thaw(); err != nil {
			return err
		}
	}
	return p.Wait()
}

// cluster is the three replicas of the store that holds the lock.
type cluster struct {
	nodes   []*raft.Node
	servers []*rpc.Server
	addrs   []string // name=host:port, for the workers
}

// startCluster starts the replicas in this process, each with its own disk and address.
func startCluster(dir string) (*cluster, error) {
	ca, err := transport.NewThrowawayCA()
	if err != nil {
		return nil, err
	}
	c := &cluster{}
	voters := map[coterie.NodeID]string{}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		if voters[id], err = trial.FreeAddress(); err != nil {
			return nil, err
		}
	}
	for id := range voters {
		if err := c.start(id, voters, ca, filepath.Join(dir, string(id))); err != nil {
			return nil, errors.Join(err, c.stop())
		}
	}
	return c, nil
}

func (c *cluster) start(id coterie.NodeID, voters map[coterie.NodeID]string, ca *transport.ThrowawayCA, dir string) error {
	identity, err := ca.Identity(id)
	if err != nil {
		return err
	}
	store, err := kv.New(kv.Config{})
	if err != nil {
		return err
	}
	node, err := raft.Start(raft.Config{ID: id, Voters: voters, Dir: dir, TLS: identity, StateMachine: store})
	if err != nil {
		return err
	}
	c.nodes = append(c.nodes, node)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server, err := rpc.NewServer(rpc.ServerConfig{ID: id})
	if err != nil {
		return errors.Join(err, l.Close())
	}
	consensus.Serve(server, kv.Watchable(node, store))
	c.servers = append(c.servers, server)
	c.addrs = append(c.addrs, fmt.Sprintf("%s=%s", id, l.Addr()))
	go func() { _ = server.Serve(l) }() // until stop
	return nil
}

func (c *cluster) stop() error {
	var errs []error
	for _, s := range c.servers {
		errs = append(errs, s.Close())
	}
	for _, n := range c.nodes {
		errs = append(errs, n.Close())
	}
	return errors.Join(errs...)
}
