package databases

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	_ "github.com/lib/pq"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/sqllock"
)

func (w *lockWorld) loggingLocks(db *sql.DB, log *logbook) *sqllock.Client {
	locks, err := sqllock.Open(w.ctx(), sqllock.Config{DB: db, Log: log.logger()})
	require.NoError(w, err)
	w.Cleanup(func() { locks.Close() })
	return locks
}

// checked begins a transaction, and checks a lease in it.
func (w *lockWorld) checked(locks *sqllock.Client, lease *lock.Lease) *sql.Tx {
	tx, err := w.db.Begin()
	require.NoError(w, err)
	w.Cleanup(func() { tx.Rollback() })
	require.NoError(w, locks.Check(w.ctx(), tx, lease.Name(), lease.Token()))
	return tx
}

const blockedJob = `blocks the lock.*name=job`

func TestLockWarnsOfATransactionThatOutlastsItsLease(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks := w.locks(w.db)
		tx := w.checked(locks, w.acquire(locks, 0))
		var ofWaiter logbook
		waiter := w.loggingLocks(w.db, &ofWaiter)
		var successor errgroup.Group
		successor.Go(func() error { return second(waiter.Acquire(w.ctx(), "job", lock.Options{})) })
		warningsOfTwoCalls := func() []string {
			var log logbook
			caller := w.loggingLocks(w.db, &log)
			w.requireBusy(caller)
			w.requireBusy(caller)
			require.NoError(w, caller.Close())
			return log.find(blockedJob)
		}
		require.Empty(w, warningsOfTwoCalls(), "the lease is alive")
		w.expire()
		require.Len(w, warningsOfTwoCalls(), 1)
		w.await("the waiter's warning", func() bool { return len(ofWaiter.find(blockedJob)) == 1 })
		require.NoError(w, tx.Rollback())
		require.NoError(w, successor.Wait())
	})
}

// The instances of a cron job meet at a lease that expired long ago, and the commit of the winner's grant is slow.
func TestLockTakesNoRivalForABlockingTransaction(t *testing.T) {
	w := newLockWorld(t, "east")
	var log logbook
	locks := w.loggingLocks(w.db, &log)
	require.NoError(t, w.acquire(locks, 0).Release(w.ctx()))
	w.expire()
	defer w.openTransaction("east", "UPDATE coterie_locks SET token = token + 1").Rollback()
	w.requireBusy(locks)
	require.NoError(t, locks.Close())
	require.Empty(t, log.find(blockedJob))
}

func TestLockCheckShortensTheKeepaliveOfItsTransaction(t *testing.T) {
	const query = `SELECT concat_ws(' ', current_setting('tcp_keepalives_idle'), current_setting('tcp_keepalives_interval'),
		current_setting('tcp_keepalives_count'), current_setting('tcp_user_timeout'))`
	for settings, want := range map[string]string{
		"": "10 5 3 0",
		"tcp_keepalives_idle=4&tcp_keepalives_count=20&tcp_user_timeout=9000": "4 5 3 9000",
	} {
		w := newLockWorld(t, "east")
		w.db = w.poolWith(settings)
		w.db.SetMaxOpenConns(1)
		var before, during, after string
		require.NoError(t, w.db.QueryRow(query).Scan(&before))
		locks := w.locks(w.db)
		tx := w.checked(locks, w.acquire(locks, 0))
		require.NoError(t, tx.QueryRow(query).Scan(&during))
		require.NoError(t, tx.Commit())
		require.NoError(t, w.db.QueryRow(query).Scan(&after))
		require.Equal(t, want, during)
		require.Equal(t, before, after)
		require.NoError(t, locks.Close())
	}
}

func TestLockBurstMeetsItsDeadlineOnASlowLink(t *testing.T) {
	requireSoak(t) // the deadline needs an idle machine
	atEachLockServer(t, func(w *lockWorld) {
		w.proxies[w.name].delay.Store(int64(40 * time.Millisecond))
		locks := w.locks(w.db)
		ctx, cancel := context.WithTimeout(w.ctx(), 500*time.Millisecond)
		defer cancel()
		var callers errgroup.Group
		for i := range 60 {
			callers.Go(func() error { return second(locks.TryAcquire(ctx, fmt.Sprint(i), lock.Options{})) })
		}
		require.NoError(w, callers.Wait())
	})
}

// pqPool returns a pool of lib/pq, which notices a closed connection only at its next statement.
// The function closeIdle fills the pool, and lets the server close its connections.
func (w *world) pqPool() (db *sql.DB, closeIdle func()) {
	const size = 4
	db = w.connect("postgres", w.proxiedSource("east")+"&application_name=pq")
	db.SetMaxIdleConns(size)
	db.SetMaxOpenConns(size)
	return db, func() {
		conns := w.takeConnections(db, size)
		const ofPool = " FROM pg_stat_activity WHERE application_name = 'pq'"
		w.exec("east", "SELECT pg_terminate_backend(pid)"+ofPool)
		w.await("the disconnects", func() bool { return len(w.column("east", "SELECT pid"+ofPool)) == 0 })
		for _, conn := range conns {
			conn.Close()
		}
	}
}

