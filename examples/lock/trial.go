package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/examples/trial"
)

// demonstrate runs the replicas, the counter and the workers, and compares the count with the expected one.
func demonstrate(ctx context.Context, increments int, fenced bool) (err error) {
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
	if err := runWorkers(ctx, c, r, increments); err != nil {
		return err
	}
	got, refused := r.result()
	expected := workers * increments
	fmt.Printf("expected %d, got %d, stale writes refused %d\n", expected, got, refused)
	if fenced && (got != expected || refused == 0 && trial.CanFreeze()) {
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
