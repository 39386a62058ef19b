package metrics_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/build"
	"math"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/metrics"
)

type counts struct{ Calls uint64 }

func constant[T any](v T) func() T { return func() T { return v } }

func zero[T any]() (v T) { return v }

// scrape returns the values of a response to HTTP, by series. It leaves out the buckets.
func scrape(t *testing.T, set *metrics.Set) map[string]float64 {
	t.Helper()
	w := httptest.NewRecorder()
	set.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	require.Contains(t, w.Header().Get("Content-Type"), "text/plain; version=0.0.4")
	all := map[string]float64{}
	for line := range strings.Lines(w.Body.String()) {
		if i := strings.LastIndexByte(line, ' '); line[0] != '#' && !strings.Contains(line, "_bucket{") {
			value, err := strconv.ParseFloat(strings.TrimSpace(line[i:]), 64)
			if _, twice := all[line[:i]]; twice || err != nil {
				t.Fatalf("line %q is repeated or malformed", line)
			}
			all[line[:i]] = value
		}
	}
	return all
}

func TestFieldsBecomeMetrics(t *testing.T) {
	type peer struct {
		ID  string `metric:"key"`
		Lag int
	}
	type all struct {
		counts
		Term      uint64 `metric:"gauge"`
		Name      string `metric:"-"`
		TLSErrors int8
		KnownIDs  float32
		Leads     bool
		Busy      time.Duration `metric:"counter"`
		Latency   *metrics.Histogram
		Host      counts
		Peers     []peer `metric:"label=peer"`
		Shards    [1]uint64
		Nested    map[int]map[string]uint64 `metric:"gauge"`
	}
	set := new(metrics.Set)
	require.NoError(t, metrics.Add(set, "x", nil, constant(all{
		counts{1}, 2, "", -3, 0.5, true, 1500 * time.Millisecond, histogramOf(time.Minute), counts{4},
		[]peer{{"b", 5}, {"b", 1}}, [1]uint64{7}, map[int]map[string]uint64{8: {"\"\\\n\xff": 9}},
	})))
	require.Equal(t, map[string]float64{
		"x_up": 1, "x_calls_total": 1, "x_term": 2, "x_tls_errors": -3, "x_known_ids": 0.5, "x_leads": 1, "x_busy_seconds_total": 1.5,
		"x_latency_seconds_sum": 60, "x_latency_seconds_count": 1, "x_host_calls_total": 4, `x_peers_lag{peer="b"}`: 6,
		`x_shards_total{index="0"}`: 7, `x_nested{key="8",key2="\"\\\n` + "\uFFFD\"}": 9,
	}, scrape(t, set))
}

// See hashicorp/consul#12704.
func TestMetricExistsFromAddOnAndNeverExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := new(metrics.Set)
		fail := func(context.Context) (counts, error) { return counts{9}, errors.New("closed") }
		require.NoError(t, metrics.AddContext(set, "x", nil, fail))
		for range 2 {
			require.Equal(t, map[string]float64{"x_up": 0, "x_calls_total": 0}, scrape(t, set))
			time.Sleep(1000 * time.Hour)
		}
	})
}

// See hashicorp/nomad#3516 and ipfs/kubo#3913.
func TestDuplicateIsAnErrorOfAdd(t *testing.T) {
	set := new(metrics.Set)
	require.NoError(t, metrics.Add(set, "x_y", nil, zero[counts]))
	require.NoError(t, metrics.Add(set, "h", nil, zero[struct{ Wait *metrics.Histogram }]))
	before := scrape(t, set)
	for _, err := range []error{
		metrics.Add(set, "x_y", nil, zero[counts]),
		metrics.Add(set, "x_y", metrics.Labels{"node": ""}, zero[counts]),
		metrics.Add(set, "x_y", metrics.Labels{"node": "b"}, zero[struct{ CallsTotal int }]),
		metrics.Add(set, "x", nil, zero[struct{ Y counts }]),
		metrics.Add(set, "h_wait_seconds", nil, zero[struct{ Count int }]),
		metrics.Add(set, "z", nil, zero[struct{ Up bool }]),
	} {
		require.ErrorContains(t, err, "duplicate")
	}
	require.Equal(t, before, scrape(t, set))

	require.True(t, set.Remove("x_y", nil))
	require.False(t, set.Remove("x_y", nil))
	require.NotContains(t, scrape(t, set), "x_y_calls_total")
	require.NoError(t, metrics.Add(set, "x", nil, zero[struct{ Y counts }]))
}

