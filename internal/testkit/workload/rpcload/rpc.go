// Package rpcload holds the shared benchmark work of transport/rpc.
package rpcload

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/transport/rpc"
)

// EchoCall makes one call and returns the size of the response.
type EchoCall func(ctx context.Context, payload []byte) (int, error)

// Echo measures b.N calls, with one caller for each element of calls.
func Echo(b *testing.B, calls []EchoCall, payload []byte) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	for range 20 { // connect and warm up
		EchoN(ctx, b, calls, payload, int64(len(calls)), nil)
	}
	samples := make([][]time.Duration, len(calls))
	b.ReportAllocs()
	b.ResetTimer()
	EchoN(ctx, b, calls, payload, int64(b.N), samples)
	b.StopTimer()
	all := slices.Concat(samples...)
	slices.Sort(all)
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
	if len(all) > 0 {
		b.ReportMetric(float64(all[len(all)/2].Nanoseconds())/1e3, "p50-us")
	}
}

// EchoN shares n calls among the callers. If samples is not nil, it gets the latency of every fourth call of each caller.
func EchoN(ctx context.Context, b *testing.B, calls []EchoCall, payload []byte, n int64, samples [][]time.Duration) {
	b.Helper()
	var left atomic.Int64
	left.Store(n)
	var wg sync.WaitGroup
	for i, call := range calls {
		wg.Go(func() {
			for k := 0; left.Add(-1) >= 0; k++ {
				begin := time.Now()
				got, err := call(ctx, payload)
				if err != nil || got != len(payload) {
					b.Errorf("response of %d bytes, %v", got, err)
					return
				}
				if samples != nil && k%4 == 0 {
					samples[i] = append(samples[i], time.Since(begin))
				}
			}
		})
	}
	wg.Wait()
}

// RPC starts an echo server of package rpc on the loopback. The callers share one client.
func RPC(b *testing.B, callers int) []EchoCall {
	b.Helper()
	server, err := rpc.NewServer(rpc.ServerConfig{})
	workload.Check(b, err)
	rpc.Handle(server, "echo", func(_ context.Context, req []byte) ([]byte, error) { return req, nil })
	listener := workload.Listen(b)
	workload.Cleanup(b, server.Close)
	go func() { _ = server.Serve(listener) }() // a failure shows in the calls
	client, err := rpc.NewClient(rpc.ClientConfig{Addr: listener.Addr().String()})
	workload.Check(b, err)
	workload.Cleanup(b, client.Close)
	return slices.Repeat([]EchoCall{func(ctx context.Context, p []byte) (int, error) {
		got, err := rpc.Call[[]byte, []byte](ctx, client, "echo", p)
		return len(got), err
	}}, callers)
}
