package benchmarks

import (
	"flag"
	"fmt"
	"testing"
	"time"
)

var (
	sustainedDuration = flag.Duration("sustained.duration", time.Minute, "length of a sample of BenchmarkRaftSustained")
	sustainedMiB      = flag.Int("sustained.state", 256, "size of its state, in MiB")
	sustainedTop      = flag.Float64("sustained.top", 0, "commits/s that are 100% of its load; default the best peer's rate at load=max")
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
	s := clusterSettings{
		Groups: 1, StateBytes: *sustainedMiB << 20, CommandBytes: 1 << 10, Callers: clusterMostCallers, Duration: *sustainedDuration, Snapshots: 2,
	}
	percents := []int{25, 50, 75}
	pairs := 5
	if testing.Short() {
		s.Duration = time.Second
		s.StateBytes = 4 << 20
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
func sustainedRow(b *testing.B, load string, s clusterSettings) (rate float64) {
	name := fmt.Sprintf("load=%s/impl=%s", load, s.Impl)
	if load != "max" && s.Rate == 0 {
		b.Run(name, func(b *testing.B) { b.Skip("needs a peer's row at load=max, or -sustained.top") })
		return 0
	}
	return clusterRow(b, name, s)
}
