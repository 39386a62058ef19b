package cache

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/host"
)

// database is a Backing that keeps the history of each key. An empty value is a deletion.
type database struct {
	mu      sync.Mutex
	history map[string][]string
	loads   [][]string
	err     error
	delay   time.Duration // between a write and its response
}

func newDatabase() *database { return &database{history: map[string][]string{}} }

func (d *database) behave(delay time.Duration, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay, d.err = delay, err
}

func (d *database) writesOfK() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.history["k"])
}

func (d *database) Load(_ context.Context, keys []string) (map[string]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.loads = append(d.loads, keys)
	values := map[string]string{}
	for _, key := range keys {
		if h := d.history[key]; len(h) > 0 && h[len(h)-1] != "" {
			values[key] = h[len(h)-1]
		}
	}
	return values, d.err
}

func (d *database) Store(_ context.Context, values map[string]string) error {
	d.mu.Lock()
	defer time.Sleep(d.delay)
	defer d.mu.Unlock()
	if d.err == nil {
		for key, value := range values {
			d.history[key] = append(d.history[key], value)
		}
	}
	return d.err
}

func (d *database) Delete(ctx context.Context, keys []string) error {
	values := map[string]string{}
	for _, key := range keys {
		values[key] = ""
	}
	return d.Store(ctx, values)
}

func TestEachWriteMode(t *testing.T) {
	for mode, want := range map[WriteMode][3]int{Aside: {1, 0, 0}, Through: {1, 1, 2}, Behind: {1, 0, 1}, Around: {0, 1, 2}} {
		db := newDatabase()
		c := open(t, config{MaxEntries: 9, Backing: db, Write: mode, MaxDelay: time.Hour})
		require.NoError(t, c.Set(t.Context(), "k", "v"))
		cached, stored := c.Len(), len(db.writesOfK())
		require.NoError(t, c.Delete(t.Context(), "k"))
		require.NoError(t, c.Close())
		require.Equal(t, want, [3]int{cached, stored, len(db.writesOfK())}, mode)
	}
}

func TestGetManyLoadsInBatches(t *testing.T) {
	db := &database{history: map[string][]string{"a": {"1"}, "d": {"4"}}}
	c := open(t, config{MaxEntries: 9, Backing: db, BatchSize: 2})
	c.Set(t.Context(), "b", "2")
	values, err := c.GetMany(t.Context(), []string{"a", "b", "c", "d", "d"})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"a": "1", "b": "2", "d": "4"}, values)
	require.Equal(t, [][]string{{"a", "c"}, {"d"}}, db.loads)
	db.behave(0, errDown)
	_, err = c.GetMany(t.Context(), []string{"a", "e"})
	require.ErrorIs(t, err, errDown)
}

func TestThroughKeepsTheCacheEqualToTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newDatabase()
		c := open(t, config{MaxEntries: 9, Backing: db, Write: Through})
		db.behave(time.Second, nil)
		go c.Set(t.Context(), "k", "slow")
		synctest.Wait()
		db.behave(0, nil)
		require.NoError(t, c.Set(t.Context(), "k", "fast"))
		pass(time.Minute)
		require.Equal(t, map[string]string{"k": "fast"}, maps.Collect(c.All()))
		db.behave(0, errDown)
		require.ErrorIs(t, c.Set(t.Context(), "k", "unknown"), errDown)
		require.Zero(t, c.Len())
	})
}

func TestBehindBoundsTheLossAndKeepsTheOrder(t *testing.T) {
	for _, pause := range []time.Duration{time.Millisecond, 300 * time.Millisecond} { // reaches MaxDirty, then MaxDelay
		synctest.Test(t, func(t *testing.T) {
			db := newDatabase()
			db.behave(3*time.Second, nil)
			c := open(t, config{MaxEntries: 9, Backing: db, Write: Behind, MaxDirty: 10, BatchSize: 4})
			var acknowledged []time.Time
			for i := range 50 {
				require.NoError(t, c.Set(t.Context(), "k", fmt.Sprintf("%02d", i+1)))
				acknowledged = append(acknowledged, time.Now())
				stored, _ := strconv.Atoi(slices.Max(append(db.writesOfK(), "")))
				if lost := acknowledged[stored:]; len(lost) > 0 {
					require.LessOrEqual(t, len(lost), 10)
					require.LessOrEqual(t, time.Since(lost[0]), time.Second)
				}
				pass(pause)
			}
			require.NoError(t, c.Flush(t.Context()))
			require.IsIncreasing(t, db.writesOfK())
			require.Contains(t, db.writesOfK(), "50")
		})
	}
}

