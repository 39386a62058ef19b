package testkit

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie/internal/notice"
)

// Overdue checks the warning about a callback that hangs. The function use makes an object with the default log, lets one
// callback call block, and closes the object after the callback has returned. Only the first call of block takes time.
//
// A block of five seconds must log nothing. A block of 12 minutes must log two lines, and each must match the pattern.
// Overdue replaces slog.Default, so the test must not be parallel.
func Overdue(t *testing.T, pattern string, use func(t *testing.T, block func())) {
	t.Helper()
	for duration, want := range map[time.Duration]int{5 * time.Second: 0, 12 * time.Minute: 2} {
		text := DefaultLog(t)
		synctest.Test(t, func(t *testing.T) {
			first := make(chan struct{}, 1)
			first <- struct{}{}
			close(first)
			use(t, func() {
				if _, ok := <-first; ok {
					time.Sleep(duration)
				}
			})
			time.Sleep(notice.Every + notice.Grace) // a call that was never ended would warn again
		})
		matches := regexp.MustCompile(`level=WARN .*`+pattern+` duration=`).FindAllString(text.String(), -1)
		if len(matches) != want || strings.Count(text.String(), "\n") != want {
			t.Errorf("after a block of %v, want %d lines with %q, got:\n%s", duration, want, pattern, text)
		}
	}
}
