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
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

var (
	sustainedDuration = flag.Duration("sustained.duration", time.Minute, "length of a sample of BenchmarkRaftSustained")
	sustainedMiB      = flag.Int("sustained.state", 256, "size of its state, in MiB")
	sustainedTop      = flag.Float64("sustained.top", 0, "commits/s that are 100% of its load; default the best peer's rate at load=max")
	sustainedProfiles = flag.String("sustained.profiles", "", "existing directory for a CPU profile of each of its nodes; node 0 leads")
)

// BenchmarkRaftSustained runs three processes with TCP and fsync for 60 s. Commands of 1 KiB overwrite parts of a state of 256 MiB,
// and each node writes two snapshots meanwhile. The leader's process makes the load.
//
// The row load=max is a closed loop of 2,048 callers. The other rows have a fixed arrival rate, which is a share of the best peer's
// rate at load=max. Their latency counts from the planned arrival. At 50%, coterie and the best peer run five alternating samples.
//
// The unit snapshots is the mean of the nodes. The units elections and unfinished appear only in a sample that had any.
// A sample ignores -benchtime, and all samples take 22 minutes. This command runs one sample:
//
//	go test -run '^$' -bench 'RaftSustained/load=50%/impl=coterie' -sustained.top 20000 -sustained.duration 10s
func BenchmarkRaftSustained(b *testing.B) {
	s := sustainedSettings{Duration: *sustainedDuration, StateBytes: *sustainedMiB << 20}
	percents := []int{25, 50, 75}
	pairs := 5
	if testing.Short() {
		s = sustainedSettings{Duration: time.Second, StateBytes: 4 << 20}
		percents = []int{50}
		pairs = 1
	}
	impls := []string{"coterie", "hashicorp", "dragonboat"}

	var best string // the fastest peer; empty if -bench left out the peers' rows at load=max
	var top float64
	for _, s.Impl = range impls {
		if rate := sustainedRow(b, "max", s); s.Impl != "coterie" && rate > top {
			best = s.Impl
			top = rate
		}
	}
	if *sustainedTop > 0 {
		top = *sustainedTop
	}
	for _, percent := range percents {
		load := fmt.Sprint(percent, "%")
		s.Rate = top * float64(percent) / 100
		order := impls
		if percent == 50 && best != "" {
			order = sustainedAlternate(impls[1:], best, pairs)
		}
		for _, s.Impl = range order {
			sustainedRow(b, load, s)
		}
	}
}

// sustainedAlternate returns so many pairs of coterie and the best peer, and then each other peer once.
func sustainedAlternate(peers []string, best string, pairs int) (order []string) {
	for range pairs {
		order = append(order, "coterie", best)
	}
	for _, peer := range peers {
		if peer != best {
			order = append(order, peer)
		}
	}
	return order
}

// sustainedRow returns the commits per second, or 0 if the row did not run.
func sustainedRow(b *testing.B, load string, s sustainedSettings) (rate float64) {
	var sampled *testing.B // a higher b.N comes with the same B, and each repetition of -count with a new B
	var reports []sustainedReport
	b.Run(fmt.Sprintf("load=%s/impl=%s", load, s.Impl), func(b *testing.B) {
		if load != "max" && s.Rate == 0 {
			b.Skip("needs a peer's row at load=max, or -sustained.top")
		}
		if sampled != b {
			sampled = b
			reports = sustainedSample(b, s)
		}
		sustainedMetrics(b, s, reports)
		rate = reports[0].Load.Rate
	})
	return rate
}

func sustainedMetrics(b *testing.B, s sustainedSettings, reports []sustainedReport) {
	load := reports[0].Load
	b.ReportMetric(0, "ns/op") // removes the unit
	b.ReportMetric(load.Rate, "commits/s")
	if s.Rate > 0 {
		b.ReportMetric(s.Rate, "offered/s")
	}
	b.ReportMetric(float64(load.P50.Microseconds()), "p50-us")
	b.ReportMetric(float64(load.P99.Microseconds()), "p99-us")
	var snapshots int64
	for _, r := range reports {
		snapshots += r.Snapshots
	}
	b.ReportMetric(float64(snapshots)/float64(len(reports)), "snapshots")
	if reports[0].Elections > 0 {
		b.ReportMetric(float64(reports[0].Elections), "elections")
	}
	if load.Unfinished > 0 {
		b.ReportMetric(float64(load.Unfinished), "unfinished")
	}
}

// sustainedSample runs a new cluster, and returns the report of each node. The processes and directories go when b ends.
func sustainedSample(b *testing.B, s sustainedSettings) []sustainedReport {
	// The timeout kills the processes, which ends each wait for their responses.
	ctx, cancel := context.WithTimeout(b.Context(), s.Duration+2*time.Minute)
	defer cancel()
	for i := range s.Addresses {
		s.Addresses[i] = testkit.Address(b)
	}
	var cluster []sustainedProcess
	for s.Node = range s.Addresses {
		s.Dir = b.TempDir()
		if *sustainedProfiles != "" {
			s.Profile = filepath.Join(*sustainedProfiles, fmt.Sprintf("%s-%.0f-node%d.pprof", s.Impl, s.Rate, s.Node))
		}
		cluster = append(cluster, sustainedStart(ctx, b, s))
	}
	syscall.Sync() // the disk must not work for an earlier sample
	sustainedAsk[bool](b, cluster)
	reports := sustainedAsk[sustainedReport](b, cluster)
	for i, r := range reports {
		if r.Remark != "" {
			b.Logf("node %d: %s", i, r.Remark)
		}
		require.Positive(b, r.Snapshots, "snapshots of node %d", i)
	}
	require.Positive(b, reports[0].Load.Committed, "commits")
	sustainedConverge(b, cluster, reports[0].Load.Committed)
	return reports
}

// sustainedConverge waits until all replicas have one state. A repeated proposal may be applied twice, so the commits are a lower bound.
func sustainedConverge(b *testing.B, cluster []sustainedProcess, commits int) {
	deadline := time.Now().Add(time.Minute)
	for range time.Tick(10 * sustainedPause) {
		states := sustainedAsk[sustainedSummary](b, cluster)
		if states[0] == states[1] && states[0] == states[2] && states[0].Log.Commands >= uint64(commits) {
			return
		}
		if time.Now().After(deadline) {
			b.Fatalf("after %d commits the replicas have the states %+v", commits, states)
		}
	}
}

// sustainedProcess is the parent's end of a sustainedNode.
type sustainedProcess struct {
	questions io.Writer
	responses *json.Decoder
}

func sustainedStart(ctx context.Context, b *testing.B, s sustainedSettings) sustainedProcess {
	settings, err := json.Marshal(s)
	require.NoError(b, err)
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), sustainedVariable+"="+string(settings))
	cmd.Stderr = os.Stderr
	questions, err := cmd.StdinPipe()
	require.NoError(b, err)
	responses, err := cmd.StdoutPipe()
	require.NoError(b, err)
	embedProcess(b, cmd)
	return sustainedProcess{questions, json.NewDecoder(responses)}
}

// sustainedAsk asks all nodes at once for their next response.
func sustainedAsk[T any](b *testing.B, cluster []sustainedProcess) []T {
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
