package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/testkit"
)

var tunnelColumns = []string{"coterie-tcp", "coterie-httptunnel", "coterie-grpctunnel"}

// BenchmarkTunnel is BenchmarkCluster with one layer of mutual TLS 1.3. The nodes talk through package tcp alone, through an
// http.Server or through a grpc.Server. The peer is hashicorp/raft on Jille/raft-grpc-transport.
func BenchmarkTunnel(b *testing.B) {
	for _, callers := range []int{1, 64} {
		s := clusterClosedLoop(1024, callers)
		s.Certificates = newTunnelCertificates(b)
		for _, s.Impl = range append(tunnelColumns, "hashicorp-grpc") {
			clusterRow(b, fmt.Sprintf("size=1024/callers=%d/impl=%s", callers, s.Impl), s)
		}
	}
}

// BenchmarkTunnelFailover stops or kills the leader of a cluster of BenchmarkTunnel. Each iteration has a new cluster.
// One caller at each follower writes all the time, through a consensus.Proposer. The pause is the longest time between two of its commits.
//
// A write fails if it takes longer than the election timeout. After a graceful stop, that also fails the benchmark.
func BenchmarkTunnelFailover(b *testing.B) {
	for _, cause := range []string{"close", "kill"} {
		for _, impl := range tunnelColumns {
			b.Run(fmt.Sprintf("cause=%s/impl=%s", cause, impl), func(b *testing.B) {
				var pauses []time.Duration
				failed := 0
				for b.Loop() {
					outcome := tunnelFailover(b, impl, cause)
					pauses = append(pauses, outcome.pause)
					failed += outcome.failed
				}
				if cause == "close" {
					require.Zero(b, failed, "failed writes; the pauses were %v", pauses)
				}
				slices.Sort(pauses)
				b.ReportMetric(float64(pauses[len(pauses)/2].Microseconds()), "p50-us")
				b.ReportMetric(float64(slices.Max(pauses).Microseconds()), "max-us")
				b.ReportMetric(float64(failed), "failed-writes")
			})
		}
	}
}

// tunnelOutcome is the effect of one failover on the callers.
type tunnelOutcome struct {
	pause  time.Duration
	failed int // writes
}

// tunnelFailover starts a cluster, and ends its leader under load.
func tunnelFailover(b *testing.B, impl, cause string) tunnelOutcome {
	cfg := failoverConfig{Impl: impl, Certificates: newTunnelCertificates(b)}
	for range clusterIDs {
		cfg.Addresses = append(cfg.Addresses, testkit.Address(b))
	}
	var nodes []*failoverProcess
	for cfg.Index = range cfg.Addresses {
		cfg.Dir = b.TempDir()
		p := startFailover(b, cfg)
		defer p.kill()
		nodes = append(nodes, p)
	}
	leader := firstWrite(b, nodes)
	followers := slices.DeleteFunc(nodes, func(p *failoverProcess) bool { return p == leader })
	for _, p := range followers {
		require.Equal(b, "ok", p.ask("forward"), "the write that opens the session")
	}

	var gone atomic.Bool
	var callers sync.WaitGroup
	outcomes := make([]tunnelOutcome, len(followers))
	errs := make([]error, len(followers))
	for i, p := range followers {
		callers.Go(func() { outcomes[i], errs[i] = p.writeThroughFailover(&gone) })
	}
	time.Sleep(failoverTimeout / 10) // the length of the load before the failover
	var stopped error
	if cause == "kill" {
		leader.kill()
	} else {
		stopped = leader.close()
	}
	gone.Store(true)
	callers.Wait()
	require.NoError(b, errors.Join(errs...))
	require.NoError(b, stopped, "the leader's graceful stop")
	return tunnelOutcome{max(outcomes[0].pause, outcomes[1].pause), outcomes[0].failed + outcomes[1].failed}
}

// writeThroughFailover writes in a loop. It ends with the commit of a write that began after the leader was gone.
func (p *failoverProcess) writeThroughFailover(gone *atomic.Bool) (outcome tunnelOutcome, err error) {
	for committed := time.Now(); time.Since(committed) < time.Minute; {
		last := gone.Load()
		switch response := p.ask("forward"); response {
		case "ok":
			outcome.pause = max(outcome.pause, time.Since(committed))
			committed = time.Now()
			if last {
				return outcome, nil
			}
		case "no":
			outcome.failed++
		default:
			return outcome, fmt.Errorf("a follower has ended with the output %q", response)
		}
	}
	return outcome, errors.New("no commit within a minute")
}

// close stops the node gracefully, and waits for its process. A stop that hangs for a minute ends with a kill, and so with an error.
func (p *failoverProcess) close() error {
	hung := time.AfterFunc(time.Minute, func() { _ = p.cmd.Process.Kill() })
	defer hung.Stop()
	p.tell("close")
	return p.cmd.Wait()
}

func (serve tunnelImpl) failoverNode(cfg failoverConfig) (failoverNode, error) {
	s := clusterSettings{Node: cfg.Index, Addresses: [3]string(cfg.Addresses), Dir: cfg.Dir, Certificates: cfg.Certificates}
	node, stop, err := serve.start(s, newClusterState(clusterPageBytes))
	if err != nil {
		return failoverNode{}, err
	}
	write := func(propose func(context.Context, []byte) ([]byte, error)) error {
		ctx, cancel := context.WithTimeout(context.Background(), failoverTimeout)
		defer cancel()
		_, err := propose(ctx, clusterCommand(0, clusterSlotBytes))
		return err
	}
	proposer := consensus.NewProposer(node)
	return failoverNode{
		write:   func() error { return write(node.Propose) },
		forward: func() error { return write(proposer.Propose) },
		close: func() {
			if err := stop(); err != nil {
				panic(err)
			}
		},
	}, nil
}
