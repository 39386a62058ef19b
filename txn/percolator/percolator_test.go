package percolator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txntest"
)

var ctx = context.Background()

// world is a store with its oracle.
type world struct {
	MemoryStore
	MemoryOracle
	t *testing.T
}

func inWorld(t *testing.T, f func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, &world{t: t}) })
}

func (w *world) open(s Store, level Level) *DB {
	db, err := Open(Config{Store: s, Oracle: w, Level: level})
	require.NoError(w.t, err)
	w.t.Cleanup(func() { db.Close() })
	return db
}

func (w *world) begin(db *DB, value string, keys ...string) *Tx {
	tx, err := db.Begin(ctx)
	require.NoError(w.t, err)
	for _, key := range keys {
		require.NoError(w.t, tx.Put(key, []byte(value)))
	}
	return tx
}

func (w *world) read(tx *Tx, keys ...string) string {
	var all []byte
	for _, key := range keys {
		value, err := tx.Get(ctx, key)
		if !errors.Is(err, ErrNotFound) {
			assert.NoError(w.t, err)
		}
		all = append(all, value...)
	}
	return string(all)
}

func (w *world) row(key string) (r row) {
	data, _, _ := w.Get(ctx, rowPrefix+key)
	require.NoError(w.t, r.decode(data))
	return r
}

// hooked calls a function before and after each Swap of a key with a prefix.
type hooked struct {
	Store
	prefix string
	hook   func() error
}

func (h hooked) Swap(ctx context.Context, key string, version uint64, value []byte) (bool, error) {
	if !strings.HasPrefix(key, h.prefix) {
		return h.Store.Swap(ctx, key, version, value)
	}
	if err := h.hook(); err != nil {
		return false, err
	}
	ok, _ := h.Store.Swap(ctx, key, version, value)
	err := h.hook()
	return ok && err == nil, err
}

func (h hooked) Scan(ctx context.Context, prefix string, f func(string, []byte) error) error {
	return scan(ctx, h.Store, prefix, f)
}

// A commit of three keys makes seven Swaps. The fourth Swap decides.
const points, beforeDecision, afterDecision = 14, 7, 8

// A lost response to the primary's commit is an unknown outcome (pingcap/tidb#69831).
func TestCrashAtEveryPoint(t *testing.T) {
	for crash := int64(1); crash <= points; crash++ {
		for _, overwrites := range []int{0, 3 * manyVersions} {
			inWorld(t, func(t *testing.T, w *world) {
				var point atomic.Int64
				other, victim := w.open(w, Snapshot), w.open(hooked{w, rowPrefix, func() error {
					if point.Add(1) >= crash {
						return coterie.ErrUnknownOutcome
					}
					return nil
				}}, Snapshot)
				require.NoError(t, w.begin(other, "0", "a", "b", "c").Commit(ctx))
				err := w.begin(victim, "1", "a", "b", "c").Commit(ctx)
				require.GreaterOrEqual(t, point.Load(), crash)
				require.Equal(t, crash < beforeDecision, errors.Is(err, txn.ErrAborted))
				require.Equal(t, crash == beforeDecision || crash == afterDecision, errors.Is(err, ErrUnknownOutcome))
				victim.Close()
				want := map[bool]string{false: "0", true: "1"}[crash >= afterDecision]
				for range overwrites { // the decision must outlive the version of the primary
					require.NoError(t, other.Update(ctx, func(tx *Tx) error { return tx.Put("a", []byte(want)) }))
				}
				require.Equal(t, want+want+want, w.read(w.begin(other, ""), "c", "b", "a"))
				time.Sleep(4 * time.Second)
				require.NoError(t, w.begin(other, "2", "a", "b", "c").Commit(ctx))
				require.Empty(t, w.row("a").decisions)
			})
		}
	}
	t.Logf("%d points tried", points)
}

// A client that a reader rolled back never reports success (pingcap/tidb#33641). The reader's snapshot never changes,
// because the commit time is assigned after all locks are set.
func TestPauseAtEveryPoint(t *testing.T) {
	for pause := int64(1); pause <= points; pause++ {
		inWorld(t, func(t *testing.T, w *world) {
			other := w.open(w, Snapshot)
			require.NoError(t, w.begin(other, "0", "a", "b", "c").Commit(ctx))
			var point atomic.Int64
			var reader *Tx
			var seen string
			victim := w.open(hooked{w, rowPrefix, func() error {
				if point.Add(1) == pause {
					reader = w.begin(other, "")
					seen = w.read(reader, "c", "b", "a")
				}
				return nil
			}}, Snapshot)
			err := w.begin(victim, "1", "a", "b", "c").Commit(ctx)
			require.Equal(t, pause > 1 && pause <= beforeDecision, errors.Is(err, ErrConflict))
			require.Contains(t, []string{"000", "111"}, seen)
			require.Equal(t, seen, w.read(reader, "a", "b", "c"))
			require.Equal(t, map[bool]string{false: "000", true: "111"}[err == nil], w.read(w.begin(other, ""), "a", "b", "c"))
		})
	}
	t.Logf("%d points tried", points)
}

