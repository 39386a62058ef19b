package main

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/examples/trial"
)

func need(tb testing.TB, program string) {
	tb.Helper()
	if _, err := exec.LookPath(program); err != nil {
		tb.Skip(program, "is not installed")
	}
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }

// startRedis runs one Redis that syncs before it answers.
func startRedis(tb testing.TB) (address string) {
	tb.Helper()
	return startRedisWith(tb, "--save", "", "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0")
}

func startRedisWith(tb testing.TB, settings ...string) (address string) {
	tb.Helper()
	need(tb, "redis-server")
	address, err := trial.FreeAddress()
	require.NoError(tb, err)
	place := []string{"--bind", "127.0.0.1", "--port", portOf(address), "--dir", tb.TempDir()}
	server := exec.CommandContext(tb.Context(), "redis-server", append(place, settings...)...)
	require.NoError(tb, server.Start())
	tb.Cleanup(func() { server.Wait() })
	client := dial(address)
	require.NoError(tb, trial.Until(tb.Context(), func() error { return client.Ping(tb.Context()).Err() }))
	return address
}

// burst lets 50 clients send pipelines for a time, and returns the commands in a second. Like redis-benchmark, it sends prepared
// bytes. That program cannot send READONLY first.
func burst(b *testing.B, address, op string, pipeline, keys int) float64 {
	b.Helper()
	value := strings.Repeat("v", 64)
	command, reply := "*2\r\n$3\r\nGET\r\n$6\r\n%06d\r\n", "$64\r\n"+value+"\r\n"
	if op == "set" {
		command, reply = "*3\r\n$3\r\nSET\r\n$6\r\n%06d\r\n"+reply, "+OK\r\n"
	}
	requests, want := make([][]byte, 1000), strings.Repeat(reply, pipeline)
	for i := range len(requests) * pipeline {
		requests[i/pipeline] = fmt.Appendf(requests[i/pipeline], command, rand.IntN(keys))
	}
	var g errgroup.Group
	var done atomic.Int64
	start := time.Now()
	for range 50 {
		socket, err := net.Dial("tcp", address)
		require.NoError(b, err)
		defer socket.Close()
		socket.SetDeadline(start.Add(time.Minute))
		g.Go(func() error {
			if op == "readonly" {
				io.WriteString(socket, "READONLY\r\n")
				bufio.NewReader(socket).ReadLine() // a lone Redis rejects it
			}
			for got := make([]byte, len(want)); time.Since(start) < 500*time.Millisecond; done.Add(int64(pipeline)) {
				socket.Write(requests[rand.IntN(len(requests))])
				if _, err := io.ReadFull(socket, got); string(got) != want || err != nil {
					return fmt.Errorf("the reply is %q: %w", got, err)
				}
			}
			return nil
		})
	}
	require.NoError(b, g.Wait())
	return float64(done.Load()) / time.Since(start).Seconds()
}

// BenchmarkRedis alternates between three nodes and one Redis. Each node serves one round, because only one node leads a key.
// One key is the default of redis-benchmark. The writes also go to redis-default, which does not sync before it answers.
func BenchmarkRedis(b *testing.B) {
	peer := startRedis(b)
	unsynced := startRedisWith(b)
	var c trial.Cluster
	defer c.Close()
	clients, err := begin(b.Context(), &c, 3)
	require.NoError(b, err)
	for _, client := range []*redis.Client{clients[0], dial(peer)} {
		pipe := client.Pipeline()
		for k := range 10_000 {
			pipe.Set(b.Context(), fmt.Sprintf("%06d", k), strings.Repeat("v", 64), 0)
		}
		_, err := pipe.Exec(b.Context())
		require.NoError(b, err)
	}
	for _, keys := range []int{1, 10_000} {
		for _, row := range []struct {
			op       string
			pipeline int
		}{{"set", 16}, {"get", 16}, {"set", 1}, {"get", 1}, {"readonly", 16}} {
			measure := func(impl, address string) {
				b.Run(fmt.Sprintf("keys=%d/op=%s/pipeline=%d/impl=%s", keys, row.op, row.pipeline, impl), func(b *testing.B) {
					var sum float64
					for b.Loop() {
						sum += burst(b, address, row.op, row.pipeline, keys)
					}
					b.ReportMetric(sum/float64(b.N), "calls/s")
				})
			}
			for _, node := range c.Nodes {
				measure("coterie", node.Listen)
				measure("redis", peer)
				if row.op == "set" {
					measure("redis-default", unsynced)
				}
				if testing.Short() {
					break
				}
			}
		}
	}
}
