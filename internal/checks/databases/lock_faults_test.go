package databases

import (
	"bytes"
	"database/sql"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/sqllock"
)

// trappable returns a pool that sends each statement as text, so that a trap catches its execution.
func (w *lockWorld) trappable() *sql.DB {
	return w.poolWith(w.either("default_query_exec_mode=simple_protocol", ""))
}

// delay breaks the connection of the next statement with a word. The statement reaches the server at the call of deliver.
func (w *lockWorld) delay(word string) (deliver func()) {
	requests, ctx := make(chan caught, 1), w.ctx()
	w.proxies[w.name].at(word, func(c caught) {
		requests <- c
		c.hangUp()
		<-ctx.Done()
	})
	return func() {
		require.Len(w, requests, 1, word)
		(<-requests).deliver()
	}
}

func TestLockSurvivesLostResponses(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks, p := w.locks(w.trappable()), w.proxies[w.name]
		require.NoError(w, w.acquire(locks, 0).Release(w.ctx()))
		losing := func(word string, call func()) {
			p.at(word, func(c caught) { c.deliver() })
			call()
			require.Nil(w, p.trap.Load(), word)
		}
		var lease *lock.Lease
		losing("SET token", func() { lease = w.acquire(locks, 0) })
		losing("SET holder", func() { require.NoError(w, lease.Release(w.ctx())) })
		losing("SET expires", func() { w.awaitRenewal(w.acquire(locks, renewingTTL)) })
	})
}

func TestLockIgnoresLateStatements(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks := w.locks(w.trappable())
		for _, word := range []string{w.either("INSERT", "GREATEST(token,"), "SET token", "SET holder"} {
			deliver := w.delay(word)
			require.NoError(w, w.acquire(locks, 0).Release(w.ctx()))
			successor := w.acquire(locks, 0)
			deliver()
			w.requireBusy(locks)
			require.NoError(w, w.check(locks, successor))
			require.NoError(w, successor.Release(w.ctx()))
		}
	})
}

// In lukas-krecan/ShedLock#27, a deleted row stopped the job.
func TestLockAfterADeletedRow(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks := w.locks(w.db)
		lease := w.acquire(locks, renewingTTL/2)
		w.exec(w.name, "DELETE FROM coterie_locks")
		require.ErrorIs(w, w.check(locks, lease), lock.ErrStale)
		require.Greater(w, w.acquire(locks, 0).Token(), lease.Token())
		w.await("the loss", func() bool { return lease.Err() != nil })

		// A token from the future stands for a clock that has gone back.
		w.exec(w.name, "UPDATE coterie_locks SET token = 4000000000000000000, holder = NULL")
		require.Equal(w, uint64(4e18+1), w.acquire(locks, 0).Token())
	})
}

// xaTx is a transaction that began with a statement.
type xaTx struct{ *sql.Conn }

func (xaTx) Commit() error { panic("Check must not commit") }

func TestLockAndPreparedCheckSurviveACrash(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		db := w.poolWith(w.either("synchronous_commit=off", ""))
		db.SetMaxIdleConns(0)
		locks := w.locks(db)
		lease := w.acquire(locks, 0)
		conn, err := db.Conn(w.ctx())
		require.NoError(w, err)
		run := func(statement string) { require.NoError(w, second(conn.ExecContext(w.ctx(), statement))) }
		run(w.either("BEGIN", "XA START 'checked'"))
		require.NoError(w, locks.Check(w.ctx(), xaTx{conn}, "job", lease.Token()))
		run("INSERT INTO transfers VALUES ('checked')")
		if w.name == "west" {
			run("XA END 'checked'")
		}
		run(w.either("PREPARE TRANSACTION 'checked'", "XA PREPARE 'checked'"))
		conn.Close()
		require.NoError(w, lease.Release(w.ctx()))
		last, err := locks.Acquire(w.ctx(), "last", lock.Options{})
		require.NoError(w, err)

		w.restart(w.name)
		for _, name := range []string{"job", "last"} {
			assert.ErrorIs(w, second(locks.TryAcquire(w.ctx(), name, lock.Options{})), lock.ErrBusy, name)
		}
		w.exec(w.name, w.either("COMMIT PREPARED 'checked'", "XA COMMIT 'checked'"))
		require.NoError(w, last.Release(w.ctx()))
		require.Greater(w, w.acquire(locks, 0).Token(), lease.Token())
	})
}

func TestLockIsNotGrantedByAStandby(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks := w.locks(w.direct[w.name]) // a superuser
		if w.name == "east" {
			require.NoError(w, os.WriteFile(filepath.Join(servers["east"].Dir, "data", "standby.signal"), nil, 0o666))
			w.exec("east", "CHECKPOINT")
			w.restart("east")
		} else {
			w.exec("west", "SET GLOBAL read_only = 1")
		}
		assert.ErrorContains(w, second(locks.TryAcquire(w.ctx(), "job", lock.Options{})), "read-only")
		w.exec(w.name, w.either("SELECT pg_promote()", "SET GLOBAL read_only = 0"))
		w.acquire(locks, 0)
	})
}

func TestLockAfterARestoredBackup(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks := w.locks(w.db)
		require.NoError(w, w.acquire(locks, 0).Release(w.ctx()))
		w.exec(w.name, "CREATE TABLE lock_backup AS SELECT * FROM coterie_locks")
		lost := w.acquire(locks, renewingTTL)
		w.exec(w.name, "DELETE FROM coterie_locks", "INSERT INTO coterie_locks SELECT * FROM lock_backup", "DROP TABLE lock_backup")
		require.ErrorIs(w, w.check(locks, lost), lock.ErrStale)
		require.Greater(w, w.acquire(locks, 0).Token(), lost.Token())
		w.await("the loss", func() bool { return lost.Err() != nil })
	})
}

func TestLockPassesAPausedTransactionAfterItsIdleTimeout(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks := w.locks(w.db)
		lease := w.acquire(locks, 0)
		setting := w.either("idle_in_transaction_session_timeout=1000", "idle_transaction_timeout=1")
		if mysqld != "" {
			setting = w.either(setting, "wait_timeout=1")
		}
		w.db = w.poolWith(setting)
		paused := w.snapshot(sql.LevelDefault)
		require.NoError(w, locks.Check(w.ctx(), paused, "job", lease.Token()))
		w.expire()
		w.acquire(locks, 0)
		require.Error(w, paused.Commit())
	})
}

func TestLockWarnsOfAServerThatCanLoseGrants(t *testing.T) {
	w := newLockWorld(t, "west")
	w.exec("west", "SET GLOBAL innodb_flush_log_at_trx_commit = 0")
	defer w.exec("west", "SET GLOBAL innodb_flush_log_at_trx_commit = 1")
	var logged bytes.Buffer
	locks, err := sqllock.Open(w.ctx(), sqllock.Config{DB: w.db, Log: slog.New(slog.NewTextHandler(&logged, nil))})
	require.NoError(t, err)
	require.NoError(t, locks.Close())
	require.Contains(t, logged.String(), "innodb_flush_log_at_trx_commit is 0")
}
