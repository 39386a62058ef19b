package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

func TestLostMessagesAndRestartsEndInOneOutcome(t *testing.T) {
	atEachServer(t, func(w *world, c *sqltxn.Coordinator, name string) {
		var committed []string
		for id, fault := range map[string]func(caught){
			"lost request":   func(caught) {},
			"lost response":  func(r caught) { r.deliver() },
			"restart before": func(caught) { w.restart(name) },
			"restart after":  func(r caught) { r.deliver(); w.restart(name) },
		} {
			w.proxies[name].at("PREPARE ", fault)
			require.ErrorIs(w, c.Run(w.ctx(), both, insert(id)), txn.ErrAborted, id)
			w.endsWith(committed...)

			w.proxies[name].at("COMMIT", fault)
			require.NoError(w, c.Run(w.ctx(), both, insert(id)), id)
			require.Contains(w, w.transfers(name), id)
			committed = append(committed, id)
			w.endsWith(committed...)
		}
	})
}

// latePrepare closes the client's connection at its PREPARE. The returned function lets the server execute that statement.
func (w *world) latePrepare(name string) (deliver func()) {
	released, delivered := make(chan struct{}), make(chan struct{})
	w.proxies[name].at("PREPARE ", func(r caught) {
		r.hangUp()
		<-released
		r.deliver()
		close(delivered)
	})
	return func() {
		close(released)
		<-delivered
	}
}

func TestPrepareThatArrivesAfterARestartOfTheInstance(t *testing.T) {
	atEachServer(t, func(w *world, c *sqltxn.Coordinator, name string) {
		deliver := w.latePrepare(name)
		require.ErrorIs(w, c.Run(w.ctx(), both, insert("x")), txn.ErrAborted)
		c.Close()
		w.open(w.dir)
		deliver()
		w.endsWith()
	})
}

// MariaDB calls a branch unknown while the old connection has it: actiontech/dble#1084.
func TestCommitWaitsForAHalfOpenConnection(t *testing.T) {
	if mysqld != "" {
		t.Skip("MySQL detaches a branch from its connection at PREPARE")
	}
	w := newWorld(t)
	c := w.open(w.dir)
	w.proxies["west"].at("COMMIT", func(r caught) {
		r.hangUp()
		w.await("a rejected commit", func() bool { return c.Metrics().Failures > 0 })
	})
	require.NoError(t, c.Run(w.ctx(), both, insert("x")))
	require.Len(t, w.transfers("west"), 1)
}

func TestBranchThatHasOnlyReadLosesItsConnection(t *testing.T) {
	atEachServer(t, func(w *world, c *sqltxn.Coordinator, name string) {
		w.proxies[name].at("COMMIT", func(caught) {})
		require.NoError(w, c.Run(w.ctx(), both, func(_ context.Context, tx map[string]*sql.Tx) error {
			return tx[name].QueryRow("SELECT count(*) FROM accounts").Scan(new(int))
		}))
		w.endsWith()
	})
}

func TestLostCommitWithoutAutocommit(t *testing.T) {
	w := newWorld(t)
	w.pools["west"] = w.connect("mysql", fmt.Sprintf(servers["west"].Pattern, w.proxies["west"].Addr())+"?autocommit=0")
	w.proxies["west"].at("COMMIT", func(caught) {})
	require.NoError(t, w.open(w.dir).Run(w.ctx(), both, insert("x")))
	w.endsWith("x")
	var autocommit bool
	require.NoError(t, w.pools["west"].QueryRow("SELECT @@autocommit").Scan(&autocommit))
	require.False(t, autocommit)
}

func TestDeadlineEndsADeadlockAcrossTheDatabases(t *testing.T) {
	w := newWorld(t)
	w.pools["west"] = w.connect("mysql", servers["west"].Source()+"?innodb_lock_wait_timeout=2")
	c := w.open(w.dir)
	update := map[string]string{"east": "UPDATE accounts SET balance = $1", "west": "UPDATE accounts SET balance = ?"}
	ctx, cancel := context.WithCancel(w.ctx())
	defer cancel()
	var first, callers sync.WaitGroup
	first.Add(len(both))
	for _, name := range both {
		callers.Go(func() {
			assert.ErrorIs(t, c.Run(ctx, both, insert(name, func(_ context.Context, tx map[string]*sql.Tx) error {
				tx[name].Exec(update[name], 1)
				first.Done()
				first.Wait()
				return second(tx[otherThan(name)].Exec(update[otherThan(name)], 2))
			})), txn.ErrAborted)
		})
	}
	w.await("the deadlock", func() bool { return len(w.column("east", "SELECT pid FROM pg_locks WHERE NOT granted")) > 0 })
	cancel()
	callers.Wait()
	w.endsWith()
}

