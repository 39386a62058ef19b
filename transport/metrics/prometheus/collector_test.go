package prometheus

import (
	"bufio"
	"bytes"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/metrics"
)

func TestRegistryWritesTheSameTextAsTheSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type snapshot struct {
			Calls   map[string]uint64
			Lag     time.Duration
			Latency *metrics.Histogram
		}
		s := snapshot{map[string]uint64{"\"\\\n} 1\xff": 3}, time.Millisecond, new(metrics.Histogram)}
		s.Latency.Record(time.Millisecond)
		s.Latency.Record(time.Hour)
		set, registry := new(metrics.Set), prometheus.NewPedanticRegistry()
		require.NoError(t, registry.Register(NewCollector(set)))
		require.NoError(t, metrics.Add(set, "x", metrics.Labels{"node": "a"}, func() snapshot { return s }))
		require.NoError(t, metrics.Add(set, "y", nil, func() snapshot { return s }))

		var want, got bytes.Buffer
		families, err := registry.Gather()
		require.NoError(t, err)
		require.Len(t, families, 8)
		for _, family := range families {
			expfmt.MetricFamilyToText(&want, family)
		}
		require.NoError(t, set.WriteText(t.Context(), &got))
		require.Equal(t, want.String(), got.String())
	})
}

func TestParserAcceptsTheMetricsOfTheExample(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "observe.exe")
	build := exec.Command("go", "build", "-o", program, "./examples/observe")
	build.Dir = filepath.Join("..", "..", "..")
	output, err := build.CombinedOutput()
	require.NoError(t, err, "%s", output)

	example := exec.Command(program, "-serve")
	example.Env, example.Stderr = append(os.Environ(), "TMPDIR="+dir), os.Stderr
	stdout, err := example.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, example.Start())
	defer example.Wait()
	defer example.Process.Kill()
	lines := bufio.NewScanner(stdout)
	require.True(t, lines.Scan())
	url := strings.TrimPrefix(lines.Text(), "metrics: ")
	for !strings.Contains(lines.Text(), "%") { // the first row of the table
		require.True(t, lines.Scan())
	}

	for range 30 { // On a busy machine the servers can miss a scrape, which then lacks their methods.
		response, err := http.Get(url)
		require.NoError(t, err)
		parser := expfmt.NewTextParser(model.LegacyValidation)
		families, err := parser.TextToMetricFamilies(response.Body)
		response.Body.Close()
		require.NoError(t, err)
		require.Len(t, families["raft_term"].GetMetric(), 3)
		if latency := families["rpc_server_methods_latency_seconds"]; latency != nil {
			require.Equal(t, "HISTOGRAM", latency.GetType().String())
			return
		}
	}
	t.Fatal("no scrape has the latency of the servers")
}
