package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

// measured measures plain connections and mutual TLS.
func measured(ctx context.Context) error {
	ca, err := transport.NewThrowawayCA()
	if err != nil {
		return err
	}
	server, err := ca.Identity("bank")
	if err != nil {
		return err
	}
	caller, err := ca.Identity("customer")
	if err != nil {
		return err
	}
	fmt.Printf("\necho of 64 bytes:\n\n%-12s %14s %20s\n", "connection", "1 caller, p50", "64 callers, calls/s")
	for _, c := range []struct {
		name           string
		server, client *transport.Identity
	}{{"plain", nil, nil}, {"mutual TLS", server, caller}} {
		b, err := openBank(rpc.ServerConfig{ID: "bank", TLS: c.server})
		if err != nil {
			return err
		}
		rpc.Handle(b.server, "echo", func(_ context.Context, p []byte) ([]byte, error) { return p, nil })
		client, err := rpc.NewClient(rpc.ClientConfig{Addr: b.addr, ID: "customer", Peer: "bank", TLS: c.client})
		if err != nil {
			return err
		}
		alone, _, err1 := load(ctx, client, 1)
		_, together, err2 := load(ctx, client, 64)
		if err := errors.Join(err1, err2, client.Close(), b.server.Close()); err != nil {
			return err
		}
		fmt.Printf("%-12s %14v %20.0f\n", c.name, alone.Round(100*time.Nanosecond), together)
	}
	return nil
}

// load calls for a second from the given number of goroutines. It returns the median latency and the calls per second.
func load(ctx context.Context, client *rpc.Client, callers int) (p50 time.Duration, rate float64, err error) {
	payload := make([]byte, 64)
	if _, err := rpc.Call[[]byte, []byte](ctx, client, "echo", payload); err != nil { // connects
		return 0, 0, err
	}
	took := make([][]time.Duration, callers)
	g, ctx := errgroup.WithContext(ctx)
	begin := time.Now()
	for i := range callers {
		g.Go(func() error {
			for start := time.Now(); start.Sub(begin) < time.Second; {
				if _, err := rpc.Call[[]byte, []byte](ctx, client, "echo", payload); err != nil {
					return err
				}
				now := time.Now()
				took[i] = append(took[i], now.Sub(start))
				start = now
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return 0, 0, err
	}
	all := slices.Concat(took...)
	slices.Sort(all)
	return all[len(all)/2], float64(len(all)) / time.Since(begin).Seconds(), nil
}
