package notice

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWarningIsRepeatedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		require.True(t, l.Due("a"))
		require.False(t, l.Due("a"))
		require.True(t, l.Due("b"))
		time.Sleep(Every - 1)
		require.False(t, l.Due("a"))
		time.Sleep(time.Nanosecond)
		require.True(t, l.Due("a"))
	})
}

func TestSubjectsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		for i := range 2 * maxSubjects {
			require.Equal(t, i < maxSubjects, l.Due(fmt.Sprint(i)))
		}
		time.Sleep(Every)
		require.True(t, l.Due("one more"))
		require.Len(t, l.last, 1)
	})
}

func TestOnlyALastingFaultIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lasting
		warnings := func(occurrences int, pause time.Duration) (n int) {
			for range occurrences {
				time.Sleep(pause)
				if l.Due() {
					n++
				}
			}
			return n
		}
		require.Zero(t, warnings(1000, time.Millisecond), "a burst")
		require.Zero(t, warnings(100, 2*Grace), "single occurrences")
		require.Equal(t, 1, warnings(600, time.Second))
		require.Equal(t, 1, warnings(600, time.Second))
	})
}

func TestShortFaultsOfManySubjectsDoNotAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lasting = 1000
		var l Lasting
		for subject := range uint64(100) {
			time.Sleep(Grace / 3)
			require.False(t, l.DueFor(subject))
		}
		warned := false
		for subject := range uint64(100) {
			time.Sleep(Grace / 3)
			warned = l.DueFor(lasting) || warned
			require.False(t, l.DueFor(subject))
		}
		require.True(t, warned)
	})
}
