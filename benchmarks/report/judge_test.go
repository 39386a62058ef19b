package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestJudge(t *testing.T) {
	for line, want := range map[string]string{
		"clients=2048 1 4.46 commits/s":                          "too short",
		"callers=64 255 9000 calls/s":                            "too short",
		"callers=64 256 9000 calls/s":                            "",
		"callers=64 1 9000 calls/s":                              "",
		"callers=64 1 2e8 ns/op":                                 "",
		"nodes=3 2 9000 msgs/s":                                  "",
		"proposers=1 1 894 commits/s 272 p50-us 663 p99-us":      "stalled",
		"mode=write 1 894 commits/s 272 p50-us 663 p99-us":       "stalled",
		"proposers=64 1 4570 commits/s 315 p50-us 419657 p99-us": "stalled",
		"callers=16 1 2641 calls/s 594 p50-us 51644 p99-us":      "",
		"load=75% 1 18251 commits/s 1.8e7 p50-us 6.5e7 p99-us":   "",
	} {
		err := parsed(t, "BenchmarkX", "BenchmarkX/"+line).samples[0].judge(200 * time.Millisecond)
		if want == "" {
			require.NoError(t, err, line)
		} else {
			require.ErrorContains(t, err, want, line)
		}
	}
}

func TestBrokenSampleIsMeasuredAgainForLonger(t *testing.T) {
	p := toyPlan(t)
	t.Setenv("TOY_STALL", "4ms")
	require.Contains(t, mustReport(t, p, "Call"), "BenchmarkCall/n=10/impl=slow stalled")
	f := stored(t, p, "BenchmarkCall")
	require.Equal(t, []float64{16}, f.values("n=10", "slow", "benchtime-ms"), "an ordinary row, after two repeats")
	require.Equal(t, []float64{8}, f.values("n=1", "slow", "benchtime-ms"), "a headline, after one repeat")
	require.Len(t, f.values("n=1", "slow", "calls/s"), rounds)
	require.NotContains(t, read(t, p, dataFile), "p99-us")
}

func TestSampleThatStaysBrokenFailsItsFamily(t *testing.T) {
	p := toyPlan(t)
	p.headlines = nil
	t.Setenv("TOY_STALL", "64ms")
	_, err := report(t, p, "Other")
	require.EqualError(t, err, "BenchmarkOther failed, and keeps its old rows")
	require.Empty(t, otherRate(t, p))

	p.plainTimes = map[string]time.Duration{"BenchmarkOther": 65 * time.Millisecond}
	require.NotContains(t, mustReport(t, p, "Other"), "stalled")
}

func TestCommittedDataHasNoBrokenSample(t *testing.T) {
	p := coteriePlan("../..")
	data, err := load(p.path(dataFile))
	require.NoError(t, err)
	for _, f := range data.sorted() {
		for _, s := range f.samples {
			// The file does not have the length of a sample, so assume a long repeat.
			if err := s.judge(16 * p.roundTime); err != nil {
				t.Error(err)
			}
		}
	}
}
