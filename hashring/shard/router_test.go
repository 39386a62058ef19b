package shard

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func routerOf(stored **Map) *Router {
	return must(NewRouter(context.Background(), func(context.Context) (*Map, error) { return *stored, nil }))
}

// tikv/tikv#8558: a range with many changes of owners displaced a later range with the same bounds.
func TestBoundsAreComparedBeforeOwners(t *testing.T) {
	first := must(must(NewRanges("a")).Split("m"))
	old := moved(moved(first, "x", "b"), "x", "a")
	later := must(must(old.Merge(2, 3)).Split("m"))
	r := routerOf(&first)
	require.True(t, r.Learn(old.Shards()))
	require.True(t, r.Learn(later.Shards()))
	late := old.Locate("x")
	late.Epoch += 100
	require.False(t, r.Learn([]Shard{old.Locate("x"), late}))
	require.Equal(t, later.Locate("x"), r.Locate("x"))
}

func TestRouterKeepsTheNewestShardOfEachKey(t *testing.T) {
	testsize.Checks(t, 100, 5000)
	rapid.Check(t, func(t *rapid.T) {
		maps, _ := history(t, rapid.Bool().Draw(t, "list"))
		r, want := routerOf(&maps[0]), slices.Repeat(maps[0].Shards(), len(keys))
		for range 20 {
			s, risen := rapid.SampledFrom(rapid.SampledFrom(maps).Draw(t, "map").Shards()).Draw(t, "shard"), false
			learned := r.Learn([]Shard{s})
			for i, key := range keys {
				if s.Contains(key) && s.Epoch > want[i].Epoch {
					want[i], risen = s, true
				}
				require.Equal(t, want[i], r.Locate(key))
			}
			require.Equal(t, risen, learned)
		}
	})
}

// OpenTSDB/asynchbase#65, tikv/client-java#305. The client and each owner have any map of the history.
func TestClientNeverLoops(t *testing.T) {
	testsize.Checks(t, 100, 5000)
	rapid.Check(t, func(t *rapid.T) {
		maps, _ := history(t, rapid.Bool().Draw(t, "list"))
		draw := func() *Map { return rapid.SampledFrom(maps).Draw(t, "map") }
		stored, owners := draw(), map[coterie.NodeID]*Map{"a": draw(), "b": draw()}
		r := routerOf(&stored)
		stored = maps[len(maps)-1]
		for _, key := range keys {
			var last Shard
			err := r.Do(t.Context(), key, func(s Shard) error {
				require.Greater(t, s.Epoch, last.Epoch)
				last = s
				return owners[s.Owners[0]].Check(s.Owners[0], s.Ref, key)
			})
			if stale := new(StaleError); err != nil {
				require.ErrorAs(t, err, &stale)
				require.True(t, stale.Behind)
				require.Equal(t, stored.Locate(key), last)
			}
		}
	})
}

func TestOneRejectionTeachesBothHalves(t *testing.T) {
	old := must(NewRanges("a"))
	m, r, stale := must(old.Split("\xff")), routerOf(&old), new(StaleError)
	require.NoError(t, json.Unmarshal(must(json.Marshal(m.Check("a", r.Locate("x").Ref, "x"))), stale))
	require.Equal(t, &StaleError{Shards: m.Shards()}, stale)
	require.True(t, r.Learn(stale.Shards))
	require.Equal(t, Metrics{Epoch: 2, Learned: 1, Maps: 1}, r.Metrics())
}

// pingcap/tiflow#684. The map changes between the parts of the scan.
func TestScanReturnsExactlyItsRange(t *testing.T) {
	testsize.Checks(t, 200, 5000)
	rapid.Check(t, func(t *rapid.T) {
		maps, _ := history(t, false)
		within := func(from, to string) []string {
			return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return key < from || to != "" && key >= to })
		}
		m, start, end, got := maps[0], rapid.SampledFrom(keys).Draw(t, "start"), rapid.SampledFrom(keys).Draw(t, "end"), []string{}
		err := routerOf(&m).Scan(t.Context(), start, end, func(s Shard, from, to string) error {
			maps = maps[rapid.IntRange(0, len(maps)-1).Draw(t, "changes"):]
			m = maps[0]
			if err := m.Check(s.Owners[0], s.Ref, from); err != nil {
				return err
			}
			require.Subset(t, within(s.Start, s.End), within(from, to))
			got = append(got, within(from, to)...)
			return nil
		})
		require.Equal(t, end != "" && start > end, err != nil)
		require.Equal(t, within(start, end), got)
	})
}

func TestRouterRejectsOlderAndForeignMaps(t *testing.T) {
	old, foreign := must(NewRanges("a")), sampleRanges()
	m, r := must(old.Split("m")), routerOf(&old)
	require.NoError(t, r.Update(m))
	require.ErrorIs(t, r.Update(old), ErrOlder)
	require.ErrorIs(t, r.Update(foreign), ErrForeign)
	require.Error(t, r.Update(new(Map)))
	require.False(t, r.Learn(foreign.Shards()))
	require.EqualValues(t, 4, r.Metrics().Ignored)
	require.ErrorIs(t, r.Do(t.Context(), "a", func(s Shard) error { return foreign.Check("a", s.Ref, "a") }), ErrForeign)
	require.Equal(t, m.Locate("x"), r.Locate("x"))
	require.ErrorContains(t, routerOf(new(sampleList())).Scan(t.Context(), "", "", nil), "list")
}

func TestConcurrentCallsShareOneRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, responses := sampleRanges(), make(chan error, 1)
		responses <- nil
		r := must(NewRouter(t.Context(), func(context.Context) (*Map, error) { return m, <-responses }))
		for range 10 {
			go func() { assert.NoError(t, r.Refresh(t.Context())) }()
			synctest.Wait()
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, r.Refresh(ended), context.Canceled)
		require.ErrorIs(t, r.Do(ended, "a", nil), context.Canceled)
		responses <- nil // This read began before nine of the calls.
		responses <- nil
		synctest.Wait()
		require.EqualValues(t, 3, r.Metrics().Maps)
		responses <- io.EOF
		require.ErrorIs(t, r.Do(t.Context(), "a", func(Shard) error { return new(StaleError) }), io.EOF)
	})
}

func TestReadCountsAlthoughARejectionOvertakesIt(t *testing.T) {
	stored := sampleRanges()
	r := routerOf(&stored)
	stored = moved(stored, "e", "c")
	newest := must(stored.Split("b"))
	r.Learn([]Shard{newest.Locate("b")})
	require.NoError(t, r.Refresh(t.Context()))
	require.Equal(t, []Shard{newest.Locate("b"), newest.Locate("e")}, []Shard{r.Locate("b"), r.Locate("e")})
}

func TestLongScanReadsTheMap(t *testing.T) {
	m := must(NewRanges("a"))
	r := routerOf(&m)
	for i := range 200 {
		m = must(m.Split(fmt.Sprint(i)))
	}
	require.NoError(t, r.Scan(t.Context(), "", "", func(s Shard, from, _ string) error { return m.Check("a", s.Ref, from) }))
	require.Equal(t, Metrics{Epoch: 201, Learned: scanRejections, Maps: 2}, r.Metrics())
}

func TestOlderReadIsAnErrorUnlessAnUpdateOvertookIt(t *testing.T) {
	old := sampleRanges()
	r := routerOf(&old)
	read := r.read
	r.read = func(context.Context) (*Map, error) { return old, r.Update(must(old.Split("b"))) }
	require.NoError(t, r.Refresh(t.Context()))
	r.read = read
	require.ErrorIs(t, r.Refresh(t.Context()), ErrOlder)
}
