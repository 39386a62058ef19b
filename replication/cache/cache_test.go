package cache

import (
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/host"
)

func keysOf(c *texts) []string { return slices.Sorted(maps.Keys(maps.Collect(c.All()))) }

// The table grows and shrinks under its readers. See dgraph-io/ristretto#161.
func TestNoSetIsDroppedUnderLoad(t *testing.T) {
	c := open(t, Config[int, int]{MaxEntries: 4000})
	var writers sync.WaitGroup
	for writer := range 4 {
		writers.Go(func() {
			for range testsize.N(10, 1000) {
				for i := range 1000 {
					key := 1000*writer + i/2
					c.Set(t.Context(), key, i)
					if value, ok := c.GetIfPresent(key); !assert.True(t, ok && value == i) {
						return
					}
				}
				for i := range 500 {
					c.Invalidate(1000*writer + i)
				}
			}
		})
	}
	writers.Wait()
	require.Zero(t, c.Len())
}

// A map without a bound is the oracle. See dgraph-io/ristretto#96.
func TestTheByteBoundHoldsForValuesThatGrow(t *testing.T) {
	for _, policy := range Policies() {
		c, random := open(t, config{MaxBytes: 300, Policy: policy}), rand.New(rand.NewPCG(1, 1))
		values, bases := map[string]string{}, map[string]string{}
		var drop func(string)
		drop = func(key string) {
			delete(values, key)
			delete(bases, key)
			for dependent, base := range bases {
				if base == key {
					drop(dependent)
				}
			}
		}
		for range testsize.N(3000, 300_000) {
			key, value := strconv.Itoa(random.IntN(30)), strings.Repeat("x", random.IntN(1+random.IntN(90)))
			c.GetIfPresent(strconv.Itoa(random.IntN(30)))
			switch drop(key); random.IntN(5) {
			case 0:
				c.Invalidate(key)
			case 1, 2:
				base := strconv.Itoa(random.IntN(30))
				if c.find(base) == nil {
					delete(bases, base) // an evicted key has no links
				}
				values[key], bases[key] = value, base
				c.SetWith(t.Context(), key, value, options{DependsOn: []string{bases[key]}})
			default:
				values[key] = value
				c.Set(t.Context(), key, value)
				require.NotNil(t, c.find(key), "a Set never evicts its own entry")
			}
			bytes := 0
			for key, value := range c.All() {
				if want, ok := values[key]; !ok || want != value {
					t.Fatalf("%s: %q has an old value", policy, key)
				}
				bytes += len(key) + len(value)
			}
			if counted := c.Metrics().Bytes; bytes > 300 || int64(bytes) != counted {
				t.Fatalf("%s: %d bytes, counted as %d", policy, bytes, counted)
			}
		}
		require.NotZero(t, c.Metrics().EvictedBySize)
	}
}

// See dgraph-io/ristretto#329.
func TestExpiredEntriesFreeTheirMemoryWithoutAGet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, Config[int, *[64]byte]{MaxEntries: 5000, TTL: time.Minute})
		var last weak.Pointer[[64]byte]
		for key := range 3000 {
			value := new([64]byte)
			c.SetWith(t.Context(), key, value, Options[int]{Tags: []string{"tag"}})
			c.GetIfPresent(key)
			last = weak.Make(value)
		}
		pass(61 * time.Second)
		runtime.GC()
		require.Nil(t, last.Value())
		require.EqualValues(t, 3000, c.Metrics().EvictedByExpiry)
		require.Len(t, *c.table.buckets.Load(), 1)
		require.Zero(t, c.links)
	})
}

func TestEachKindOfExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := open(t, config{MaxEntries: 9, TTL: 5 * time.Second, IdleTTL: 3 * time.Second}), t.Context()
		c.SetWith(ctx, "0 past", "", options{ExpiresAt: time.Unix(-1<<40, 0)})
		c.SetWith(ctx, "1 own", "", options{TTL: time.Second})
		c.SetWith(ctx, "2 at", "", options{ExpiresAt: time.Now().Add(2 * time.Second)})
		c.Set(ctx, "3 idle", "")
		c.SetWith(ctx, "4 idle later", "", options{TTL: math.MaxInt64})
		c.Set(ctx, "5 used", "")
		want := []string{"1 own", "2 at", "3 idle", "4 idle later", "5 used"}
		for second := range 6 {
			require.ElementsMatch(t, want[second:], keysOf(c))
			_, ok := c.GetIfPresent("5 used")
			require.Equal(t, second < 5, ok)
			if second == 1 {
				c.GetIfPresent("4 idle later")
			}
			pass(time.Second)
		}
		require.Zero(t, c.Len())
	})
}

func TestJitterSpreadsTheExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, Config[int, int]{MaxEntries: 400, TTL: time.Hour, Jitter: 0.5})
		for key := range 400 {
			c.Set(t.Context(), key, key)
		}
		pass(time.Hour)
		require.Equal(t, 400, c.Len())
		pass(15 * time.Minute)
		require.InDelta(t, 200, c.Len(), 120)
		pass(16 * time.Minute)
		require.Zero(t, c.Len())
	})
}

func TestADependencyCycleEnds(t *testing.T) {
	c := open(t, Config[int, int]{
		MaxEntries: 9,
		Load:       func(context.Context, int) (int, error) { return 1, nil },
		Options:    func(key, _ int) Options[int] { return Options[int]{DependsOn: []int{key, (key + 1) % 3}} },
	})
	c.GetMany(t.Context(), []int{0, 1, 2})
	require.Equal(t, 3, c.Len())
	require.NoError(t, c.Delete(t.Context(), 1))
	require.Zero(t, c.Len())
}

func TestAnEntryOverTheCapacityIsReturnedAndNotKept(t *testing.T) {
	large := strings.Repeat("x", 10)
	c := open(t, config{MaxBytes: 10, Load: func(context.Context, string) (string, error) { return large, nil }})
	c.Set(t.Context(), "other", "v")
	c.Set(t.Context(), "k", "v")
	require.NoError(t, c.Set(t.Context(), "k", large))
	value, err := c.Get(t.Context(), "k")
	require.NoError(t, err)
	require.Equal(t, large, value)
	require.Equal(t, []string{"other"}, keysOf(c))
	require.EqualValues(t, 2, c.Metrics().TooLarge)
}

// lastTen is a Local with one slot for each last digit.
type lastTen map[int][2]int

func (l lastTen) Set(key, value int) { l[key%10] = [2]int{key, value} }

func (l lastTen) Get(key int) (int, bool) {
	slot, ok := l[key%10]
	return slot[1], ok && slot[0] == key
}

func (l lastTen) Delete(key int) {
	if _, ok := l.Get(key); ok {
		delete(l, key%10)
	}
}

func (l lastTen) Range(yield func(int, int) bool) {
	for _, slot := range l {
		if !yield(slot[0], slot[1]) {
			return
		}
	}
}

func TestALocalOfTheUserHoldsAndEvictsTheValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local := lastTen{}
		c := open(t, Config[int, int]{
			Local: local, TTL: time.Minute,
			Load:    func(_ context.Context, key int) (int, error) { return -key, nil },
			Options: func(key, _ int) Options[int] { return Options[int]{Tags: []string{strconv.Itoa(key % 2)}} },
		})
		for key := range 1000 {
			c.Set(t.Context(), key, key)
		}
		require.LessOrEqual(t, c.Len(), minPrune)
		values, _ := c.GetMany(t.Context(), []int{999, 988})
		require.Equal(t, map[int]int{999: 999, 988: -988}, values)
		c.DeleteTag("1")
		require.Len(t, maps.Collect(c.All()), 5)
		require.Len(t, local, 5)
		require.NotZero(t, c.Len())
		pass(2 * time.Minute)
		require.Zero(t, c.Len())
		require.Empty(t, local)
	})
}

func TestNewNamesTheWrongField(t *testing.T) {
	for text, cfg := range map[string]Config[int, int]{
		"MaxEntries and MaxBytes are 0": {}, "MaxEntries and MaxBytes are both": {MaxEntries: 1, MaxBytes: 1},
		"TTL is negative": {TTL: -1}, "MaxDelay is negative": {MaxDelay: -1}, "Size": {MaxBytes: 1},
		"Backing": {Write: Behind}, "Write": {Write: 9}, "Jitter": {Jitter: math.NaN()}, "Stale": {Stale: 1},
		"Policy is": {Policy: "best"}, "Policy must be empty": {Policy: LRU, Local: lastTen{}},
		"OnEvict": {OnEvict: func(int, int, Cause) {}, Local: lastTen{}}, "Journal": {Journal: &host.MemoryJournal{}},
	} {
		_, err := New(cfg)
		require.ErrorContains(t, err, "Config."+text)
	}
}