func TestLockPassesConnectionsThatClosedWhileIdle(t *testing.T) {
	w := newLockWorld(t, "east")
	db, closeIdle := w.pqPool()
	closeIdle()
	var log logbook
	locks := w.loggingLocks(db, &log)
	closeIdle()
	lease, err := locks.TryAcquire(w.ctx(), "job", lock.Options{})
	require.NoError(t, err)
	closeIdle()
	w.awaitRenewal(lease)
	closeIdle()
	require.NoError(t, lease.Release(w.ctx()))
	require.Empty(t, log.find(".+"))
}

func TestCoordinatorPassesConnectionsThatClosedWhileIdle(t *testing.T) {
	w := newTableWorld(t)
	var closeIdle func()
	w.pools["east"], closeIdle = w.pqPool()
	closeIdle()
	c := w.openConfig(audited(w.pools, new(logbook)))
	closeIdle()
	require.NoError(t, second(c.InDoubt(w.ctx())))
	for _, home := range both {
		closeIdle()
		require.NoError(t, c.Run(w.ctx(), homeAt(home), insert(home)))
	}
}

func TestLockCheckWithSnapshotIsolation(t *testing.T) {
	if mysqld != "" {
		t.Skip("MySQL has no innodb_snapshot_isolation")
	}
	w := newLockWorld(t, "west")
	w.db = w.poolWith("innodb_snapshot_isolation=ON")
	locks := w.locks(w.db)
	lease := w.acquire(locks, 0)
	early := w.snapshot(sql.LevelDefault)
	defer early.Rollback()
	late := w.checked(locks, lease)
	require.NoError(t, second(late.Exec("UPDATE accounts SET balance = 1")))
	require.NoError(t, late.Commit())
	require.NoError(t, locks.Check(w.ctx(), early, "job", lease.Token()))
	require.ErrorContains(t, second(early.Exec("UPDATE accounts SET balance = 2")), "Record has changed", "the work keeps its isolation")
}

func TestLockKeepsItsTableOnAConnectionWithAnotherSchema(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		use := w.either("SET search_path = tenant, public", "USE tenant")
		w.exec(w.name, "CREATE SCHEMA tenant", use, w.either(sqllock.PostgresSchema, sqllock.MySQLSchema))
		defer w.exec(w.name, "DROP SCHEMA tenant"+w.either(" CASCADE", ""))
		owner := w.locks(w.db)
		lease := w.acquire(owner, 0)

		w.db = w.connect(servers[w.name].Driver, servers[w.name].Source())
		w.db.SetMaxOpenConns(1)
		before := w.locks(w.db)
		require.NoError(w, second(w.db.Exec(use)))
		after, err := sqllock.Open(w.ctx(), sqllock.Config{DB: w.db, Table: w.either("public", "test") + ".coterie_locks"})
		require.NoError(w, err)
		defer after.Close()
		for _, rival := range []*sqllock.Client{before, after} {
			w.requireBusy(rival)
			require.NoError(w, w.checked(rival, lease).Rollback())
		}
	})
}

// expiredRows runs the first step of the godoc's cleanup, and returns the rest.
func (w *lockWorld) expiredRows(ctx context.Context) (deleteThem func() error) {
	statements := documented(w, "lock/sqllock/doc.go", `//\t(.* FROM coterie_locks .*)`)
	if w.name == "east" {
		return func() error { return second(w.db.ExecContext(ctx, statements[0])) }
	}
	rows, err := w.db.QueryContext(ctx, statements[1])
	require.NoError(w, err)
	tokens := map[string]int64{}
	for rows.Next() {
		var name string
		var token int64
		require.NoError(w, rows.Scan(&name, &token))
		tokens[name] = token
	}
	require.NoError(w, rows.Err())
	return func() error {
		for name, token := range tokens {
			for _, statement := range statements[2:] {
				if _, err := w.db.ExecContext(ctx, statement, name, token); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

// The name "job" is granted again in the middle of the cleanup, and its checked transaction stays open.
func TestLockSurvivesTheDocumentedCleanup(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks := w.locks(w.db)
		var old *lock.Lease
		for _, name := range []string{"job", "a", "z"} {
			var err error
			old, err = locks.Acquire(w.ctx(), name, lock.Options{})
			require.NoError(w, err)
			require.NoError(w, old.Release(w.ctx()))
		}
		w.exec(w.name, "UPDATE coterie_locks SET expires = '2000-01-01' WHERE expires IS NOT NULL")
		bystander, err := locks.Acquire(w.ctx(), "b", lock.Options{TTL: renewingTTL})
		require.NoError(w, err)

		var cleanup errgroup.Group
		deleteThem := w.expiredRows(w.ctx())
		job := w.acquire(locks, renewingTTL)
		tx := w.checked(locks, job)
		cleanup.Go(deleteThem)
		for range 2 {
			w.awaitRenewal(job)
			w.awaitRenewal(bystander)
		}
		require.NoError(w, tx.Commit())
		require.NoError(w, cleanup.Wait())

		names := w.column(w.name, fmt.Sprintf("SELECT %s FROM coterie_locks", w.either("encode(name, 'escape')", "name")))
		assert.Equal(w, w.either("b job", "b b job job"), strings.Join(names, " "))
		require.NoError(w, w.check(locks, job))
		again, err := locks.Acquire(w.ctx(), old.Name(), lock.Options{})
		require.NoError(w, err)
		require.Greater(w, again.Token(), old.Token())
	})
}
