package clock_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
)

func startOf(year int) func() time.Time {
	return func() time.Time { return time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC) }
}

func newIDs(t *testing.T, cfg clock.HLCConfig, lease func() error) *clock.IDs {
	hlc, err := clock.NewHLC(cfg)
	require.NoError(t, err)
	ids, err := clock.NewIDs(clock.IDsConfig{Clock: hlc, Worker: clock.MaxWorker, Lease: lease})
	require.NoError(t, err)
	return ids
}

func ExampleIDs() {
	hlc, _ := clock.NewHLC(clock.HLCConfig{Now: func() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }})
	ids, _ := clock.NewIDs(clock.IDsConfig{Clock: hlc, Worker: 7})
	id, _ := ids.Next()
	text, _ := json.Marshal(id)
	fmt.Println(string(text), id.Worker(), id.Time())
	// Output: "132271570944028672" 7 2026-01-01 00:00:00 +0000 UTC
}

// bwmarrin/snowflake#20.
func TestIDsNeverRepeatWhenTheClockGoesBackAcrossRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wall := startOf(2030)()
		cfg := clock.HLCConfig{Now: func() time.Time { return wall }, Window: time.Millisecond}
		cfg.Persist = func(upper clock.Timestamp) error {
			cfg.Floor = upper
			return nil
		}
		var last clock.ID
		for _, count := range []int{1, 20_000, 1, 1, 5000, 1} {
			ids := newIDs(t, cfg, nil)
			for range count {
				wall = wall.Add(-time.Second)
				id, err := ids.Next()
				if err != nil || id <= last || id.Worker() != clock.MaxWorker {
					t.Fatalf("id %v after %v: %v", id, last, err)
				}
				last = id
			}
		}
	})
}

func TestIDsAreUniqueAmongGoroutines(t *testing.T) {
	ids := newIDs(t, clock.HLCConfig{Now: startOf(2030)}, nil)
	all := make([]clock.ID, 20_000)
	var wg sync.WaitGroup
	for part := range slices.Chunk(all, 5000) {
		wg.Go(func() {
			for i := range part {
				part[i], _ = ids.Next()
			}
		})
	}
	wg.Wait()
	slices.Sort(all)
	require.Positive(t, all[0])
	require.Equal(t, 20_000, len(slices.Compact(all)))
}

func TestIDsStopWithoutALeaseOrAPersistedBound(t *testing.T) {
	lost := errors.New("lost")
	_, err := newIDs(t, clock.HLCConfig{Now: startOf(2030)}, func() error { return lost }).Next()
	require.ErrorIs(t, err, lost)

	var disk error
	persist := func(clock.Timestamp) error { return disk }
	hlc, err := clock.NewHLC(clock.HLCConfig{Now: startOf(2030), Window: time.Millisecond, Persist: persist})
	require.NoError(t, err)
	ids, err := clock.NewIDs(clock.IDsConfig{Clock: hlc})
	require.NoError(t, err)
	disk = lost
	for range 4097 {
		_, err = ids.Next()
	}
	require.ErrorIs(t, err, clock.ErrNotPersisted)
	require.False(t, hlc.Now().IsZero(), "the clock keeps its reserve for other users")
}

func TestIDsRejectBadInput(t *testing.T) {
	for year, want := range map[int]error{2024: clock.ErrIDRange, 2094: nil, 2095: clock.ErrIDRange} {
		_, err := newIDs(t, clock.HLCConfig{Now: startOf(year)}, nil).Next()
		require.ErrorIs(t, err, want)
	}
	_, err := clock.NewIDs(clock.IDsConfig{Clock: new(clock.HLC), Worker: 1024})
	require.ErrorContains(t, err, "Worker")
	var id clock.ID
	require.NoError(t, json.Unmarshal([]byte(`"9223372036854775807"`), &id))
	for _, text := range []string{`"-1"`, `"9223372036854775808"`, `""`, `12`} {
		require.Error(t, json.Unmarshal([]byte(text), &id))
	}
	require.Equal(t, "9223372036854775807", id.String())
}
