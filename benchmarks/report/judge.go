package main

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	minOperations   = 4  // for each client; with fewer, the start and the end of a sample decide its rate
	maxMeanToMedian = 30 // the limit of mean latency / p50; the unfair lock of redsync reaches 10 without a stall
)

var clientsInName = regexp.MustCompile(`\b(?:appenders|callers|clients|proposers)=(\d+)`)

// judge returns an error if the rate of a sample rests on too few operations, or on a stall. The sample ran for about length.
func (s sample) judge(length time.Duration) error {
	rate, ok := s.operationRate()
	if !ok {
		return nil
	}
	clients := 1.0 // too few clients can only hide a stall
	if m := clientsInName.FindStringSubmatch(s.work); m != nil {
		clients, _ = strconv.ParseFloat(m[1], 64) // the pattern admits only digits
		operations := float64(s.result.Iters)
		if s.result.Iters == 1 { // Some benchmarks fill the whole time in one iteration.
			operations = rate * length.Seconds()
		}
		if operations < minOperations*clients {
			return fmt.Errorf("Benchmark%s is too short: %.0f operations for %.0f clients, and each needs %d", s.result.Name, operations, clients, minOperations)
		}
	}
	// Little's law gives the mean latency. A stall of under 1% of the calls lifts it over the p99.
	// A stall of more calls lifts the p99 too, but not the p50.
	meanMicros := clients / rate * 1e6
	p50, hasP50 := s.result.Value("p50-us")
	p99, hasP99 := s.result.Value("p99-us")
	if hasP99 && meanMicros > p99 || hasP50 && meanMicros > maxMeanToMedian*p50 {
		return fmt.Errorf("Benchmark%s stalled: mean latency %s, but %s", s.result.Name, readable(meanMicros, "us"), readable(p50, "p50-us"))
	}
	return nil
}

// operationRate returns the first figure in a unit such as calls/s or commits/s.
func (s sample) operationRate() (rate float64, ok bool) {
	for _, v := range s.measures() {
		if strings.HasSuffix(v.Unit, "s/s") {
			return v.Value, true
		}
	}
	return 0, false
}
