package embed

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/metrics"
)

type fullDisk struct {
	host.MemorySnapshots
	full atomic.Bool
}

func (d *fullDisk) Create(name string) (io.WriteCloser, error) {
	if d.full.Load() {
		return nil, errors.New("no space left")
	}
	return d.MemorySnapshots.Create(name)
}

func TestTroubleOfAnyMemberShows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disk := newCluster(t).start("ab", "abc"), new(fullDisk)
		c.change = func(cfg *Config) { cfg.Raft = func(rc *raft.Config) { rc.Snapshots = disk } }
		s := newSite(t, c.start("c", "abc").ready("abc").nodes["a"].Handler())
		disk.full.Store(true)
		require.Contains(t, s.do("POST /v1/admin/compact", "").body, "node c was not compacted")
		require.Regexp(t, `(?s)Degraded.*node c: the last snapshot has failed.*no space left`, s.ok("GET /", ""))
		require.Positive(t, c.nodes["c"].raft.DriverMetrics().SnapshotFailures)

		disk.full.Store(false)
		s.ok("POST /v1/admin/compact", "")
		require.Contains(t, s.ok("GET /", ""), "Ready.")
		c.stop("b")
		require.Equal(t, []string{"node b: no answer"}, parsed[Overview](s.ok("GET /v1/admin/status", "")).Warnings)
		shown := s.ok("GET /metrics", "")
		require.Contains(t, shown, `embed_http_requests_total{code="internal"} 1`)
		require.Contains(t, shown, `embed_http_latency_seconds_count{route="POST /v1/admin/compact"} 1`)
	})
}

func TestCompactionFreesTheDiskOfEachMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.LogBytes = leastLogBytes }
		s := newSite(t, c.start("ab", "ab").ready("ab").nodes["a"].Handler())
		for range 40 {
			s.ok("PUT /v1/kv/a", strings.Repeat("x", 200_000))
		}
		s.ok("POST /v1/admin/compact?keep_history", "")
		require.Greater(t, c.nodes["b"].Metrics().DiskBytes, int64(8_000_000))
		s.ok("POST /v1/admin/compact", "")
		synctest.Wait()
		for _, node := range c.nodes {
			require.Less(t, node.Metrics().DiskBytes, diskFor(200_000, leastLogBytes))
		}
	})
}

func TestPageFoldsEmptyDeadLetterQueues(t *testing.T) {
	require.Equal(t, []queueRow{{"a", 1, "0"}, {"b", 0, "2"}, {"b.dead", 2, "–"}, {"c.dead", 0, "–"}},
		queueRows(map[string]int{"a": 1, "a.dead": 0, "b": 0, "b.dead": 2, "c.dead": 0}))
}

func TestFailedSourceOfMetricsIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		_, node := singleSite(t, func(cfg *Config) { cfg.Log = log.Logger() })
		failing := func(context.Context) (Metrics, error) { return Metrics{}, errors.New("the database is down") }
		require.NoError(t, metrics.AddContext(node.MetricsSet(), "orders", nil, failing))
		node.MetricsSet().Gather(t.Context())
		require.Contains(t, log.String(), "the database is down")
	})
}
