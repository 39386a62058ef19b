package metrics_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/metrics"
)

// serve records 100 events a minute.
func serve(o *metrics.Objective, minutes, badPercent int) {
	for range minutes {
		time.Sleep(time.Minute)
		for i := range 100 {
			o.Record(i >= badPercent)
		}
	}
}

func TestAlertNeedsTheLongAndTheShortWindow(t *testing.T) {
	for _, c := range []struct {
		badPercent, quiet, alert, recovery int
		want                               string
	}{{100, 8, 9, 6, "limit 14.4"}, {10, 210, 220, 15, "limit 6"}} {
		synctest.Test(t, func(t *testing.T) {
			o, err := metrics.NewObjective(0.99, 30*24*time.Hour)
			require.NoError(t, err)
			require.NoError(t, o.Err())
			serve(o, 400, 0)
			serve(o, c.quiet, c.badPercent)
			require.NoError(t, o.Err())
			serve(o, c.alert-c.quiet, c.badPercent)
			require.ErrorIs(t, o.Err(), metrics.ErrBurnRate)
			require.ErrorContains(t, o.Err(), c.want)
			require.InDelta(t, c.badPercent, o.Burn(5*time.Minute), 1e-6)
			serve(o, c.recovery, 0)
			require.NoError(t, o.Err())
		})
	}
}

func TestBudgetReturnsWhenBadEventsLeaveTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, err := metrics.NewObjective(0.99, 24*time.Hour)
		require.NoError(t, err)
		serve(o, 1, 2)
		time.Sleep(23 * time.Hour)
		require.InDelta(t, -1, o.Budget(), 1e-9)
		serve(o, 65, 0)
		require.Equal(t, metrics.ObjectiveMetrics{Good: 6598, Bad: 2, Target: 0.99, Budget: 1}, o.Metrics())
	})
}

func TestNewObjectiveRejectsBadInput(t *testing.T) {
	for _, target := range []float64{0, 1, 99.9, math.NaN()} {
		_, err := metrics.NewObjective(target, 0)
		require.ErrorContains(t, err, "target")
		require.ErrorContains(t, err, "window")
	}
}