func TestAddRejectsBadInput(t *testing.T) {
	type tree struct{ Children []tree }
	type typo struct {
		N int `metric:"level"`
	}
	set := new(metrics.Set)
	for want, err := range map[string]error{
		`name ""`:           metrics.Add(set, "", nil, zero[counts]),
		`name "1a"`:         metrics.Add(set, "1a", nil, zero[counts]),
		`name "a-b"`:        metrics.Add(set, "a-b", nil, zero[counts]),
		`name "x_größe"`:    metrics.Add(set, "x", nil, zero[struct{ Größe int }]),
		`label "a:b"`:       metrics.Add(set, "x", metrics.Labels{"a:b": "c"}, zero[counts]),
		`"__a" is reserved`: metrics.Add(set, "x", metrics.Labels{"__a": "c"}, zero[counts]),
		`"le" is reserved`:  metrics.Add(set, "x", metrics.Labels{"le": "c"}, zero[counts]),
		"not UTF-8":         metrics.Add(set, "x", metrics.Labels{"a": "\xff"}, zero[counts]),
		"in use":            metrics.Add(set, "x", metrics.Labels{"index": "c"}, zero[struct{ N []int }]),
		"must not be nil":   metrics.Add[counts](set, "x", nil, nil),
		"return a struct":   metrics.Add(set, "x", nil, zero[int]),
		"struct.Name has":   metrics.Add(set, "x", nil, zero[struct{ Name string }]),
		"time.Time":         metrics.Add(set, "x", nil, zero[struct{ At time.Time }]),
		"keys of type":      metrics.Add(set, "x", nil, zero[struct{ N map[float64]int }]),
		"nests more":        metrics.Add(set, "x", nil, zero[tree]),
		`tag "level"`:       metrics.Add(set, "x", nil, zero[typo]),
	} {
		require.ErrorContains(t, err, want)
	}
	require.Empty(t, set.Gather(t.Context()))
}

// See prometheus/client_golang#1340.
func TestValuesBeyondTheLimitAreSummedAsOther(t *testing.T) {
	set := new(metrics.Set)
	calls := map[string]uint64{"other": 1}
	timed := constant(struct{ Wait *metrics.Histogram }{histogramOf(time.Second)})
	for i := range metrics.MaxLabelValues + 10 {
		calls[fmt.Sprint("m", i)] = 1
		require.NoError(t, metrics.Add(set, "y", metrics.Labels{"node": fmt.Sprint(i)}, timed))
	}
	require.NoError(t, metrics.Add(set, "x", nil, constant(struct{ Calls map[string]uint64 }{calls})))
	synctest.Test(t, func(t *testing.T) {
		want := scrape(t, set)
		require.Len(t, want, 4*(metrics.MaxLabelValues+1)+1)
		require.Equal(t, 11.0, want[`x_calls_total{key="other"}`])
		require.Equal(t, 10.0, want[`y_wait_seconds_count{node="other"}`])

		calls["a"] = 5 // sorts first, and displaces no value
		want[`x_calls_total{key="other"}`] += 5
		require.Equal(t, want, scrape(t, set))
	})
}

// The model counts events. The counters of a scrape must never go back, and must lose no event that a scrape has seen.
func TestCountersNeverGoBackWhileKeysComeAndGo(t *testing.T) {
	type tenant struct {
		Calls uint64
		Wait  *metrics.Histogram
	}
	testsize.Checks(t, 5, 200)
	rapid.Check(t, func(r *rapid.T) {
		set, tenants, filler := new(metrics.Set), map[string]tenant{}, 0
		require.NoError(r, metrics.Add(set, "x", nil, constant(struct{ T map[string]tenant }{tenants})))
		for ; filler < metrics.MaxLabelValues-2; filler++ {
			tenants[fmt.Sprint(filler)] = tenant{}
		}
		var last map[string]float64
		for range 15 {
			key := rapid.SampledFrom([]string{"a", "b", "c", "d", "other"}).Draw(r, "key")
			switch old := tenants[key]; rapid.IntRange(0, 3).Draw(r, "change") {
			case 0:
				delete(tenants, key)
			default:
				wait := old.Wait.Clone()
				wait.Record(time.Second)
				tenants[key] = tenant{old.Calls + 1, wait}
			}
			now, shown, stored := map[string]float64{}, 0.0, 0.0
			for _, f := range set.Gather(context.Background()) {
				require.LessOrEqual(r, len(f.Series), metrics.MaxLabelValues+1)
				for _, s := range f.Series {
					if now[f.Name+" "+s.Labels["key"]] = s.Value + float64(s.Histogram.Count()); f.Kind == metrics.KindCounter {
						shown += s.Value
					}
				}
			}
			for _, each := range tenants {
				stored += float64(each.Calls)
			}
			require.GreaterOrEqual(r, shown, stored)
			require.GreaterOrEqual(r, now["x_t_calls_total other"], last["x_t_calls_total other"])
			require.Equal(r, now["x_t_calls_total other"], now["x_t_wait_seconds other"])
			last = now
		}
	})
}

func TestKeysThatLeftMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set, calls := new(metrics.Set), map[string]uint64{}
		require.NoError(t, metrics.Add(set, "x", nil, constant(struct{ Calls map[string]uint64 }{calls})))
		for _, deploy := range []string{"a", "b"} {
			clear(calls)
			for i := range metrics.MaxLabelValues {
				calls[fmt.Sprint(deploy, i)] = 1
			}
			scrape(t, set)
		}
		got := scrape(t, set)
		require.Equal(t, 1.0, got[`x_calls_total{key="b999"}`])
		require.EqualValues(t, metrics.MaxLabelValues, got[`x_calls_total{key="other"}`], "they stood there for one scrape")
		time.Sleep(2 * time.Hour)
		require.Len(t, scrape(t, set), metrics.MaxLabelValues+1)
	})
}

func TestSourcesBeyondTheLimitAreOneSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := new(metrics.Set)
		for i := range metrics.MaxLabelValues + 3 {
			require.NoError(t, metrics.Add(set, "x", metrics.Labels{"node": fmt.Sprint(i)}, constant(counts{5})))
		}
		require.Subset(t, scrape(t, set), map[string]float64{`x_up{node="other"}`: 1, `x_calls_total{node="other"}`: 15})
		require.True(t, set.Remove("x", metrics.Labels{"node": fmt.Sprint(metrics.MaxLabelValues)}))
		require.NoError(t, metrics.Add(set, "x", metrics.Labels{"node": "sick"}, func() counts { panic("bug") }))
		require.Subset(t, scrape(t, set), map[string]float64{`x_up{node="other"}`: 0, `x_calls_total{node="other"}`: 15})
	})
}

func TestHelpTextStaysOneLine(t *testing.T) {
	set := new(metrics.Set)
	require.NoError(t, metrics.Add(set, "x", nil, zero[struct {
		Files int `help:"Files in C:\\new.\nx_up 7"`
		counts
	}]))
	var text strings.Builder
	require.NoError(t, set.WriteText(t.Context(), &text))
	require.Contains(t, text.String(), `# HELP x_files Files in C:\\new.\nx_up 7`+"\n")
	require.Contains(t, text.String(), "# HELP x_calls_total This counter shows the field struct.counts.Calls.\n")
}

func TestHangingSourcesDelayAScrapeByOneSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set, gate := new(metrics.Set), make(chan struct{})
		var reads atomic.Uint64
		require.NoError(t, metrics.Add(set, "well", nil, constant(counts{3})))
		require.NoError(t, metrics.Add(set, "hangs", nil, func() counts {
			if reads.Add(1) > 1 {
				<-gate
			}
			return counts{reads.Load()}
		}))
		require.Equal(t, 1.0, scrape(t, set)["hangs_up"])
		require.NoError(t, metrics.Add(set, "panics", nil, func() struct{} { panic("bug") }))
		require.NoError(t, metrics.AddContext(set, "waits", nil, func(ctx context.Context) (struct{}, error) {
			<-ctx.Done()
			return struct{}{}, ctx.Err()
		}))
		for range 3 {
			start := time.Now()
			require.Equal(t, map[string]float64{
				"well_up": 1, "well_calls_total": 3, "hangs_up": 0, "hangs_calls_total": 1, "panics_up": 0, "waits_up": 0,
			}, scrape(t, set))
			require.Equal(t, time.Second, time.Since(start))
		}
		require.EqualValues(t, 2, reads.Load(), "a hanging source is not called again")
		close(gate)
		synctest.Wait()
		require.Equal(t, 1.0, scrape(t, set)["hangs_up"])
	})
}

func TestScrapesRunBesideAddAndRemove(t *testing.T) {
	set := new(metrics.Set)
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			labels := metrics.Labels{"node": fmt.Sprint(i)}
			for range 20 {
				err := metrics.Add(set, "x", labels, constant(struct{ N []int }{[]int{1}}))
				if err != nil || !strings.Contains(set.String(), "x_up") || !set.Remove("x", labels) {
					t.Errorf("the source %v is missing: %v", labels, err)
				}
			}
		})
	}
	wg.Wait()
	require.Equal(t, "{}", set.String())
}

func TestStringIsJSONWithTheRuntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := new(metrics.Set)
		require.NoError(t, metrics.Runtime(set))
		require.NoError(t, metrics.Add(set, "x", nil, constant(struct {
			Ratio float64
			Wait  *metrics.Histogram
		}{math.NaN(), histogramOf(time.Second)})))
		var all map[string]any
		require.NoError(t, json.Unmarshal([]byte(set.String()), &all))
		require.Nil(t, all["x_ratio"])
		require.Subset(t, all["x_wait_seconds"], map[string]any{"count": 1.0, "sum": 1.0})
		require.Contains(t, all, "runtime_cpu_seconds_total")
		require.Positive(t, all["runtime_memory_bytes"])
		require.Positive(t, all["runtime_goroutines"])
	})
}

func TestImportsOnlyTheStandardLibraryWithoutExpvar(t *testing.T) {
	pkg, err := build.ImportDir(".", 0)
	require.NoError(t, err)
	imports := strings.Join(pkg.Imports, " ")
	for _, helper := range []string{"internal/cputime", "internal/histogram", "internal/notice"} {
		inner, err := build.ImportDir("../../"+helper, 0)
		require.NoError(t, err)
		imports = strings.Replace(imports, "github.com/coterie-go/coterie/"+helper, strings.Join(inner.Imports, " "), 1)
	}
	require.NotContains(t, imports, "expvar", "it opens /debug/vars")
	require.NotContains(t, imports, ".")
}
