package metrics_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/metrics"
)

func TestFailedSourceIsLoggedRarely(t *testing.T) {
	for want, read := range map[string]func() error{
		"database is down":         func() error { return errors.New("database is down") },
		"source_test.go":           func() error { panic("the log has the stack") },
		"has not answered in time": func() error { time.Sleep(2 * metrics.ScrapeTimeout); return nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			var log testkit.Log
			set := &metrics.Set{Log: log.Logger()}
			require.NoError(t, metrics.Add(set, "healthy", nil, zero[counts]))
			require.NoError(t, metrics.AddContext(set, "db", nil, func(context.Context) (counts, error) { return counts{}, read() }))
			for range 15 {
				set.Gather(t.Context())
				time.Sleep(notice.Every / 10)
			}
			require.Equal(t, 2, strings.Count(log.String(), "WARN"), want)
			require.Equal(t, 2, strings.Count(log.String(), "source=db"), want)
			require.Contains(t, log.String(), want)
		})
	}
}