// See feichai0017/NoKV#40 and feichai0017/NoKV#42.
func TestRollbackLeavesAMarkAndTouchesOnlyItsOwnLock(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := w.open(w, Snapshot)
		late, next := w.begin(db, "late", "k"), w.begin(db, "next", "k")
		rollBack := func(r *row) bool { return r.rollBack(late.start) }
		require.NoError(t, db.withRow(ctx, "k", rollBack))
		require.ErrorIs(t, late.Commit(ctx), ErrConflict)
		require.NoError(t, next.prewrite(ctx, "k", "primary"))
		require.NoError(t, db.withRow(ctx, "k", rollBack))
		require.ErrorIs(t, db.commitPrimary(ctx, "k", decision{start: late.start, commit: 98}), ErrConflict)
		require.Equal(t, next.start, w.row("k").lock.start)
		for range 2 {
			require.NoError(t, db.commitSecondaries(ctx, "primary", decision{start: next.start, commit: 99, secondaries: []string{"k"}}, nil))
			require.Zero(t, w.row("k").lock)
			require.Len(t, w.row("k").versions, 1)
		}
	})
}

func TestWriteSkewPassesOnlyInSnapshotMode(t *testing.T) {
	for level, want := range map[Level]error{Snapshot: nil, Serializable: ErrConflict} {
		inWorld(t, func(t *testing.T, w *world) {
			db := w.open(w, level)
			first, second := w.begin(db, "off", "alice"), w.begin(db, "off", "bob")
			require.Empty(t, w.read(first, "bob")+w.read(second, "alice"))
			require.NoError(t, first.Commit(ctx))
			require.ErrorIs(t, second.Commit(ctx), want)

			first, second = w.begin(db, "on", "alice"), w.begin(db, "on", "bob")
			w.read(second, "alice")
			require.NoError(t, first.prewrite(ctx, "alice", "alice"))
			require.ErrorIs(t, second.Commit(ctx), want, "the first commit is in progress")
		})
	}
}

func TestOnlyUnneededVersionsAreDeleted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var cut atomic.Bool
		writer, remote := w.open(w, Snapshot), w.open(hooked{w, clientsKey, func() error {
			return map[bool]error{true: io.EOF}[cut.Load()]
		}}, Snapshot)
		require.NoError(t, w.begin(writer, "old", "k").Commit(ctx))
		reader := w.begin(remote, "")
		churn := func() {
			for range 30 {
				time.Sleep(time.Second)
				require.NoError(t, w.begin(writer, "new", "k", "created later").Commit(ctx))
			}
			require.LessOrEqual(t, len(w.row("k").versions), 4)
		}
		churn()
		require.Equal(t, "old", w.read(reader, "k", "created later"))
		cut.Store(true)
		churn()
		_, err := reader.Get(ctx, "k")
		require.ErrorIs(t, err, ErrConflict, "a silent client gets an error, not a wrong value")
	})
}

func TestConcurrentClientsLoseNoUpdate(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		slow := hooked{w, rowPrefix, func() error { time.Sleep(rand.N(time.Millisecond)); return nil }}
		var wg sync.WaitGroup
		for i := range 6 {
			db, own := w.open(slow, Level(i%2)), []string{"a", "b", "z"}[i%3]
			wg.Go(func() {
				for range 30 {
					assert.NoError(t, db.Update(ctx, func(tx *Tx) error {
						sum := w.read(tx, "sum")
						assert.Equal(t, sum, w.read(tx, "a", "b", "z"))
						return errors.Join(tx.Put(own, []byte(w.read(tx, own)+"x")), tx.Put("sum", []byte(sum+"x")))
					}))
				}
			})
		}
		wg.Wait()
		require.Len(t, w.read(w.begin(w.open(w, Snapshot), ""), "sum"), 180)
	})
}

// An operator resets the oracle under a running client (pingcap/tidb#5709).
func TestOracleThatGoesBackIsRejected(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db, idle := w.open(w, Snapshot), w.open(w, Snapshot)
		w.last.Store(1000)
		require.NoError(t, w.begin(db, "old", "k").Commit(ctx))
		writer := w.begin(db, "new", "k")
		w.last.Store(10)
		for _, client := range []*DB{db, idle} {
			_, err := client.Begin(ctx)
			require.ErrorIs(t, err, ErrOracleBehind)
		}
		require.ErrorIs(t, writer.Commit(ctx), ErrOracleBehind)
		w.last.Store(2000)
		require.Equal(t, "old", w.read(w.begin(idle, ""), "k"))
	})
}

