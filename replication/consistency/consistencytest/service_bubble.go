package consistencytest

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie/internal/catch"
)

const (
	// virtualLimit is far beyond the end of a run in which every function returns.
	virtualLimit = 10 * time.Minute
	// exitLimit is the virtual time that goroutines get to end after the last Close.
	exitLimit = time.Minute
)

// bubble runs a function in virtual time, and explains the ways in which it can hang. Package synctest alone would end the
// process without the seed, or would wait until the test binary times out.
type bubble struct {
	label atomic.Pointer[string] // how a stack trace names the bubble
	beats atomic.Int64           // counts the tenths of a virtual second
}

// inBubble returns the error of f. After a hang, the goroutines of f stay behind.
func inBubble(t *testing.T, maxStill time.Duration, f func() error) error {
	b := new(bubble)
	result := make(chan error, 1)
	go catch.Run(func() (err error) {
		defer func() {
			if deadlock := recover(); deadlock != nil && err == nil {
				err = fmt.Errorf("goroutines are left after the last Close (%v):\n\n%s", deadlock, b.stacks())
			}
		}()
		synctest.Test(t, func(*testing.T) { err = b.run(f) })
		return err
	}, func(err error) { result <- err })

	// Counting the looks, instead of the time, tolerates a process that was suspended.
	const looks = 20
	seen, still := int64(0), 0
	for still < looks {
		select {
		case err := <-result:
			return err
		case <-time.After(maxStill / looks):
		}
		still++
		if beats := b.beats.Load(); beats != seen {
			seen, still = beats, 0
		}
	}
	return fmt.Errorf("virtual time has stood still for %v. A goroutine loops without a pause, or waits for a socket, "+
		"a channel from outside of Start, or a sync.Mutex whose holder waits for time to pass:\n\n%s", maxStill, b.stacks())
}

// run is the main goroutine of the bubble.
func (b *bubble) run(f func() error) error {
	b.label.Store(new(regexp.MustCompile(`synctest bubble \d+\b`).FindString(stackTraces(false))))
	result := make(chan error, 1)
	go catch.Run(f, func(err error) { result <- err })
	beat := time.NewTicker(100 * time.Millisecond)
	defer beat.Stop()
	end := time.After(virtualLimit)
	for {
		select {
		case <-beat.C:
			b.beats.Add(1)
		case err := <-result:
			time.Sleep(exitLimit)
			return err
		case <-end:
			return fmt.Errorf("a Start, Call or Close has not returned after %v of virtual time:\n\n%s", virtualLimit, b.stacks())
		}
	}
}

// stacks returns the stack traces of the goroutines in the bubble.
func (b *bubble) stacks() string {
	label := b.label.Load()
	if label == nil {
		return ""
	}
	inside := regexp.MustCompile(`^.*` + *label + `\b`)
	var traces []string
	for trace := range strings.SplitSeq(stackTraces(true), "\n\n") {
		if inside.MatchString(trace) {
			traces = append(traces, trace)
		}
	}
	return strings.Join(traces, "\n\n")
}

func stackTraces(all bool) string {
	for size := 1 << 12; ; size *= 4 {
		text := make([]byte, size)
		if n := runtime.Stack(text, all); n < size {
			return string(text[:n])
		}
	}
}