func TestAFailingStoreStopsWritesAndDirtyEntriesStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, ctx := newDatabase(), t.Context()
		db.behave(0, errDown)
		c := open(t, config{MaxEntries: 1, TTL: time.Second, Backing: db, Write: Behind, MaxDirty: 3})
		require.NoError(t, c.Set(ctx, "a", "1"))
		require.NoError(t, c.Set(ctx, "b", "2"))
		require.NoError(t, c.Delete(ctx, "c"))
		require.ErrorIs(t, c.Set(ctx, "a", "refused"), coterie.ErrOverloaded)
		pass(time.Minute)
		values, err := c.GetMany(ctx, []string{"a", "b", "c"})
		require.NoError(t, err)
		require.Equal(t, map[string]string{"a": "1", "b": "2"}, values)
		require.Equal(t, time.Minute, c.Metrics().OldestDirty)
		require.ErrorContains(t, c.Close(), "lacks 3 writes")
		db.behave(0, nil)
		require.NoError(t, c.Close())
		require.Equal(t, map[string][]string{"a": {"1"}, "b": {"2"}, "c": {""}}, db.history)
	})
}

// tape is a journal that also shows the records that it may delete.
type tape struct {
	host.MemoryJournal
	records [][]byte
	first   int
}

func (j *tape) Append(records ...[]byte) error {
	j.records = append(j.records, records...)
	return nil
}

func (j *tape) Keep(newest int) error {
	j.first = len(j.records) - newest
	return nil
}

// recovered returns the writes that a new cache sends to its store after a replay.
func recovered(records ...[]byte) (map[string][]string, error) {
	db, journal := newDatabase(), &host.MemoryJournal{}
	journal.Append(records...)
	c, err := New(config{MaxEntries: 1, Backing: db, Write: Behind, Journal: journal})
	if err == nil {
		err = c.Close()
	}
	return db.history, err
}

func TestBehindWithAJournalLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, journal, ctx := newDatabase(), &tape{}, t.Context()
		db.behave(time.Second, nil)
		c := open(t, config{MaxEntries: 1, Backing: db, Write: Behind, Journal: journal, MaxDelay: time.Hour})
		c.Set(ctx, "a", "1")
		go c.Flush(ctx)
		synctest.Wait()
		c.Set(ctx, "b", "2")
		pass(time.Minute)
		c.Delete(ctx, "c")
		require.ErrorIs(t, c.Set(ctx, "d", strings.Repeat("x", maxRecordBytes)), coterie.ErrTooLarge)
		require.Equal(t, 1, journal.first)
		for first := range 2 {
			history, err := recovered(journal.records[first:]...)
			require.NoError(t, err)
			require.Equal(t, map[string][]string{"b": {"2"}, "c": {""}}, history)
		}
		golden, err := os.ReadFile("testdata/journal-1.golden")
		require.NoError(t, err)
		require.Equal(t, strings.TrimSpace(string(golden)), fmt.Sprintf("%x", journal.records))
	})
}

func TestJournalFaultsAreErrors(t *testing.T) {
	_, err := recovered([]byte{journalFormat + 1})
	require.ErrorAs(t, err, new(*coterie.FormatError))
	journal := &host.MemoryJournal{}
	c := open(t, config{MaxEntries: 1, Backing: newDatabase(), Write: Behind, Journal: journal})
	journal.Close()
	require.ErrorIs(t, c.Set(t.Context(), "k", "v"), coterie.ErrUnknownOutcome)
	require.Zero(t, c.Len())

	type hidden struct{ id int }
	unused := struct{ Backing[hidden, int] }{}
	lossy := open(t, Config[hidden, int]{MaxEntries: 1, Backing: unused, Write: Behind, Journal: &tape{}})
	require.ErrorContains(t, lossy.Set(t.Context(), hidden{id: 1}, 1), "KeyCodec")
}

func FuzzJournal(f *testing.F) {
	f.Add([]byte{journalFormat, recordSet, 1, 'k', 1, 'v'})
	f.Add([]byte{journalFormat, recordCheckpoint, 1})
	f.Fuzz(func(t *testing.T, record []byte) {
		if history, err := recovered([]byte{journalFormat, recordDelete, 0, 0}, record); err != nil {
			require.Empty(t, history, "a damaged journal must not reach the store")
		}
	})
}

func TestCloseStoresAllWritesAlthoughTheJournalFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, journal := newDatabase(), &host.MemoryJournal{}
		db.behave(0, errDown)
		c := open(t, config{MaxEntries: 9, Backing: db, Write: Behind, Journal: journal, BatchSize: 1})
		for _, key := range []string{"a", "b", "c"} {
			require.NoError(t, c.Set(t.Context(), key, "v"))
		}
		synctest.Wait()
		journal.Close()
		db.behave(0, nil)
		require.ErrorContains(t, c.Close(), "Config.Journal")
		require.Len(t, db.history, 3)
	})
}
