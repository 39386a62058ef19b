package fleet

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

func TestAValueCrossesASlowLinkOnce(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	for _, maxBytes := range []int64{1 << 10, 1 << 22} { // the home cannot or can keep the value
		w := newWorld(t, sim.Config{}, CoreConfig{MaxBytes: maxBytes, HotAfter: 2})
		key, open := w.keyAt("a"), 200
		w.watched, w.database[key] = nil, large
		w.jobTime = func() time.Duration { return lease }
		require.NoError(t, w.SetLink("a", "b", sim.Link{Latency: sim.Fixed(lease)}))
		for range open {
			w.start("b", kindGet, key, "", func(r Result) {
				require.Len(t, r.Value, len(large))
				open--
			})
			w.run(lease / 200)
		}
		require.NoError(t, w.RunUntil(func() bool { return open == 0 }, 3*lease))
		require.EqualValues(t, 1, w.Stats().Bytes>>20)
		w.write("b", kindSet, key, large)
		require.EqualValues(t, 2, w.Stats().Bytes>>20)
	}
}

func TestALostValueTravelsAgain(t *testing.T) {
	for _, cut := range [][2]coterie.NodeID{{"a", "b"}, {"b", "a"}} {
		for _, op := range []kind{kindGet, kindSet} {
			w := newWorld(t, sim.Config{}, CoreConfig{})
			key := w.keyAt("a")
			w.Cut(cut[0], cut[1])
			w.After(lease/20, w.Heal)
			require.Less(t, w.write("b", op, key, "1"), lease/3)
		}
	}
}

func TestAGetSharesNoValueFromBeforeAWrite(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{HotAfter: -1})
	key, first := w.keyAt("a"), ""
	require.NoError(t, w.SetLink("a", "b", sim.Link{Latency: sim.Fixed(lease / 10)}))
	w.start("b", kindGet, key, "", func(r Result) { first = string(r.Value) })
	w.run(lease / 50)
	w.write("c", kindSet, key, "1")
	require.Empty(t, first)
	w.expect(key, "1", "b")
	require.Equal(t, "0", first)
}

func TestAFetchOutlivesItsCallerOnlyForItsFollowers(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key, b := w.keyAt("a"), w.node("b")
	w.Do("b", func(now time.Time, _ coterie.Core) {
		fetcher, follower := b.Get(now, key), b.Get(now, key)
		b.Cancel(fetcher)
		require.Len(t, b.calls.open, 2)
		b.Cancel(follower)
		require.Empty(t, b.calls.open)
		fetcher = b.Get(now, key)
		w.After(lease/1000, func() { b.Cancel(fetcher) })
	})
	w.expect(key, "0", "b")
	require.Empty(t, b.reading)
}

func TestALargeColdValueDisplacesNoHotValues(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{MaxBytes: 30 * entryBytes})
	for range 20 {
		key := w.keyAt("a")
		w.expect(key, "0", "a")
	}
	hot := w.watched
	large := w.keyAt("a")
	for _, key := range slices.Repeat(hot, 3) {
		w.expect(key, "0", "a")
	}
	w.database[large] = strings.Repeat("x", 15*entryBytes)
	w.expect(large, w.database[large], "a")
	require.Equal(t, len(hot), w.node("a").Metrics().Entries)
}
