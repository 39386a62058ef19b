// Package toy has benchmarks with dictated results, for the tests of the command report.
package toy

import (
	"flag"
	"os"
	"strconv"
	"testing"
	"time"
)

// row reports the rate in $TOY_RATE, times the factor. It reports a fixed ns/op, so that the count of a round is known.
func row(b *testing.B, name string, factor float64) {
	b.Run(name, func(b *testing.B) {
		switch name {
		case os.Getenv("TOY_SKIP"):
			b.Skip("the peer is not installed")
		case os.Getenv("TOY_FAIL"):
			b.Fatal("the disk is full")
		case os.Getenv("TOY_CRASH"):
			dir, _ := os.MkdirTemp("", "toy")
			println("files are in", dir, "and in", b.TempDir())
			os.Exit(1) // skips the cleanup
		}
		for b.Loop() {
		}
		rate, _ := strconv.ParseFloat(os.Getenv("TOY_RATE"), 64)
		b.ReportMetric(rate*factor, "calls/s")
		b.ReportMetric(100/factor, "cpu-us/op")
		b.ReportMetric(1000, "ns/op")
		b.ReportMetric(float64(os.Getpid()), "pid")
		if length, err := time.ParseDuration(flag.Lookup("test.benchtime").Value.String()); err == nil {
			b.ReportMetric(float64(length.Milliseconds()), "benchtime-ms")
			if stall, _ := time.ParseDuration(os.Getenv("TOY_STALL")); length <= stall {
				b.ReportMetric(1, "p99-us") // far below the mean latency
			}
		} else {
			b.ReportMetric(float64(b.N), "count")
		}
	})
}

func BenchmarkCall(b *testing.B) {
	row(b, "n=1/impl=coterie", 2)
	row(b, "n=1/impl=slow", 1)
	row(b, "n=1/impl=fast", 4)
	row(b, "n=1/impl=coterie-paxos", 1.6)
	row(b, "n=10/impl=coterie", 1)
	row(b, "n=10/impl=slow", 2)
}

func BenchmarkOther(b *testing.B) { row(b, "impl=coterie", 1) }
