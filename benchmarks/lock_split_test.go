package benchmarks

import (
	"bytes"
	"context"
	"net"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/lockload"
	"github.com/coterie-go/coterie/lock/leased"
	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/rpc"
)

// lockSplit reaches the leader over loopback TCP, and splits the mean time of Acquire by three nested timers:
//   - commit-us is the time of the command at the leader;
//   - network-us is the time of the command at the client, less commit-us;
//   - queue-us is the rest of Acquire.
func lockSplit(b *testing.B, callers int) {
	leader, store := lockCluster(b)
	atLeader := &lockTimer{Replica: leader}
	server, err := rpc.NewServer(rpc.ServerConfig{})
	workload.Check(b, err)
	workload.Cleanup(b, server.Close)
	consensus.Serve(server, kv.Watchable(atLeader, store))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	workload.Check(b, err)
	go func() { _ = server.Serve(listener) }()
	remote, err := consensus.Dial(b.Context(), consensus.ClientConfig{Addrs: map[coterie.NodeID]string{leader.Status().ID: listener.Addr().String()}})
	workload.Check(b, err)
	workload.Cleanup(b, remote.Close)
	atClient := &lockTimer{Replica: remote}
	client, err := leased.New(leased.Config{Replica: lockRemote{atClient, remote}})
	workload.Check(b, err)
	workload.Cleanup(b, client.Close)

	call := func() error { return lockload.Lock(b.Context(), client) }
	workload.Check(b, call()) // opens the connection, the session and the lease
	timers := func() []*metrics.Histogram {
		return []*metrics.Histogram{atLeader.times.Clone(), atClient.times.Clone(), client.Metrics().Wait}
	}
	before := timers()
	acquired := raftMeasure(b, callers, "calls/s", call)
	after, inner := timers(), 0.0
	for i, unit := range []string{"commit-us", "network-us", "queue-us"} {
		if n := after[i].Count() - before[i].Count(); n != uint64(acquired) {
			b.Fatalf("the timer for %s saw %d of %d acquisitions", unit, n, acquired)
		}
		mean := (after[i].SumSeconds() - before[i].SumSeconds()) * 1e6 / float64(acquired)
		b.ReportMetric(mean-inner, unit)
		inner = mean
	}
}

// lockTimer times the commands of Acquire.
type lockTimer struct {
	consensus.Replica
	times metrics.Histogram
}

func (t *lockTimer) ProposeAs(ctx context.Context, tag consensus.Tag, command []byte) ([]byte, error) {
	begin := time.Now()
	result, err := t.Replica.ProposeAs(ctx, tag, command)
	if bytes.Contains(command, []byte("/sem/")) { // only Acquire checks that no semaphore has the name
		t.times.Record(time.Since(begin))
	}
	return result, err
}

// lockRemote keeps the Wait of a timed connection, so that waiters do not poll.
type lockRemote struct {
	*lockTimer
	remote consensus.Waiter
}

func (r lockRemote) Wait(ctx context.Context, query []byte, timeout time.Duration) ([]byte, error) {
	return r.remote.Wait(ctx, query, timeout)
}
