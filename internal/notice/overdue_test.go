package notice

import (
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// watching runs a test with an Overdue. The function after sleeps, and returns the new lines of the log.
func watching(t *testing.T, test func(t *testing.T, o *Overdue[int], after func(time.Duration) string)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		lines := make(lineWriter, 100)
		o := NewOverdue(slog.New(slog.NewTextHandler(lines, nil)), Grace, "late", func(job int) []any { return []any{"job", job} })
		test(t, o, func(d time.Duration) string {
			time.Sleep(d)
			synctest.Wait()
			var text strings.Builder
			for len(lines) > 0 {
				_, facts, _ := strings.Cut(<-lines, "msg=late ")
				text.WriteString(facts)
			}
			return text.String()
		})
	})
}

type lineWriter chan string

func (w lineWriter) Write(b []byte) (int, error) {
	w <- string(b)
	return len(b), nil
}

func TestOverdueNamesTheOldestCallOfEachCallbackRarely(t *testing.T) {
	watching(t, func(t *testing.T, o *Overdue[int], after func(time.Duration) string) {
		short, oldest := o.Begin("Load", 1, 0), o.Begin("Load", 2, 0)
		require.Empty(t, after(Grace-time.Second))
		short.End()
		o.Begin("Load", 3, 0)
		require.Equal(t, "callback=Load job=2 duration=1m0s overdue=1\n", after(15*time.Second))
		store := o.Begin("Store", 4, 0)
		require.Equal(t, "callback=Store job=4 duration=1m0s overdue=1\n", after(2*Grace))
		store.End()
		require.Equal(t, "callback=Load job=2 duration=11m0s overdue=2\n", after(Every))
		oldest.End()
		require.Contains(t, after(Every), "job=3")
	})
}

func TestACallIsNotOverdueBeforeItsTimeout(t *testing.T) {
	watching(t, func(t *testing.T, o *Overdue[int], after func(time.Duration) string) {
		o.Begin("Load", 1, time.Hour)
		o.Begin("Store", 2, math.MaxInt64)
		require.Empty(t, after(time.Hour+15*time.Second))
		require.Equal(t, "callback=Load job=1 duration=1h0m12s overdue=1\n", after(Grace))
	})
}

func TestAnIdleOverdueHasNoTimerAndNoCalls(t *testing.T) {
	watching(t, func(t *testing.T, o *Overdue[int], after func(time.Duration) string) {
		require.Zero(t, testing.AllocsPerRun(100, func() { o.Begin("Load", 1, 0).End() }))
		require.Empty(t, after(o.period()))
		require.False(t, o.armed)
		require.Nil(t, o.calls)
		o.Begin("Load", 2, 0)
		require.Contains(t, after(2*Grace), "job=2")
	})
}
