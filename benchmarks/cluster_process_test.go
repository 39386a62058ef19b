package benchmarks

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

var clusterProfiles = flag.String("cluster.profiles", "", "existing directory for a CPU profile of each process of a cluster; node 0 leads")

// clusterRow measures one sample on a new cluster. It returns the commits per second, or 0 if the row did not run.
func clusterRow(b *testing.B, name string, s clusterSettings) (rate float64) {
	var sampled *testing.B // a higher b.N comes with the same B, and each repetition of -count with a new B
	var reports []clusterReport
	b.Run(name, func(b *testing.B) {
		if sampled != b {
			sampled = b
			reports = clusterSample(b, s)
		}
		clusterMetrics(b, s, reports)
		rate = reports[s.LoadNode].Load.Rate
	})
	return rate
}

func clusterMetrics(b *testing.B, s clusterSettings, reports []clusterReport) {
	load := reports[s.LoadNode].Load
	var snapshots int64
	var cpu time.Duration
	for _, r := range reports {
		snapshots += r.Snapshots
		cpu += r.CPU
	}
	b.ReportMetric(0, "ns/op") // removes the unit
	b.ReportMetric(load.Rate, "commits/s")
	b.ReportMetric(float64(cpu.Microseconds())/float64(load.Committed), "cpu-us/op")
	b.ReportMetric(float64(load.P50.Microseconds()), "p50-us")
	b.ReportMetric(float64(load.P99.Microseconds()), "p99-us")
	for unit, figure := range map[string]float64{
		"offered/s":  s.Rate,
		"snapshots":  float64(snapshots) / float64(len(reports)),
		"elections":  float64(reports[0].Elections),
		"unfinished": float64(load.Unfinished),
	} {
		if figure > 0 {
			b.ReportMetric(figure, unit)
		}
	}
}

// clusterSample runs a new cluster, and returns the report of each node. The processes and directories go when b ends.
func clusterSample(b *testing.B, s clusterSettings) []clusterReport {
	// The timeout kills the processes, which ends each wait for their responses.
	ctx, cancel := context.WithTimeout(b.Context(), s.Duration+2*time.Minute)
	defer cancel()
	for i := range s.Addresses {
		s.Addresses[i] = testkit.Address(b)
	}
	var cluster []clusterProcess
	for s.Node = range s.Addresses {
		s.Dir = b.TempDir()
		if *clusterProfiles != "" {
			s.Profile = filepath.Join(*clusterProfiles, fmt.Sprintf("%s-node%d.pprof", strings.ReplaceAll(b.Name(), "/", "-"), s.Node))
		}
		cluster = append(cluster, clusterStart(ctx, b, s))
	}
	syscall.Sync()               // the disk must not work for an earlier sample
	clusterAsk[bool](b, cluster) // ready
	clusterAsk[bool](b, cluster) // warm
	reports := clusterAsk[clusterReport](b, cluster)
	for i, r := range reports {
		if r.Remark != "" {
			b.Logf("node %d: %s", i, r.Remark)
		}
		require.GreaterOrEqual(b, r.Snapshots, int64(min(s.Snapshots, 1)), "snapshots of node %d", i)
	}
	commits := reports[s.LoadNode].Load.Committed
	require.Positive(b, commits, "commits")
	clusterConverge(b, cluster, commits)
	return reports
}

// clusterConverge waits until all replicas have one state. A repeated proposal may be applied twice, so the commits are a lower bound.
func clusterConverge(b *testing.B, cluster []clusterProcess, commits int) {
	deadline := time.Now().Add(time.Minute)
	for range time.Tick(10 * clusterPause) {
		states := clusterAsk[[]clusterSummary](b, cluster)
		var applied uint64
		for _, group := range states[0] {
			applied += group.Log.Commands
		}
		if slices.Equal(states[0], states[1]) && slices.Equal(states[0], states[2]) && applied >= uint64(commits) {
			return
		}
		if time.Now().After(deadline) {
			b.Fatalf("after %d commits the replicas have the states %+v", commits, states)
		}
	}
}

// clusterProcess is the parent's end of a clusterNode.
type clusterProcess struct {
	questions io.Writer
	responses *json.Decoder
}

func clusterStart(ctx context.Context, b *testing.B, s clusterSettings) clusterProcess {
	settings, err := json.Marshal(s)
	require.NoError(b, err)
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), clusterVariable+"="+string(settings))
	cmd.Stderr = os.Stderr
	questions, err := cmd.StdinPipe()
	require.NoError(b, err)
	responses, err := cmd.StdoutPipe()
	require.NoError(b, err)
	embedProcess(b, cmd)
	return clusterProcess{questions, json.NewDecoder(responses)}
}

// clusterAsk asks all nodes at once for their next response.
func clusterAsk[T any](b *testing.B, cluster []clusterProcess) []T {
	for i, p := range cluster {
		_, err := fmt.Fprintln(p.questions)
		require.NoError(b, err, "node %d has ended", i)
	}
	responses := make([]T, len(cluster))
	for i, p := range cluster {
		require.NoError(b, p.responses.Decode(&responses[i]), "node %d has ended, or timed out before its %T", i, responses[i])
	}
	return responses
}