func TestEndedContext(t *testing.T) {
	atEachServer(t, func(w *world, c *sqltxn.Coordinator, name string) {
		for word, want := range map[string]error{"INSERT": txn.ErrAborted, "PREPARE ": txn.ErrAborted, "COMMIT": txn.ErrNotVisible} {
			ctx, cancel := context.WithCancel(w.ctx())
			w.proxies[name].at(word, func(r caught) { r.deliver(); cancel() })
			require.ErrorIs(w, c.Run(ctx, both, insert(strings.ToLower(word))), want)
			cancel()
		}
		w.endsWith("commit")
	})
}

func TestCommitPassesAPoolThatWaitsForItsLocks(t *testing.T) {
	atEachServer(t, func(w *world, c *sqltxn.Coordinator, name string) {
		pool := w.pools[name]
		pool.SetMaxOpenConns(2)
		var others errgroup.Group
		w.proxies[name].at("COMMIT", func(caught) {
			for range 8 {
				others.Go(func() error { return second(pool.ExecContext(w.ctx(), "UPDATE accounts SET balance = 1 WHERE id = 0")) })
			}
			w.await("a full pool", func() bool { return pool.Stats().WaitCount >= 7 })
		})
		require.NoError(w, c.Run(w.ctx(), both, transfer("x")))
		require.NoError(w, others.Wait())
		c.Close()
		require.Equal(w, 2, pool.Stats().MaxOpenConnections)
	})
}

// strand stops an instance while one database has a prepared branch of the transfer x.
func (w *world) strand(c *sqltxn.Coordinator, name string, decided bool, more ...work) {
	word, want := "PREPARE ", txn.ErrAborted
	if decided {
		word, want = secondPhase[name], txn.ErrNotVisible
	}
	ctx, cancel := context.WithCancel(w.ctx())
	defer cancel()
	w.proxies[name].at(word, func(r caught) {
		w.proxies[name].down.Store(true)
		if decided {
			cancel()
		} else {
			r.deliver()
		}
	})
	require.ErrorIs(w, c.Run(ctx, homeAt(otherThan(name)), insert("x", more...)), want)
	c.Close()
	w.proxies[name].down.Store(false)
	require.Len(w, w.prepared(), 1)
}

func TestOpenSettlesOnlyItsOwnTransactions(t *testing.T) {
	for _, want := range [][]string{nil, {"x"}} {
		atEachServer(t, func(w *world, c *sqltxn.Coordinator, name string) {
			w.strand(c, name, want != nil)
			w.exec("east", "BEGIN", "PREPARE TRANSACTION 'a/1/1'")
			w.exec("west", "XA START 'a/1/1'", "DELETE FROM accounts", "XA END 'a/1/1'", "XA PREPARE 'a/1/1'")
			w.open(w.TempDir())
			w.openConfig(sqltxn.Config{Dir: w.dir, Databases: map[string]*sql.DB{name: w.pools[otherThan(name)]}}).Close() // a wrong address
			require.Len(w, w.prepared(), 3)

			w.open(w.dir)
			require.Equal(w, []string{"a/1/1", "a/1/1"}, w.prepared())
			w.exec("east", "ROLLBACK PREPARED 'a/1/1'")
			w.exec("west", "XA ROLLBACK 'a/1/1'")
			w.endsWith(want...)
		})
	}
}

func otherThan(name string) string { return both[1-slices.Index(both, name)] }

func TestOperatorResolvesWithoutTheJournal(t *testing.T) {
	for _, want := range [][]string{nil, {"x"}} {
		atEachServer(t, func(w *world, lost *sqltxn.Coordinator, name string) {
			began := time.Now()
			for _, db := range both {
				w.exec(db, "DROP TABLE IF EXISTS ids", "CREATE TABLE ids (id TEXT)")
			}
			w.strand(lost, name, want != nil, func(ctx context.Context, tx map[string]*sql.Tx) error {
				return errors.Join(second(tx["east"].Exec("INSERT INTO ids VALUES ($1)", sqltxn.ID(ctx))),
					second(tx["west"].Exec("INSERT INTO ids VALUES (?)", sqltxn.ID(ctx))))
			})
			c := w.open(w.TempDir())
			branches, err := c.InDoubt(w.ctx())
			require.NoError(w, err)
			require.Len(w, branches, 1)
			b := branches[0]
			require.Equal(w, name, b.Database)
			require.False(w, b.Own)
			require.Positive(w, b.Age)
			require.Less(w, b.Age, time.Since(began)+time.Second)
			require.GreaterOrEqual(w, c.Metrics().OldestInDoubt, b.Age)

			require.ErrorIs(w, lost.Resolve(w.ctx(), b, true), txn.ErrContradiction)
			require.NoError(w, c.Resolve(w.ctx(), b, slices.Contains(w.column(otherThan(name), "SELECT id FROM ids"), string(b.ID))))
			require.ErrorIs(w, c.Resolve(w.ctx(), b, true), txn.ErrUnknown)
			w.endsWith(want...)
			w.await("the metric", func() bool { return c.Metrics().OldestInDoubt == 0 })
		})
	}
}