// distant answers after 5 ms, and counts its Swaps.
type distant struct {
	Store
	swaps atomic.Int64
}

func (d *distant) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	time.Sleep(5 * time.Millisecond)
	return d.Store.Get(ctx, key)
}

func (d *distant) Swap(ctx context.Context, key string, version uint64, value []byte) (bool, error) {
	time.Sleep(5 * time.Millisecond)
	d.swaps.Add(1)
	return d.Store.Swap(ctx, key, version, value)
}

func TestAHundredClientsKeepTheirSnapshotsCheaply(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		store := &distant{Store: w}
		starts := make([]uint64, 100)
		var wg sync.WaitGroup
		for i := range starts {
			wg.Go(func() { starts[i] = w.begin(w.open(store, Snapshot), "").start })
		}
		wg.Wait()
		time.Sleep(20 * time.Second)
		store.swaps.Store(0)
		time.Sleep(10 * time.Second)
		t.Logf("%d Swaps in 10 s", store.swaps.Load())
		require.Less(t, store.swaps.Load(), int64(2000))
		g, _, err := loadRegistry(ctx, w)
		require.NoError(t, err)
		require.Subset(t, g.needed(g.newest).times, starts)
	})
}

// Each client also rereads a key that another client overwrites.
func TestAThousandClientsAllCommitAndKeepTheirSnapshots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		store, writer := &distant{Store: w}, w.open(w, Snapshot)
		var wg sync.WaitGroup
		for i := range testsize.N(1000, 10_000) {
			wg.Go(func() {
				db, key := w.open(store, Snapshot), fmt.Sprint(i)
				for round := range 5 {
					limited, cancel := context.WithTimeout(ctx, 4*time.Second)
					assert.NoError(t, db.Update(limited, func(tx *Tx) error {
						before := w.read(tx, "hot")
						time.Sleep(time.Second)
						assert.Equal(t, before, w.read(tx, "hot"))
						assert.Len(t, w.read(tx, key), round)
						return tx.Put(key, make([]byte, round+1))
					}))
					cancel()
					time.Sleep(rand.N(2 * time.Second))
				}
				assert.NoError(t, db.Close())
			})
		}
		for i := range 45 {
			require.NoError(t, w.begin(writer, fmt.Sprint(i), "hot").Commit(ctx))
			time.Sleep(time.Second / 3)
		}
		wg.Wait()
		time.Sleep(time.Minute)
		require.NoError(t, w.begin(writer, "last", "hot").Commit(ctx))
		require.Len(t, w.row("hot").versions, 2, "the shared entries have ended")
	})
}

// The near client writes the registry more than once between the Get and the Swap of the far client.
func TestFarClientKeepsItsSnapshotBesideANearClient(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		near, far := w.open(w, Snapshot), w.open(hooked{w, "", func() error { time.Sleep(150 * time.Millisecond); return nil }}, Snapshot)
		require.NoError(t, w.begin(near, "v", "k").Commit(ctx))
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			for range 1500 {
				assert.NoError(t, near.Update(ctx, func(tx *Tx) error { return tx.Put("k", []byte("v")) }))
				time.Sleep(40 * time.Millisecond)
			}
		})
		limited, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		tx, err := far.Begin(limited)
		require.NoError(t, err)
		wg.Wait()
		require.Equal(t, "v", w.read(tx, "k"))
	})
}

func TestLongCommitKeepsItsLocksAndRemovesThem(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		writer := w.open(hooked{w, rowPrefix, func() error { time.Sleep(100 * time.Millisecond); return nil }}, Serializable)
		var keys []string
		for i := range MaxWrites {
			keys = append(keys, fmt.Sprint(i))
		}
		done := make(chan error)
		go func() { done <- w.begin(writer, "v", keys...).Commit(ctx) }()
		time.Sleep(time.Second)
		require.Empty(t, w.read(w.begin(w.open(w, Snapshot), ""), "1"))
		require.NoError(t, <-done)
		for _, key := range keys {
			require.Zero(t, w.row(key).lock)
		}
	})
}

func TestOldValuesGoWhenTheirReadersEnd(t *testing.T) {
	large := strings.Repeat("v", 10_000)
	for name, remove := range map[string]func(*Tx) error{
		"deleted": func(tx *Tx) error { return tx.Delete("k") }, "much smaller": func(tx *Tx) error { return tx.Put("k", nil) },
	} {
		for _, end := range []string{"stays", "closes", "crashes"} {
			t.Run(name+"/its writer "+end, func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world) {
					var crashed atomic.Bool
					other, writer := w.open(w, Snapshot), w.open(hooked{w, "", func() error {
						return map[bool]error{true: io.EOF}[crashed.Load()]
					}}, Snapshot)
					require.NoError(t, w.begin(writer, large, "k").Commit(ctx))
					reader := w.begin(other, "")
					require.NoError(t, writer.Update(ctx, remove))
					if crashed.Store(end == "crashes"); end == "closes" {
						require.NoError(t, writer.Close())
					}
					time.Sleep(time.Minute)
					require.Len(t, w.row("k").versions, 2)
					if end == "crashes" { // only a read of the key tells the others
						require.Equal(t, large, w.read(reader, "k"))
					}
					reader.Abort()
					require.NoError(t, w.begin(other, "", "other work").Commit(ctx))
					time.Sleep(time.Minute)
					require.Len(t, w.row("k").versions, 1)
				})
			})
		}
	}
}

