package metrics_test

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"math"
	"slices"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/transport/metrics"
)

var durations = rapid.SliceOfN(rapid.Custom(func(t *rapid.T) time.Duration {
	return time.Duration(rapid.Int64Range(0, 1<<rapid.IntRange(0, 40).Draw(t, "octave")).Draw(t, "nanos"))
}), 1, 100)

func histogramOf(values ...time.Duration) *metrics.Histogram {
	h := new(metrics.Histogram)
	for _, v := range values {
		h.Record(v)
	}
	return h
}

func TestHistogramAgreesWithSortedValues(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		values := slices.Sorted(slices.Values(durations.Draw(t, "values")))
		h := histogramOf(values...)
		var sum time.Duration
		for i, v := range values {
			sum += v
			require.InDelta(t, v, h.Quantile(float64(i+1)/float64(len(values))), 0.032*float64(v))
		}
		require.Equal(t, float64(sum)/1e9, h.SumSeconds())
		for bound, n := range h.Buckets() {
			want, _ := slices.BinarySearch(values, bound+1)
			require.EqualValues(t, want, n)
		}
	})
}

func TestMergeCommutesAndLosesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := durations.Draw(t, "a"), durations.Draw(t, "b")
		ab, ba := histogramOf(a...), histogramOf(b...)
		ab.Merge(histogramOf(b...))
		ba.Merge(histogramOf(a...))
		require.Equal(t, ab, ba)
		require.Equal(t, histogramOf(slices.Concat(a, b)...), ab)
	})
}

// See HdrHistogram/hdrhistogram-go#2 and #49.
func TestHistogramCountsValuesOutOfRange(t *testing.T) {
	h := histogramOf(math.MinInt64, 0, time.Hour, math.MaxInt64)
	require.EqualValues(t, 4, h.Count())
	require.Zero(t, h.Quantile(-1))
	require.InEpsilon(t, 18*time.Minute, h.Quantile(2), 0.032)
	require.Equal(t, 3600.0, histogramOf(time.Hour).SumSeconds())
}

func TestNilHistogramReadsAsEmpty(t *testing.T) {
	var h *metrics.Histogram
	require.Zero(t, h.Quantile(0.5))
	require.Zero(t, h.SumSeconds())
	require.Equal(t, new(metrics.Histogram), h.Clone())
}

func TestHistogramIsSmallAndAtomic(t *testing.T) {
	var h metrics.Histogram
	require.LessOrEqual(t, int(unsafe.Sizeof(h)), 8<<10)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 10000 {
				h.Record(time.Millisecond)
			}
		})
	}
	wg.Wait()
	require.EqualValues(t, 40000, h.Count())
	require.Equal(t, 40.0, h.SumSeconds())
	require.Zero(t, testing.AllocsPerRun(1000, func() { h.Record(time.Second) }))
}

func TestHistogramTravelsAsJSONAndGob(t *testing.T) {
	const golden = `{"counts":{"0":1,"993":2},"excess_ns":15}`
	var buf bytes.Buffer
	require.NoError(t, gob.NewEncoder(&buf).Encode(histogramOf(0, 1000, 1001)))
	h := histogramOf(time.Second)
	require.NoError(t, gob.NewDecoder(&buf).Decode(h))
	for _, bad := range []string{`{"counts":{"x":1}}`, `{"excess_ns":-1}`, `[]`} {
		require.ErrorContains(t, json.Unmarshal([]byte(bad), h), "decode histogram")
	}
	text, err := json.Marshal(h)
	require.NoError(t, err)
	require.Equal(t, golden, string(text))
}

func TestSnapshotChangesOnlyWithTheHistogram(t *testing.T) {
	var h metrics.Histogram
	require.Nil(t, h.Snapshot())
	h.Record(time.Second)
	first := h.Snapshot()
	require.Same(t, first, h.Snapshot())
	require.NoError(t, h.UnmarshalJSON([]byte(`{"counts":{"1":1}}`)))
	require.Equal(t, time.Nanosecond, h.Snapshot().Quantile(1))
	h.Record(time.Second)
	require.EqualValues(t, 2, h.Snapshot().Count())
	require.Equal(t, 1.0, first.SumSeconds())
}
