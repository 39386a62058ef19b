package cache

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

// searched is a Local that counts the calls of Range.
type searched struct {
	lastTen
	ranges int
}

func (s *searched) Range(yield func(int, int) bool) {
	s.ranges++
	s.lastTen.Range(yield)
}

func TestRareSearchOfALocalKeepsItsValuesAndMissingKeys(t *testing.T) {
	local, loads := &searched{lastTen: lastTen{}}, 0
	c := open(t, Config[int, int]{Local: local, NotFoundTTL: time.Hour, Load: func(context.Context, int) (int, error) {
		loads++
		return 0, ErrNotFound
	}})
	for key := range 2 * minPrune {
		require.NoError(t, c.Set(t.Context(), key, key))
		value, _ := c.GetIfPresent(key)
		require.Equal(t, key, value)
		_, err := c.Get(t.Context(), -1)
		require.ErrorIs(t, err, ErrNotFound)
	}
	require.Equal(t, 1, loads)
	require.Equal(t, 3, local.ranges, "at the first write, and each time that the entries reach minPrune")
}

func TestMissingKeyIsNoValueForOnEvict(t *testing.T) {
	c := open(t, config{
		MaxEntries: 100, NotFoundTTL: time.Hour,
		Load:    func(context.Context, string) (string, error) { return "", ErrNotFound },
		OnEvict: func(key, _ string, _ Cause) { t.Errorf("%s is reported", key) },
	})
	_, err := c.Get(t.Context(), "k")
	require.ErrorIs(t, err, ErrNotFound)
	c.Invalidate("k")
	require.EqualValues(t, 1, c.Metrics().EvictedByDelete)
}

func TestLoadedValueBeyondTheCapacityIsServedAndCounted(t *testing.T) {
	large := strings.Repeat("v", 2000)
	c := open(t, config{MaxBytes: 1000, Load: func(context.Context, string) (string, error) { return large, nil }})
	require.NoError(t, c.Set(t.Context(), "small", "v"))
	value, err := c.Get(t.Context(), "large")
	require.NoError(t, err)
	require.Equal(t, large, value)
	require.EqualValues(t, 1, c.Metrics().TooLarge)
	require.Equal(t, []string{"small"}, keysOf(c))
}

func TestTagLeavesWithItsLastEntry(t *testing.T) {
	c := open(t, config{MaxEntries: 9})
	require.NoError(t, c.SetWith(t.Context(), "other", "v", options{Tags: []string{"stays"}}))
	for i := range 100 {
		require.NoError(t, c.SetWith(t.Context(), "k", "v", options{Tags: []string{strconv.Itoa(i)}}))
	}
	require.Len(t, c.links.dependents, 2)
}

func TestRenewalsOfStaleValuesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := make(feed)
		c := open(t, config{MaxEntries: 2 * maxRenewals, TTL: time.Second, Stale: time.Hour, Load: source.load})
		var keys []string
		for i := range maxRenewals + 10 {
			keys = append(keys, strconv.Itoa(i))
			require.NoError(t, c.Set(t.Context(), keys[i], "old"))
		}
		pass(2 * time.Second)
		values, err := c.GetMany(t.Context(), keys)
		require.NoError(t, err)
		require.Len(t, values, len(keys))
		close(source)
		synctest.Wait()
		require.EqualValues(t, maxRenewals, c.Metrics().Loads)
	})
}

func TestFailedRenewalOfAReplacedValueDelaysNoRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := make(chan error, 1)
		c := open(t, config{MaxEntries: 9, TTL: time.Millisecond, Stale: time.Hour, Load: func(context.Context, string) (string, error) {
			return "loaded", <-results
		}})
		require.NoError(t, c.Set(t.Context(), "k", "first"))
		pass(2 * time.Millisecond)
		require.Equal(t, "first", <-ask(t.Context(), c, "k"))
		require.NoError(t, c.Set(t.Context(), "k", "second"))
		results <- errDown
		pass(2 * time.Millisecond)
		close(results)
		require.Equal(t, "second", <-ask(t.Context(), c, "k"))
		require.Equal(t, "loaded", <-ask(t.Context(), c, "k"))
	})
}

// fragile is a Local that panics at one call.
type fragile struct {
	lastTen
	calls int // until the panic
}

func (f *fragile) count() {
	if f.calls--; f.calls == 0 {
		panic(habittest.ErrPanic)
	}
}

func (f *fragile) Get(key int) (int, bool) { f.count(); return f.lastTen.Get(key) }
func (f *fragile) Set(key, value int)      { f.count(); f.lastTen.Set(key, value) }
func (f *fragile) Delete(key int)          { f.count(); f.lastTen.Delete(key) }

func TestAPanicOfALocalLeavesNoOutdatedValue(t *testing.T) {
	for _, mode := range []WriteMode{Through, Behind, Around} {
		for call := 1; call <= 3; call++ { // the two dependents, and the key
			synctest.Test(t, func(t *testing.T) {
				local := &fragile{lastTen: lastTen{}}
				c := open(t, Config[int, int]{
					Local: local, Write: mode, Backing: &rows{values: map[int]int{0: 1, 1: 1, 2: 1}},
					Options: func(key, _ int) Options[int] { return Options[int]{DependsOn: []int{key - 1}} },
				})
				_, err := c.GetMany(t.Context(), []int{0, 1, 2})
				require.NoError(t, err)
				local.calls = call
				require.True(t, habittest.Survive(func() { c.Set(t.Context(), 0, 2) }))
				require.Zero(t, c.Len())
				value, err := c.Get(t.Context(), 0)
				require.NoError(t, err)
				require.Equal(t, 2, value)
			})
		}
	}
}

func TestAPanicOfALocalLeavesNoLoadThatNeverRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local := &fragile{lastTen: lastTen{}}
		c := open(t, Config[int, int]{
			Local: local, TTL: time.Second, Stale: time.Hour, Backing: &rows{values: map[int]int{1: 10, 2: 20}},
		})
		require.NoError(t, c.Set(t.Context(), 2, 20))
		time.Sleep(time.Minute)
		local.calls = 1
		require.True(t, habittest.Survive(func() { c.GetMany(t.Context(), []int{1, 2}) }))
		value, err := c.Get(t.Context(), 1)
		require.NoError(t, err)
		require.Equal(t, 10, value)
	})
}
