package clocksync_test

import (
	"testing"
	"time"

	"github.com/coterie-go/coterie/clock/clocksync"
)

// BenchmarkSelect estimates the offset from the samples of four sources.
func BenchmarkSelect(b *testing.B) {
	sent, samples := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), make([]clocksync.Sample, 4)
	for i := range samples {
		there := sent.Add(time.Duration(60+i) * time.Millisecond)
		var err error
		if samples[i], err = clocksync.NewSample(sent, there, there, sent.Add(20*time.Millisecond), 0); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := clocksync.Select(samples); err != nil {
			b.Fatal(err)
		}
	}
}