func TestCloseOfTheOnlyClientFreesItsDeletedValues(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := w.open(w, Snapshot)
		require.NoError(t, w.begin(db, "v", "k").Commit(ctx))
		require.NoError(t, db.Update(ctx, func(tx *Tx) error { return tx.Delete("k") }))
		require.NoError(t, db.Close())
		require.Len(t, w.row("k").versions, 1)
	})
}

// careless compares versions only where strict says so.
type careless struct {
	MemoryStore
	strict func(version uint64) bool
}

func (c *careless) Swap(ctx context.Context, key string, version uint64, value []byte) (bool, error) {
	if !c.strict(version) {
		_, version, _ = c.Get(ctx, key)
	}
	return c.MemoryStore.Swap(ctx, key, version, value)
}

func TestBadInput(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for _, creation := range []bool{false, true} {
			_, err := Open(Config{Store: &careless{strict: func(v uint64) bool { return v == 0 == creation }}, Oracle: w})
			require.ErrorIs(t, err, ErrBadStore)
		}
		db := w.open(w, Snapshot)
		tx := w.begin(db, "")
		require.ErrorIs(t, tx.Put(strings.Repeat("k", MaxKeyBytes+1), nil), coterie.ErrTooLarge)
		require.ErrorIs(t, tx.Put("k", make([]byte, MaxValueBytes+1)), coterie.ErrTooLarge)
		for i := range MaxWrites {
			require.NoError(t, tx.Delete(fmt.Sprint(i)))
		}
		require.ErrorIs(t, tx.Put("k", nil), coterie.ErrTooLarge)
		require.NoError(t, tx.Commit(ctx))
		require.ErrorIs(t, tx.Put("k", nil), ErrEnded)
		require.ErrorIs(t, tx.Commit(ctx), ErrEnded)
		require.ErrorIs(t, db.View(ctx, func(tx *Tx) error { return tx.Delete("k") }), ErrReadOnly)
		w.Swap(ctx, rowPrefix+"k", 0, []byte{format + 1})
		require.ErrorAs(t, w.begin(db, "", "k").Commit(ctx), new(*coterie.FormatError))
		_, err := Open(Config{Store: w, Oracle: &MemoryOracle{}})
		require.ErrorIs(t, err, ErrOracleBehind)
		require.NoError(t, db.Close())
		require.ErrorIs(t, db.View(ctx, nil), coterie.ErrClosed)
	})
}

var sampleRow = row{
	1, 2, lock{9, "p", lease{3, 4}, write{value: []byte("v")}},
	[]version{{5, 0, write{deleted: true}}}, []decision{{4, 5, lease{6, 7}, []string{"s"}}},
}

func TestGoldenFormats(t *testing.T) {
	clients := registry{9, []client{{1, lease{2, 3}, snapshots{8, []uint64{4}}}}}
	txntest.Golden(t, "format1.hex", sampleRow.encode(), clients.encode(), (&OracleState{rangeSize}).encode())
	txntest.Golden(t, "waste1.hex", appendWaste([]byte{format}, "k", version{commit: 2, until: 3}), restoreMark)
	txntest.Golden(t, "crowded1.hex", encodeRequest(lease{2, 3}))
	txntest.Golden(t, "label1.hex", label{2, []uint64{1, 2}}.encode())
}

func FuzzStoredValues(f *testing.F) {
	f.Add(sampleRow.encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		var s MemoryStore
		s.Swap(ctx, clientsKey, 0, data)
		loadRegistry(ctx, &s)
		s.Swap(ctx, crowdedKey, 0, data)
		loadRequest(ctx, &s)
		s.Swap(ctx, labelKey, 0, data)
		checkWhole(ctx, &s)
		s.Swap(ctx, wasteKey, 0, data)
		(&DB{cfg: Config{Store: &s}}).adopt(ctx)
		frame := wire.NewReader(data)
		readRows(&frame, 1)
		decodeBound(data, nil)
		var r, again row
		if r.decode(data) == nil {
			require.NoError(t, again.decode(r.encode()))
			require.Equal(t, r.encode(), again.encode())
		}
	})
}
