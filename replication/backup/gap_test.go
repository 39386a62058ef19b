package backup_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/backup"
)

// counters is a store of two numbers that rise apart. A backup shows only the position.
type counters struct{ position, other uint64 }

func (c *counters) Freeze(context.Context) (backup.View, error) { return new(*c), nil }
func (*counters) Close() error                                  { return nil }

func (c *counters) Write(_ context.Context, _ uint64, w io.Writer) (uint64, error) {
	_, err := fmt.Fprintln(w, c.position, c.other)
	return c.position, err
}

func (c *counters) Restore(_ context.Context, r io.Reader, gap uint64) error {
	if gap > 1<<60 {
		return coterie.ErrTooLarge
	}
	_, err := fmt.Fscanln(r, &c.position, &c.other)
	c.position, c.other = c.position+gap, c.other+gap
	return err
}

func (f directory) notes() []string {
	return slices.DeleteFunc(must(f.files.Names()), func(name string) bool { return !strings.HasSuffix(name, ".restored") })
}

// The newest store works at any rate up to the limit. Former stores give out a few numbers, and still take backups.
func TestEachRestoreContinuesAboveAllEarlierStores(t *testing.T) {
	testsize.Checks(t, 40, 6000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			f, stores := newDirectory(), []*counters{{1, 1}}
			take := func(s *counters) { must(f.TakeFull(t.Context(), sources{"a": s})) }
			take(stores[0])
			t.Repeat(map[string]func(*rapid.T){
				"work": func(t *rapid.T) {
					d := rapid.SampledFrom([]time.Duration{time.Second, time.Hour, 1000 * time.Hour}).Draw(t, "time")
					rate := rapid.SampledFrom([]uint64{0, 1, uint64(d.Microseconds())})
					time.Sleep(d)
					for _, s := range stores[:len(stores)-1] {
						s.position, s.other = s.position+1, s.other+1000
					}
					s := stores[len(stores)-1]
					s.position, s.other = s.position+rate.Draw(t, "positions"), s.other+rate.Draw(t, "others")
				},
				"take":  func(t *rapid.T) { take(rapid.SampledFrom(stores).Draw(t, "store")) },
				"prune": func(t *rapid.T) { require.NoError(t, f.Prune(t.Context(), 3)) },
				"restore": func(t *rapid.T) {
					restored := new(counters)
					require.NoError(t, f.Restore(t.Context(), rapid.SampledFrom(must(f.List())).Draw(t, "backup"), backup.Into{"a": restored}))
					for _, s := range stores {
						require.Greater(t, restored.position, s.position)
						require.Greater(t, restored.other, s.other)
					}
					stores = append(stores, restored)
					require.Len(t, f.notes(), 1)
				},
			})
		})
	})
}

func TestDrillsRaiseTheGapOnlyAsTimeDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const weeks, week = 52, 7 * 24 * time.Hour
		f, live, drill := newDirectory(), new(counters), new(counters)
		for range weeks {
			live.position += 1_000_000
			time.Sleep(week)
			require.NoError(t, f.Restore(t.Context(), must(f.TakeFull(t.Context(), sources{"a": live})), backup.Into{"a": drill}))
		}
		require.InEpsilon(t, (weeks * week).Microseconds(), drill.position, 0.05)

		require.NoError(t, f.Restore(t.Context(), must(f.TakeFull(t.Context(), sources{"a": drill})), backup.Into{"a": live}))
		require.Equal(t, drill.position+backup.DefaultGap, live.position, "this backup contains the earlier gaps")
	})
}

func TestOwnGapsCountUnlessTheTargetRejectsThem(t *testing.T) {
	f, first, second := newDirectory(), new(counters), new(counters)
	id := must(f.Take(t.Context(), sources{"a": &counters{1, 1}}))
	require.NoError(t, f.RestoreWithGap(t.Context(), id, backup.Into{"a": first}, 1<<50))
	require.NoError(t, f.RestoreWithGap(t.Context(), id, backup.Into{"a": second}, 7))
	require.EqualValues(t, 8, second.position)
	require.ErrorIs(t, f.RestoreWithGap(t.Context(), id, backup.Into{"a": second}, 1<<61), coterie.ErrTooLarge)
	client, _ := newKV(kv.Config{})
	keys := must(f.Take(t.Context(), sources{"a": client}))
	require.Error(t, f.RestoreWithGap(t.Context(), keys, backup.Into{"a": client}, 1<<63-1))
	require.NoError(t, f.Restore(t.Context(), id, backup.Into{"a": second}))
	require.Greater(t, second.position, first.position)
	require.Less(t, second.position, 2*first.position)
}

func TestRevisionsRiseThroughAnySequenceOfRestores(t *testing.T) {
	byClientAndByDriver(t, func(t *testing.T, way func(*cluster) sourceAndTarget) {
		f, c := newDirectory(), startKV(t, "a")
		revision := func() uint64 { return must(c.client(t).Put(t.Context(), "k", nil)) }
		previous, last := c, revision()
		restore := func(id backup.ID) {
			c = startKV(t, "a")
			require.NoError(t, f.Restore(t.Context(), id, backup.Into{"a": way(c)}))
			next := revision()
			require.Greater(t, next, last)
			last = next
		}
		take := func(from *cluster) backup.ID { return must(f.Take(t.Context(), sources{"a": way(from)})) }
		first := take(c)
		time.Sleep(time.Hour)
		restore(first)
		restore(take(c))
		restore(first)
		restore(take(previous))
	})
}

func TestRestoresDoNotPutATimedStoreFurtherAhead(t *testing.T) {
	f, _, _ := twoBackups(t)
	f.restored(t, 2, "a")
	require.NoError(t, f.Restore(t.Context(), 2, backup.Into{"a": struct{ backup.Target }{newMVCC()}}))
	require.Empty(t, f.notes())
}

func TestNoteThatLeavesNoRoomIsNamed(t *testing.T) {
	f := newDirectory()
	id := must(f.Take(t.Context(), sources{"a": &counters{1, 1}}))
	require.NoError(t, f.RestoreWithGap(t.Context(), id, backup.Into{"a": new(counters)}, 7))
	edited := strings.Replace(f.notes()[0], "-7-", "-9000000000000000000-", 1)
	f.put(edited, nil)
	require.ErrorContains(t, f.Restore(t.Context(), id, backup.Into{"a": new(counters)}), edited)
}
