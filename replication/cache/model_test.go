package cache

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

const (
	modelTTL   = 4 * time.Second
	modelStale = 2500 * time.Millisecond // steps are whole seconds apart, so none falls between an expiry and its sweep
)

// modelEntry has one tag and one dependency. Both follow from the value, so that loads have them too.
type modelEntry struct {
	value   int
	expires time.Time
}

func modelOptions(_, value int) Options[int] {
	options := Options[int]{Tags: []string{strconv.Itoa(value % 3)}}
	if value%2 == 0 {
		options.DependsOn = []int{value / 2 % 6}
	}
	return options
}

// model is a cache as a map that every operation searches. It leaves the choice of victims to the policy, and learns them
// from OnEvict. The store is a second map.
type model struct {
	entries map[int]modelEntry
	rows    map[int]int
}

// drop removes the entries that match, and then their dependents.
func (m *model) drop(match func(Options[int]) bool) {
	for key, e := range m.entries {
		if match(modelOptions(key, e.value)) {
			m.invalidate(key)
		}
	}
}

func (m *model) invalidate(key int) {
	delete(m.entries, key)
	m.drop(func(o Options[int]) bool { return slices.Contains(o.DependsOn, key) })
}

// get returns the response of a Get, and performs its load.
func (m *model) get(key int) (value int, found bool) {
	old, cached := m.entries[key]
	if cached && time.Now().Before(old.expires) {
		return old.value, true
	}
	value, found = m.rows[key]
	if cached && (!found || !sameLinks(old.value, value)) {
		m.invalidate(key)
	}
	if found {
		m.entries[key] = modelEntry{value, time.Now().Add(modelTTL)}
	}
	if cached {
		return old.value, true
	}
	return value, found
}

func sameLinks(a, b int) bool {
	x, y := modelOptions(0, a), modelOptions(0, b)
	return slices.Equal(x.sources(), y.sources())
}

// rows is a Backing in memory.
type rows struct {
	mu     sync.Mutex
	values map[int]int
}

func (r *rows) Load(context.Context, []int) (map[int]int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.values), nil
}

func (r *rows) Store(_ context.Context, values map[int]int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.values, values)
	return nil
}

func (r *rows) Delete(_ context.Context, keys []int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.values, func(key, _ int) bool { return slices.Contains(keys, key) })
	return nil
}

// modelRun is a Cache beside its model.
type modelRun struct {
	model
	cache *Cache[int, int]
	store *rows
	mode  WriteMode

	mu      sync.Mutex
	victims map[int]int // evicted by size since the last check
}

func (r *modelRun) step(t *rapid.T) {
	ctx, key, value := context.Background(), rapid.IntRange(0, 5).Draw(t, "key"), rapid.IntRange(0, 35).Draw(t, "value")
	switch rapid.SampledFrom([]string{"get", "get", "get", "set", "set", "delete", "invalidate", "tag", "row", "wait"}).Draw(t, "op") {
	case "get":
		want, found := r.get(key)
		got, err := r.cache.Get(ctx, key)
		require.Equal(t, found, err == nil, err)
		require.Equal(t, want, got)
	case "set":
		require.NoError(t, r.cache.Set(ctx, key, value))
		if r.invalidate(key); r.mode != Around {
			r.entries[key] = modelEntry{value, time.Now().Add(modelTTL)}
		}
		if r.mode != Aside {
			r.rows[key] = value
		}
	case "delete":
		require.NoError(t, r.cache.Delete(ctx, key))
		if r.invalidate(key); r.mode != Aside {
			delete(r.rows, key)
		}
	case "invalidate":
		r.cache.Invalidate(key)
		r.invalidate(key)
	case "tag":
		r.cache.DeleteTag(strconv.Itoa(key))
		r.drop(func(o Options[int]) bool { return o.Tags[0] == strconv.Itoa(key) })
	case "row": // another process writes to the store
		r.store.Store(ctx, map[int]int{key: value})
		r.rows[key] = value
	case "wait":
		time.Sleep(time.Duration(key+1) * time.Second)
	}
}

func (r *modelRun) check(t *rapid.T, capacity int) {
	time.Sleep(time.Second)
	require.NoError(t, r.cache.Flush(context.Background()))
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	require.LessOrEqual(t, len(r.victims), max(len(r.entries)-capacity, 0), "only a full cache evicts")
	for key, value := range r.victims {
		require.Equal(t, r.entries[key].value, value)
		r.invalidate(key)
	}
	clear(r.victims)
	fresh := map[int]int{}
	for key, e := range r.entries {
		if !time.Now().Before(e.expires.Add(modelStale)) {
			r.invalidate(key)
		}
	}
	for key, e := range r.entries {
		if time.Now().Before(e.expires) {
			fresh[key] = e.value
		}
	}
	require.Equal(t, fresh, maps.Collect(r.cache.All()))
	require.Equal(t, len(r.entries), r.cache.Len())
	require.LessOrEqual(t, r.cache.Len(), capacity)
	require.Equal(t, r.rows, r.store.values)
}

func TestTheCacheAgreesWithItsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			r := &modelRun{
				model: model{map[int]modelEntry{}, map[int]int{}}, store: &rows{values: map[int]int{}},
				mode: WriteMode(rapid.IntRange(0, int(Around)).Draw(t, "mode")), victims: map[int]int{},
			}
			cfg := Config[int, int]{
				MaxEntries: rapid.IntRange(1, 7).Draw(t, "capacity"), Policy: rapid.SampledFrom(Policies()).Draw(t, "policy"),
				TTL: modelTTL, Stale: modelStale, Options: modelOptions, Backing: r.store, Write: r.mode,
				OnEvict: func(key, value int, cause Cause) {
					r.mu.Lock()
					defer r.mu.Unlock()
					if cause == BySize {
						r.victims[key] = value
					}
				},
			}
			var err error
			r.cache, err = New(cfg)
			require.NoError(t, err)
			defer r.cache.Close()
			for range rapid.IntRange(1, 80).Draw(t, "steps") {
				r.step(t)
				r.check(t, cfg.MaxEntries)
			}
		})
	})
}