func TestBadArgumentsAreRejected(t *testing.T) {
	c := open(t, Config[float64, int]{MaxEntries: 1})
	require.ErrorContains(t, c.Set(t.Context(), math.NaN(), 1), "not equal to itself")
	require.ErrorContains(t, c.SetWith(t.Context(), 1, 1, Options[float64]{TTL: -1}), "Options.TTL")
	_, err := Simulate[int]("best", 1, nil)
	require.ErrorContains(t, err, "best")
	_, err = Simulate[int](LRU, 0, nil)
	require.ErrorContains(t, err, "size")
}

func TestAHitDoesNotAllocate(t *testing.T) {
	if testsize.Race() {
		t.Skip("the race detector allocates")
	}
	c, ctx := open(t, config{MaxEntries: 1, TTL: time.Hour}), t.Context()
	c.Set(ctx, "k", "v")
	require.Zero(t, testing.AllocsPerRun(1000, func() { c.Get(ctx, "k") }))
}

func TestSimulatePredictsTheCacheAndRanksThePolicies(t *testing.T) {
	zipf, trace := rand.NewZipf(rand.New(rand.NewPCG(1, 1)), 1.01, 1, 10_000), make([]int, 10_000)
	for i := range trace {
		trace[i] = int(zipf.Uint64())
	}
	ratios := map[Policy]float64{}
	for _, policy := range Policies() {
		c := open(t, Config[int, int]{MaxEntries: 100, Policy: policy})
		for _, key := range trace {
			if _, ok := c.GetIfPresent(key); !ok {
				c.Set(t.Context(), key, 0)
			}
		}
		ratios[policy], _ = Simulate(policy, 100, slices.Values(trace))
		require.InDelta(t, ratios[policy], float64(c.Metrics().Hits)/10_000, 0.04, policy)
	}
	for _, policy := range []Policy{TinyLFU, LFU, ARC, S3FIFO, SIEVE} {
		require.Greater(t, ratios[policy], ratios[LRU]+0.05, policy)
	}
	require.Greater(t, ratios[LRU], max(ratios[FIFO], ratios[Random]))
}

func TestTheTableBearsEqualHashes(t *testing.T) {
	var tab table[int, int]
	tab.resize(1)
	for key := range 400 {
		tab.add(&entry[int, int]{Item: item[int, int]{key: key}})
	}
	for key := range 400 {
		require.NotNil(t, tab.get(key, 0))
		tab.remove(tab.get(key, 0))
		require.Nil(t, tab.get(key, 0))
	}
}

// The limits are the best possible ratios, less ten points. See dgraph-io/ristretto#45.
func TestTheDefaultPolicyFollowsMovingKeysAndKeepsALoop(t *testing.T) {
	const size = 400
	random := rand.New(rand.NewPCG(1, 1))
	for name, c := range map[string]struct {
		key  func(request int) int
		best float64
	}{
		"moving":    {func(i int) int { return i/6000*size + random.IntN(300) }, 0.95},
		"sliding":   {func(i int) int { return i/10 + random.IntN(200) }, 0.9},
		"loop":      {func(i int) int { return i % 500 }, 0.8},
		"long loop": {func(i int) int { return i % 1000 }, 0.4},
	} {
		ratio, err := Simulate("", size, func(yield func(int) bool) {
			for i := range 60_000 {
				yield(c.key(i))
			}
		})
		require.NoError(t, err)
		require.Greater(t, ratio, c.best-0.1, name)
	}
}

func TestALargeValueEntersOnlyWhenItIsHotterThanItsVictims(t *testing.T) {
	c := open(t, Config[int, string]{MaxBytes: 2000, Load: func(_ context.Context, key int) (string, error) {
		if key < 0 {
			return strings.Repeat("x", 1500), nil
		}
		return strings.Repeat("x", 10), nil
	}})
	for i := range 5 * 200 {
		c.Get(t.Context(), i%200)
	}
	value, _ := c.Get(t.Context(), -1)
	require.Len(t, value, 1500)
	require.Equal(t, 200, c.Len())
	for range 15 {
		c.Get(t.Context(), -1)
	}
	require.NotNil(t, c.find(-1))
}

// The table shrinks under the loop.
func TestLoopMayDeleteAndUpdate(t *testing.T) {
	c := open(t, Config[int, int]{MaxEntries: 4000})
	rapid.Check(t, func(t *rapid.T) {
		c.Clear()
		set := func(key int) { c.Set(t.Context(), key, key) }
		keys := make([]int, rapid.IntRange(0, 200).Draw(t, "keys"))
		for i := range keys {
			keys[i] = i
			set(i)
		}
		habittest.Range(t, habittest.Loop[int]{Keys: keys, All: habittest.Keys(c.All()), Remove: c.Invalidate, Update: set, Snapshot: true})
	})
}
