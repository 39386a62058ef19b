package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/sqllock"
)

// lockWorld has an empty lock table on one server, and a pool with an ordinary role.
type lockWorld struct {
	*world
	name string
	db   *sql.DB
}

func newLockWorld(tb testing.TB, name string) *lockWorld {
	w := &lockWorld{world: newTableWorld(tb), name: name}
	w.db = w.pools[name]
	w.exec(name, "DROP TABLE IF EXISTS coterie_locks", w.either(sqllock.PostgresSchema, sqllock.MySQLSchema))
	return w
}

func atEachLockServer(t *testing.T, test func(w *lockWorld)) {
	for _, name := range both {
		t.Run(name, func(t *testing.T) { test(newLockWorld(t, name)) })
	}
}

func (w *lockWorld) either(postgres, mysql string) string {
	if w.name == "east" {
		return postgres
	}
	return mysql
}

func (w *lockWorld) poolWith(settings string) *sql.DB {
	return w.connect(servers[w.name].Driver, w.proxiedSource(w.name)+w.either("&", "?")+settings)
}

func (w *lockWorld) locks(db *sql.DB) *sqllock.Client {
	locks, err := sqllock.Open(w.ctx(), sqllock.Config{DB: db, TTL: 10 * time.Minute})
	require.NoError(w, err)
	w.Cleanup(func() { locks.Close() })
	return locks
}

// renewingTTL is short enough that a test sees a renewal.
const renewingTTL = 2 * time.Second

func (w *lockWorld) acquire(locks *sqllock.Client, ttl time.Duration) *lock.Lease {
	w.Helper()
	lease, err := locks.Acquire(w.ctx(), "job", lock.Options{TTL: ttl})
	require.NoError(w, err)
	return lease
}

func (w *lockWorld) requireBusy(locks *sqllock.Client) {
	w.Helper()
	require.ErrorIs(w, second(locks.TryAcquire(w.ctx(), "job", lock.Options{})), lock.ErrBusy)
}

func (w *lockWorld) awaitRenewal(lease *lock.Lease) {
	w.Helper()
	before := lease.Expires()
	w.await("a renewal", func() bool { return lease.Expires().After(before) || lease.Err() != nil })
	require.NoError(w, lease.Err())
}

// expire acts like a forward jump of the server's clock.
func (w *lockWorld) expire() {
	w.exec(w.name, "UPDATE coterie_locks SET expires = '2000-01-01' WHERE name = 'job'"+w.either("", " AND kind = 'lease'"))
}

// snapshot begins a transaction that has already read.
func (w *lockWorld) snapshot(level sql.IsolationLevel) *sql.Tx {
	tx, err := w.db.BeginTx(w.ctx(), &sql.TxOptions{Isolation: level})
	require.NoError(w, err)
	require.NoError(w, second(tx.Exec("SELECT count(*) FROM accounts")))
	return tx
}

func (w *lockWorld) check(locks *sqllock.Client, lease *lock.Lease) error {
	tx := w.snapshot(sql.LevelDefault)
	defer tx.Rollback()
	return locks.Check(w.ctx(), tx, lease.Name(), lease.Token())
}

// The unusual pools have the settings from lukas-krecan/ShedLock#91, #667 and #3682, and from cirello-io/pglock#39.
func TestLockInEachPool(t *testing.T) {
	for label, pool := range map[string]func(w *lockWorld) *sql.DB{
		"east/pgxpool":   func(w *lockWorld) *sql.DB { w.usePgxpool(4); return w.pools["east"] },
		"east/pgbouncer": func(w *lockWorld) *sql.DB { return w.pgBouncer("transaction", 2) },
		"east/unusual": func(w *lockWorld) *sql.DB {
			return w.poolWith("default_transaction_isolation=serializable&timezone=America/Los_Angeles")
		},
		"west/default": func(w *lockWorld) *sql.DB { return w.db },
		"west/unusual": func(w *lockWorld) *sql.DB {
			isolation := w.column("west", "SELECT IF(version() LIKE '10.%MariaDB%', 'tx_isolation', 'transaction_isolation')")[0]
			return w.poolWith(isolation + "='SERIALIZABLE'&autocommit=0&clientFoundRows=true&sql_mode=''&time_zone='-08:00'&charset=latin1")
		},
	} {
		t.Run(label, func(t *testing.T) {
			w := newLockWorld(t, label[:4])
			w.db = pool(w)
			locks, rival := w.locks(w.db), w.locks(w.direct[w.name])
			w.namesDiffer(locks, rival)
			w.checkDelaysOnlyTheSuccessor(locks, rival)
			w.contend()
		})
	}
}

