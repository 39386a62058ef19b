package cache

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

type (
	config  = Config[string, string]
	options = Options[string]
	texts   = Cache[string, string]
)

var errDown = errors.New("down")

func open[K comparable, V any](t *testing.T, cfg Config[K, V]) *Cache[K, V] {
	t.Helper()
	c, err := New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// ask starts a Get, and waits until it blocks. The channel gets the value or the text of the error.
func ask(ctx context.Context, c *texts, key string) <-chan string {
	response := make(chan string, 1)
	go func() {
		value, err := c.Get(ctx, key)
		if err != nil {
			value = err.Error()
		}
		response <- value
	}()
	synctest.Wait()
	return response
}

// feed is a load whose values come from the test.
type feed chan string

func (f feed) load(ctx context.Context, _ string) (string, error) {
	select {
	case value := <-f:
		return value, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

func (f feed) loadIgnoringContext(context.Context, string) (string, error) { return <-f, nil }

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// See maypok86/otter#152.
func TestOneLoadRunsForEachKeyAlsoWhenALoadEnds(t *testing.T) {
	var loads atomic.Int64
	keys := testsize.N(2000, 200_000)
	c := open(t, Config[int, int]{MaxEntries: keys, Load: func(_ context.Context, key int) (int, error) {
		loads.Add(1)
		return key + 1, nil
	}})
	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			for key := range keys {
				value, _ := c.Get(t.Context(), key)
				assert.Equal(t, key+1, value)
			}
		})
	}
	readers.Wait()
	require.EqualValues(t, keys, loads.Load())
	require.EqualValues(t, 8*keys, c.Metrics().Hits+c.Metrics().Misses)
}

// See mailgun/groupcache#38.
func TestALoadThatPanicsFailsAllWaiters(t *testing.T) {
	for text, fail := range map[string]func(){"boom": func() { panic("boom") }, "Goexit": runtime.Goexit} {
		synctest.Test(t, func(t *testing.T) {
			steps := make(chan func(), 1)
			c := open(t, config{MaxEntries: 1, Load: func(context.Context, string) (string, error) {
				(<-steps)()
				return "v", nil
			}})
			first, second := ask(t.Context(), c, "k"), ask(t.Context(), c, "k")
			steps <- fail
			require.Contains(t, <-first, text)
			require.Contains(t, <-second, text)
			steps <- func() {}
			require.Equal(t, "v", <-ask(t.Context(), c, "k"))
		})
	}
}

// See bucketeer-io/bucketeer#2552.
func TestALoadEndsOnlyWhenNoCallerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := make(feed)
		c := open(t, config{MaxEntries: 9, Load: f.load})
		ctx, cancel := context.WithCancel(t.Context())
		leaver, stayer := ask(ctx, c, "k"), ask(t.Context(), c, "k")
		ask(ctx, c, "alone")
		cancel()
		synctest.Wait()
		require.Equal(t, "context canceled", <-leaver)
		require.EqualValues(t, 1, c.Metrics().LoadErrors)
		f <- "v"
		require.Equal(t, "v", <-stayer)

		waiter := ask(t.Context(), c, "alone")
		require.NoError(t, c.Close())
		require.Equal(t, errClosed.Error(), <-waiter)
		require.Equal(t, errClosed.Error(), <-ask(t.Context(), c, "k"))
		require.ErrorIs(t, c.Set(t.Context(), "k", "v"), coterie.ErrClosed)
	})
}

// See lakekeeper/lakekeeper#1843 and maypok86/otter#137.
func TestAnOlderLoadNeverStoresAfterAChange(t *testing.T) {
	ctx := t.Context()
	for name, change := range map[string]func(*texts){
		"delete":     func(c *texts) { c.Delete(ctx, "k") },
		"set":        func(c *texts) { c.Set(ctx, "k", "new") },
		"tag":        func(c *texts) { c.DeleteTag("tag") },
		"dependency": func(c *texts) { c.Invalidate("base") },
		"clear":      (*texts).Clear,
	} {
		synctest.Test(t, func(t *testing.T) {
			f := make(feed, 1)
			c := open(t, config{MaxEntries: 9, Load: f.loadIgnoringContext, Options: func(string, string) options {
				return options{Tags: []string{"tag"}, DependsOn: []string{"base"}}
			}})
			before := ask(t.Context(), c, "k")
			change(c)
			later := ask(t.Context(), c, "k")
			f <- "old"
			f <- "new"
			require.Equal(t, "old", <-before, name)
			require.Equal(t, "new", <-later, name)
			require.Equal(t, "new", <-ask(t.Context(), c, "k"), name)
		})
	}
}

func TestDeletesAbortAHungLoadButStarveNoReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := make(feed)
		c := open(t, config{MaxEntries: 9, Load: f.load})
		first := ask(t.Context(), c, "k")
		for range 5 {
			c.Invalidate("k")
			ask(t.Context(), c, "k")
		}
		require.EqualValues(t, 1, c.Metrics().LoadErrors)
		f <- "v"
		require.Equal(t, "v", <-first)
	})
}

func TestAChangeReachesThroughNestedLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, next := make(feed), map[string]string{"page": "user", "user": "row"}
		var c *texts
		c = open(t, config{
			MaxEntries: 9,
			Options:    func(key, _ string) options { return options{DependsOn: []string{next[key]}} },
			Load: func(ctx context.Context, key string) (string, error) {
				if key == "page" {
					return c.Get(ctx, "user")
				}
				return f.load(ctx, key)
			},
		})
		for kept, changed := range []string{"row", "unrelated"} {
			response := ask(t.Context(), c, "page")
			c.Invalidate(changed)
			f <- "v"
			<-response
			require.Equal(t, 2*kept, c.Len())
		}
	})
}

func TestStaleValuesAreServedWhileOneLoadRenews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ctx := make(feed), t.Context()
		c := open(t, config{MaxEntries: 9, TTL: time.Minute, Stale: time.Hour, Load: f.load})
		c.Set(ctx, "k", "old")
		pass(2 * time.Minute)
		require.Equal(t, "oldold", <-ask(ctx, c, "k")+<-ask(ctx, c, "k"))
		pass(time.Second)
		f <- "new"
		synctest.Wait()
		require.Equal(t, "new", <-ask(ctx, c, "k"))
		require.Equal(t, Metrics{Hits: 1, StaleAnswers: 2, Loads: 1, LoadTime: time.Second, Entries: 1}, c.Metrics())

		pass(time.Minute)
		require.Equal(t, "new", <-ask(ctx, c, "k"))
		pass(time.Hour)
		require.EqualValues(t, 1, c.Metrics().LoadErrors, "a hung renewal ends")
		require.Empty(t, ask(ctx, c, "k"), "the value is too old")
	})
}

func TestNotFoundExpiresAndTakesATenth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, Config[int, int]{MaxEntries: 100, NotFoundTTL: time.Second,
			Load: func(context.Context, int) (int, error) { return 0, ErrNotFound }})
		for key := range 90 {
			c.Set(t.Context(), key, key)
		}
		for i := range 400 {
			_, err := c.Get(t.Context(), 100+i/2)
			require.ErrorIs(t, err, ErrNotFound)
		}
		require.EqualValues(t, 200, c.Metrics().Loads)
		require.Equal(t, 100, c.Len())
		pass(2 * time.Second)
		require.Equal(t, 90, c.Len())
	})
}

// The callers of a hot key overlap, so its load always has a waiter. See mailgun/groupcache#30 for the symptom.
func TestAHungLoadDoesNotBlockAHotKeyForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var loads atomic.Int64
		c := open(t, config{MaxEntries: 9, Load: func(ctx context.Context, key string) (string, error) {
			if loads.Add(1) == 1 {
				return feed(nil).load(ctx, key)
			}
			return "v", nil
		}})
		var responses []<-chan string
		for range 6 {
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
			t.Cleanup(cancel)
			responses = append(responses, ask(ctx, c, "k"))
			pass(7 * time.Second)
		}
		require.Equal(t, "v", <-responses[5])
		require.Contains(t, <-responses[4], "Config.LoadTimeout")
	})
}

func TestUnrelatedChangesDiscardNoLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := make(feed)
		c := open(t, config{MaxEntries: 9, Load: f.load, Options: func(key, _ string) options {
			return options{Tags: []string{key}, DependsOn: []string{"base"}}
		}})
		ask(t.Context(), c, "kept")
		ask(t.Context(), c, "outdated")
		c.DeleteTag("outdated")
		for i := range 40_000 {
			c.Invalidate(strconv.Itoa(i))
			c.DeleteTag(strconv.Itoa(i))
		}
		close(f)
		synctest.Wait()
		require.Equal(t, []string{"kept"}, keysOf(c))
	})
}

func TestFailedRenewalsPauseUntilANewValueComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, config{MaxEntries: 9, TTL: time.Second, Stale: time.Hour,
			Load: func(context.Context, string) (string, error) { return "", errDown }})
		for range 2 {
			c.Set(t.Context(), "k", "old")
			require.Empty(t, c.failed)
			before := c.Metrics().Loads
			for range 600 {
				require.Equal(t, "old", <-ask(t.Context(), c, "k"))
				pass(100 * time.Millisecond)
			}
			require.InDelta(t, 15, c.Metrics().Loads-before, 6)
		}
		c.Clear()
		require.Empty(t, c.failed)
	})
}

func TestFailedRenewalsAreLogged(t *testing.T) {
	for want, fail := range map[string]func(ctx context.Context) error{
		"level=WARN.*no currency":            func(context.Context) error { return errors.New("no currency") },
		"level=WARN.*deadline exceeded":      func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		"level=ERROR.*no currency.*_test.go": func(context.Context) error { panic("no currency") },
	} {
		synctest.Test(t, func(t *testing.T) {
			var logged bytes.Buffer
			var loaded atomic.Bool
			log := slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
			load := func(ctx context.Context, _ string) (string, error) {
				if loaded.Swap(true) {
					return "", fail(ctx)
				}
				return "v", nil
			}
			c := open(t, config{MaxEntries: 1, TTL: time.Second, Stale: time.Hour, Load: load, Log: log})
			for range 100 {
				value, err := c.Get(t.Context(), "k")
				require.NoError(t, err)
				require.Equal(t, "v", value)
				time.Sleep(time.Second)
			}
			require.NoError(t, c.Close())
			require.Regexp(t, "^.*"+want+".*\n$", logged.String(), "one line")
		})
	}
}
