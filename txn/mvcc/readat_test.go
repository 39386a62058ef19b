package mvcc

import (
	"context"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/txn"
)

func timeOf(t *testing.T, s *Store) clock.Timestamp {
	t.Helper()
	now, err := s.Now(ctx)
	require.NoError(t, err)
	return now
}

func valueAt(t *testing.T, s *Store, at clock.Timestamp, key string) string {
	t.Helper()
	tx, err := s.ReadAt(ctx, at)
	require.NoError(t, err)
	defer tx.Abort(ctx, "")
	value, _ := tx.Get(key)
	return string(value)
}

// agreeOnTime prepares a write of the key id on the stores, and returns the commit time.
func agreeOnTime(t *testing.T, id txn.ID, stores ...*Store) (at clock.Timestamp) {
	t.Helper()
	for _, s := range stores {
		prepare(t, s, id, func(tx *Tx) { require.NoError(t, tx.Put(string(id), []byte("yes"))) })
		proposed, err := s.ProposeTime(ctx, id)
		require.NoError(t, err)
		at.Time = max(at.Time, proposed.Time)
	}
	return at
}

func commitWithTime(t *testing.T, id txn.ID, at clock.Timestamp, stores ...*Store) {
	t.Helper()
	for _, s := range stores {
		require.NoError(t, s.SetCommitTime(ctx, id, at))
		require.NoError(t, s.Commit(ctx, id))
	}
}

func forASecond(t *testing.T) context.Context {
	t.Helper()
	short, cancel := context.WithTimeout(ctx, time.Second)
	t.Cleanup(cancel)
	return short
}

// skewedStore has a clock that is off by offset, and claims an error of at most 5 ms.
func skewedStore(t *testing.T, offset time.Duration) *Store {
	t.Helper()
	c, err := clock.NewIntervalClock(clock.IntervalConfig{})
	require.NoError(t, err)
	mid, bound := time.Now().Add(offset), 5*time.Millisecond
	require.NoError(t, c.Sync(time.Now(), clock.Interval{Earliest: mid.Add(-bound), Latest: mid.Add(bound)}))
	return open(t, Config{Interval: c})
}

func TestReadAtNeverSeesTheInvoiceWithoutTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := open(t, Config{History: time.Minute}), open(t, Config{History: time.Minute})
		before := timeOf(t, a)
		ordered := agreeOnTime(t, "order", a, b)
		commitWithTime(t, "order", ordered, b)
		_, onB := across(t, "invoice", a, b)
		require.Equal(t, "yes", get(onB, "order"))
		invoiced := agreeOnTime(t, "invoice", a, b)
		commitWithTime(t, "invoice", invoiced, a, b)

		require.NoError(t, a.View(ctx, func(tx *Tx) error {
			_, found := tx.Get("order")
			require.True(t, !found && get(tx, "invoice") == "yes", "a plain View shows the anomaly")
			return nil
		}))
		require.Empty(t, valueAt(t, a, before, "invoice"), "an earlier time does not wait")
		_, err := a.ReadAt(forASecond(t), invoiced)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		time.AfterFunc(time.Second, func() { commitWithTime(t, "order", ordered, a) })
		for _, s := range []*Store{a, b} {
			require.Equal(t, "yes", valueAt(t, s, invoiced, "order"))
			require.Equal(t, "yes", valueAt(t, s, ordered, "order"))
			require.Empty(t, valueAt(t, s, ordered, "invoice"))
			require.Zero(t, s.Metrics().Active)
		}
	})
}

func TestCommitWaitOrdersByRealTimeOnlyWithinTheClockBound(t *testing.T) {
	for offset, ordered := range map[time.Duration]bool{-5: true, 0: true, 3: true, 5: true, 6: false, 50: false} {
		synctest.Test(t, func(t *testing.T) {
			fast, slow := skewedStore(t, offset*time.Millisecond), skewedStore(t, -offset*time.Millisecond)
			write := func(s *Store) clock.Timestamp {
				tx := s.Begin()
				require.NoError(t, tx.Put("k", []byte("v")))
				require.NoError(t, tx.Commit(ctx, ""))
				return tx.CommitTime()
			}
			first, second := write(fast), write(slow)
			require.Equal(t, ordered, first.Before(second))
			require.Equal(t, ordered, valueAt(t, fast, second, "k") == "v")
			require.Equal(t, ordered, agreeOnTime(t, "one", fast).Before(agreeOnTime(t, "two", slow)))
		})
	}
}

func TestUnsynchronizedClockCommitsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := skewedStore(t, 0)
		s.cfg.Interval.Reset()
		err := s.Update(forASecond(t), func(tx *Tx) error { return tx.Put("k", nil) })
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.Zero(t, s.Metrics())
	})
}

func TestHistoryIsBoundedAndOpenReadersKeepTheirVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{History: 20 * time.Second})
		put(t, s, "k", "first", "deleted", "first")
		reader, err := s.ReadAt(ctx, timeOf(t, s))
		require.NoError(t, err)
		require.NoError(t, s.Update(ctx, func(tx *Tx) error { return tx.Delete("deleted") }))
		var times []clock.Timestamp
		for i := range 500 {
			time.Sleep(time.Second)
			put(t, s, "k", fmt.Sprint(i))
			times = append(times, timeOf(t, s))
			old := max(0, i-19)
			require.Equal(t, fmt.Sprint(old), valueAt(t, s, times[old], "k"))
		}
		require.Less(t, versions(s, "k"), 60)
		require.Equal(t, "firstfirst", get(reader, "k")+get(reader, "deleted"))
		require.ErrorIs(t, reader.Put("k", nil), ErrReadOnly)
		_, err = s.ReadAt(ctx, times[0])
		require.ErrorIs(t, err, ErrTooOld)
	})
}

func TestReadAtAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{History: time.Minute, Journal: &tape{records: new([][]byte)}}
		s := open(t, cfg)
		ahead := clock.Timestamp{Time: timeOf(t, s).Time + uint64(time.Second)}
		require.Empty(t, valueAt(t, s, ahead, "k"))
		at := agreeOnTime(t, "k", s)
		require.NoError(t, s.Close())

		s = open(t, cfg)
		now := timeOf(t, s)
		require.True(t, ahead.Before(now), "a time that was read stays closed")
		_, err := s.ReadAt(ctx, ahead)
		require.ErrorIs(t, err, ErrTooOld)
		time.AfterFunc(time.Second, func() { commitWithTime(t, "k", at, s) })
		require.Equal(t, "yes", valueAt(t, s, now, "k"))
	})
}

func TestBadTimesAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := open(t, Config{}).ReadAt(ctx, clock.Timestamp{})
		require.ErrorIs(t, err, ErrNoHistory)
		s := open(t, Config{History: time.Minute})
		at := agreeOnTime(t, "k", s)
		_, err = s.ReadAt(ctx, clock.Timestamp{Time: at.Time + uint64(time.Hour)})
		require.ErrorIs(t, err, clock.ErrOffset)
		_, err = s.ReadAt(ctx, clock.Timestamp{Time: math.MaxUint64})
		require.ErrorIs(t, err, clock.ErrOverflow)
		require.ErrorIs(t, s.SetCommitTime(ctx, "k", clock.Timestamp{Time: at.Time - 1}), txn.ErrContradiction)
		time.AfterFunc(time.Second, func() { s.Close() })
		_, err = s.ReadAt(ctx, at)
		require.ErrorIs(t, err, coterie.ErrClosed)
	})
}

// The history of TestReadOnlyAnomaly, with ReadAt in the place of View. The comment of ReadAt states this result.
func TestReadAtCanShowTheReadOnlyAnomaly(t *testing.T) {
	s := open(t, Config{History: time.Hour})
	put(t, s, "checking", "0", "saving", "0")
	withdraw := s.Begin()
	require.Equal(t, "00", get(withdraw, "checking")+get(withdraw, "saving"))
	put(t, s, "saving", "20")
	now, err := s.Now(ctx)
	require.NoError(t, err)
	report, err := s.ReadAt(ctx, now)
	require.NoError(t, err)
	require.Equal(t, []string{"0", "20"}, []string{get(report, "checking"), get(report, "saving")})
	require.NoError(t, report.Commit(ctx, ""))
	require.NoError(t, withdraw.Put("checking", []byte("-11")))
	require.NoError(t, withdraw.Commit(ctx, ""))
}
