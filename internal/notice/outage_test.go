package notice

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOutageBecomesARareWarningWhenItLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		log := slog.New(slog.NewTextHandler(&text, nil))
		var outages Outages
		failFor := func(d time.Duration) {
			for range d / time.Second {
				outages.Log(log, "b", "no response")
				time.Sleep(time.Second)
			}
		}
		for range 3 {
			failFor(Grace)
			outages.End("b")
		}
		require.Equal(t, 3, strings.Count(text.String(), "level=INFO"))
		require.NotContains(t, text.String(), "level=WARN", "short outages do not add up")
		failFor(Grace + Every + time.Second)
		require.Equal(t, 2, strings.Count(text.String(), "level=WARN"))
	})
}

func TestOutagesForgetSubjectsThatHaveLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var outages Outages
		for i := range 2 * maxSubjects {
			outages.fail(fmt.Sprint(i))
		}
		require.Len(t, outages.current, maxSubjects)
		time.Sleep(Every)
		_, first := outages.fail("new")
		require.True(t, first)
		require.Len(t, outages.current, 1)
	})
}

func TestVacancyCountsFromTheLossOfTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		log := slog.New(slog.NewTextHandler(&text, nil))
		v := NewVacancy()
		v.See("a")
		time.Sleep(time.Hour)
		v.See("")
		time.Sleep(Grace/2 - time.Second)
		v.Log(log, "early")
		v.See("") // a new term without a leader
		time.Sleep(time.Second)
		v.Log(log, "late")
		require.Regexp(t, "INFO msg=early\n.*WARN msg=late", text.String())
	})
}