func (w *lockWorld) namesDiffer(locks, rival *sqllock.Client) {
	long := strings.Repeat("x", 254)
	for _, name := range []string{"", "e", "E", "é", "e ", "e\x00", "\xff", "\xfe", "😀", "😁", `it's \ $2 ? %s`, long + "a", long + "b"} {
		lease, err := locks.TryAcquire(w.ctx(), name, lock.Options{})
		require.NoError(w, err)
		require.NoError(w, w.check(locks, lease))
		require.ErrorIs(w, second(rival.TryAcquire(w.ctx(), name, lock.Options{})), lock.ErrBusy)
	}
	require.Zero(w, w.db.Stats().InUse, "a lease holds no connection")
}

func (w *lockWorld) checkDelaysOnlyTheSuccessor(locks, rival *sqllock.Client) {
	lease := w.acquire(locks, renewingTTL)
	tx := w.snapshot(sql.LevelSerializable)
	require.NoError(w, locks.Check(w.ctx(), tx, "job", lease.Token()))
	var successor errgroup.Group
	successor.Go(func() error { return second(rival.Acquire(w.ctx(), "job", lock.Options{})) })
	w.awaitRenewal(lease)
	require.NoError(w, locks.Check(w.ctx(), tx, "job", lease.Token()))
	require.NoError(w, lease.Release(w.ctx()))
	require.ErrorIs(w, locks.Check(w.ctx(), tx, "job", lease.Token()), lock.ErrStale)
	w.requireBusy(locks)
	require.NoError(w, tx.Commit())
	require.NoError(w, successor.Wait())
	require.ErrorIs(w, w.check(rival, lease), lock.ErrStale)
}

// contend races for new and used names. It allows no deadlock (spring-projects/spring-integration#2470 and #3297),
// and no duplicate key (lukas-krecan/ShedLock#1397).
func (w *lockWorld) contend() {
	var holders, tokens [8]atomic.Uint64
	var callers errgroup.Group
	locks, ctx := w.locks(w.db), w.ctx()
	for range 4 {
		callers.Go(func() error {
			for round := range 5 * len(tokens) {
				i := round / 5
				lease, err := locks.TryAcquire(ctx, fmt.Sprint(i), lock.Options{})
				if err != nil {
					assert.ErrorIs(w, err, lock.ErrBusy)
					continue
				}
				assert.Zero(w, holders[i].Swap(1))
				assert.Less(w, tokens[i].Swap(lease.Token()), lease.Token())
				assert.NoError(w, w.check(locks, lease))
				holders[i].Store(0)
				if err := lease.Release(ctx); err != nil {
					return err
				}
			}
			return nil
		})
	}
	require.NoError(w, callers.Wait())
}

func TestLockCheckInAnOldSnapshot(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks := w.locks(w.db)
		lease := w.acquire(locks, renewingTTL)
		var early, late []*sql.Tx
		for _, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable} {
			early = append(early, w.snapshot(level))
			late = append(late, w.snapshot(level))
		}
		w.awaitRenewal(lease)
		for _, tx := range early {
			require.NoError(w, locks.Check(w.ctx(), tx, "job", lease.Token()))
			require.NoError(w, tx.Rollback())
		}
		w.expire()
		w.acquire(locks, 0)
		for _, tx := range late {
			require.Error(w, locks.Check(w.ctx(), tx, "job", lease.Token()))
			require.NoError(w, tx.Rollback())
		}
		require.ErrorIs(w, lease.Release(w.ctx()), lock.ErrLost)
		w.requireBusy(locks)
	})
}

