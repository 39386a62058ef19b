package benchmarks

import (
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coterie-go/coterie/internal/testkit/workload"
)

// wakeForTimers wakes the Go runtime every 100 µs, until the benchmark ends.
// An idle process on Linux waits for its next timer in whole milliseconds, so a sleep of 400 µs would take over 1 ms.
func wakeForTimers(b *testing.B) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	workload.Check(b, err)
	ticks := os.NewFile(uintptr(fd), "timerfd")
	var reader sync.WaitGroup
	b.Cleanup(reader.Wait)
	workload.Cleanup(b, ticks.Close)
	period := unix.NsecToTimespec(int64(100 * time.Microsecond))
	workload.Check(b, unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Interval: period, Value: period}, nil))
	reader.Go(func() {
		var count [8]byte
		for {
			if _, err := ticks.Read(count[:]); err != nil {
				return // closed
			}
		}
	})
}