func TestLockCheckInTwoPhaseCommit(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks, c := w.locks(w.db), w.openTable(w.pools)
		lease := w.acquire(locks, 0)
		check := func(ctx context.Context, tx map[string]*sql.Tx) error {
			return locks.Check(ctx, tx[w.name], "job", lease.Token())
		}
		require.NoError(w, c.Run(w.ctx(), homeAt(w.name), insert("home", check)))
		require.NoError(w, c.Run(w.ctx(), homeAt(otherThan(w.name)), insert("prepared", check)))
		w.expire()
		w.acquire(locks, 0)
		require.ErrorIs(w, c.Run(w.ctx(), both, insert("stale", check)), lock.ErrStale)
		w.endsWith("home", "prepared")
	})
}

func TestLockRejectsAMissingOrUnsafeTable(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		cfg := sqllock.Config{DB: w.db, Table: w.either("public", "test") + ".other_locks"}
		ddl := strings.Replace(w.either(sqllock.PostgresSchema, sqllock.MySQLSchema), "coterie_locks", cfg.Table, 1)
		require.ErrorContains(w, second(sqllock.Open(w.ctx(), cfg)), ddl)
		w.exec(w.name, ddl)
		defer w.exec(w.name, "DROP TABLE other_locks")
		locks, err := sqllock.Open(w.ctx(), cfg)
		require.NoError(w, err)
		require.NoError(w, w.check(locks, w.acquire(locks, 0)))
		require.NoError(w, locks.Close())

		w.exec(w.name, "ALTER TABLE other_locks "+w.either("SET UNLOGGED", "ENGINE = MyISAM"))
		require.ErrorContains(w, second(sqllock.Open(w.ctx(), cfg)), "run ALTER TABLE")
	})
}

func TestLockRestoresAutocommit(t *testing.T) {
	w := newLockWorld(t, "west")
	db := w.poolWith("autocommit=0")
	require.NoError(w, w.acquire(w.locks(db), 0).Release(w.ctx()))
	var autocommit bool
	require.NoError(w, db.QueryRow("SELECT @@autocommit").Scan(&autocommit))
	require.False(w, autocommit)
}

// BenchmarkLock takes and releases a free lock on PostgreSQL. The floor is two bare UPDATEs by primary key.
func BenchmarkLock(b *testing.B) {
	w := newLockWorld(b, "east")
	db, ctx := w.connect("pgx", servers["east"].Source()), b.Context()
	locks := w.locks(db)
	floor := func() error {
		return errors.Join(second(db.ExecContext(ctx, deposit, 0)), second(db.ExecContext(ctx, deposit, 0)))
	}
	cycle := func() error {
		lease, err := locks.Acquire(ctx, "job", lock.Options{})
		if err != nil {
			return err
		}
		return lease.Release(ctx)
	}
	b.Run("impl=floor", func(b *testing.B) { alternate(b, floor) })
	b.Run("impl=coterie", func(b *testing.B) { alternate(b, cycle) })
	b.Run("impl=alternating", func(b *testing.B) { // the disk's speed varies between runs, so this ratio is steadier
		spent := alternate(b, floor, cycle)
		b.ReportMetric(spent[0].Seconds()/spent[1].Seconds(), "of-floor")
	})
}

// alternate makes the calls in turn, and returns the total time of each.
func alternate(b *testing.B, calls ...func() error) []time.Duration {
	b.Helper()
	spent := make([]time.Duration, len(calls))
	for b.Loop() {
		for i, call := range calls {
			began := time.Now()
			require.NoError(b, call())
			spent[i] += time.Since(began)
		}
	}
	return spent
}
