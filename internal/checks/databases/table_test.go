package databases

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

func atEachHome(t *testing.T, test func(w *world, c *sqltxn.Coordinator, home string)) {
	for _, home := range both {
		t.Run(home, func(t *testing.T) {
			w := newTableWorld(t)
			test(w, w.openTable(w.pools), home)
		})
	}
}

// decision matches only the commit of the home. PostgreSQL's message has its length before the statement.
var decision = map[string]string{"east": "\vCOMMIT\x00", "west": "ONE PHASE"}

func (w *world) decisions(name string) []string {
	return w.column(name, "SELECT id FROM "+decisionTable+" WHERE length(id) = 32")
}

// visit is an instance that recovers and cleans up once.
func (w *world) visit(pools map[string]*sql.DB) { w.openTable(pools).Close() }

// passAnHour makes all rows of a table old.
func (w *world) passAnHour(name string) {
	w.exec(name, "UPDATE "+decisionTable+" SET epoch = epoch + 720 WHERE id = 'header'")
}

func TestLostDecisionIsFoundInTheTable(t *testing.T) {
	atEachHome(t, func(w *world, c *sqltxn.Coordinator, home string) {
		for _, databases := range [][]string{homeAt(home), {home}} {
			id := fmt.Sprint(len(databases))
			w.proxies[home].at(decision[home], func(caught) {})
			require.ErrorIs(w, c.Run(w.ctx(), databases, insert("lost")), txn.ErrAborted)
			w.proxies[home].at(decision[home], func(r caught) { r.deliver() })
			require.NoError(w, c.Run(w.ctx(), databases, insert(id)))
			require.Equal(w, []string{"2"}, w.transfers(otherThan(home)))
			w.visit(w.direct)
		}
		w.awaitIdle()
		require.Equal(w, []string{"1", "2"}, w.transfers(home))
	})
}

func TestOpenEndsTheTransactionsOfADeadInstance(t *testing.T) {
	for _, want := range [][]string{nil, {"x"}} {
		atEachHome(t, func(w *world, dead *sqltxn.Coordinator, home string) {
			w.strand(dead, otherThan(home), want != nil)
			w.openTable(w.pools)
			w.endsWith(want...)
		})
	}
}

func TestRecoveryWaitsForAnOpenDecision(t *testing.T) {
	atEachHome(t, func(w *world, c *sqltxn.Coordinator, home string) {
		require.NoError(w, c.Run(w.ctx(), homeAt(home), insert("old")))
		ctx, cancel := context.WithCancel(w.ctx())
		defer cancel()
		late, resume := context.WithCancel(w.ctx())
		defer resume()
		w.proxies[home].at(decision[home], func(r caught) { cancel(); r.hangUp(); <-late.Done(); r.deliver() })
		err := c.Run(ctx, homeAt(home), insert("x"))
		require.ErrorIs(w, err, coterie.ErrUnknownOutcome)
		require.NotErrorIs(w, err, context.Canceled)
		c.Close()

		w.passAnHour(home)
		other := w.openTable(w.pools)
		require.Empty(w, w.decisions(home), "the open row must not block the cleanup")
		branches, err := other.InDoubt(w.ctx())
		require.NoError(w, err)
		require.Len(w, branches, 1)
		require.True(w, branches[0].Own)
		require.ErrorIs(w, other.Resolve(w.ctx(), branches[0], false), txn.ErrContradiction)
		resume()
		w.endsWith("old", "x")
	})
}

func TestInstanceWakesAfterTheCleanup(t *testing.T) {
	atEachHome(t, func(w *world, c *sqltxn.Coordinator, home string) {
		w.proxies[home].at(decision[home], func(r caught) {
			r.deliver()
			w.restart(otherThan(home)) // MariaDB keeps a branch for its connection
			w.visit(w.direct)
			w.passAnHour(home)
			w.visit(w.direct)
			assert.Empty(w, w.decisions(home))
		})
		require.ErrorIs(w, c.Run(w.ctx(), homeAt(home), insert("x")), coterie.ErrUnknownOutcome)
		w.endsWith("x")
	})
}

func TestIdleTimeoutFreesTheRowsOfAPausedInstance(t *testing.T) {
	for _, home := range both {
		t.Run(home, func(t *testing.T) {
			w := newTableWorld(t)
			w.pools["east"] = w.connect("pgx", w.proxiedSource("east")+"&idle_in_transaction_session_timeout=1000")
			w.pools["west"] = w.connect("mysql", w.proxiedSource("west")+"?wait_timeout=1")
			w.proxies[home].at(decision[home], func(r caught) { w.awaitIdle(); r.deliver() })
			require.ErrorIs(w, w.openTable(w.pools).Run(w.ctx(), homeAt(home), insert("x")), txn.ErrAborted)
			w.endsWith()
		})
	}
}

// copyOf returns a new database on the same server, with the rows of the decision table.
func (w *world) copyOf(name string) *sql.DB {
	w.exec(name, "DROP DATABASE IF EXISTS staging", "CREATE DATABASE staging")
	db := w.connect(servers[name].Driver, strings.NewReplacer("/postgres?", "/staging?", "/test", "/staging").Replace(servers[name].Source()))
	header := w.column(name, "SELECT detail FROM "+decisionTable+" WHERE id = 'header'")[0]
	require.NoError(w, second(db.Exec(sqltxn.Schema)))
	require.NoError(w, second(db.Exec("INSERT INTO "+decisionTable+" VALUES ('header', 0, '"+header+"', 0, 0)")))
	return db
}

func TestWrongAddressNeitherDecidesNorCleans(t *testing.T) {
	atEachHome(t, func(w *world, c *sqltxn.Coordinator, home string) {
		other := otherThan(home)
		w.strand(c, other, true)
		w.passAnHour(home)
		w.visit(map[string]*sql.DB{home: w.copyOf(home), other: w.direct[other]})
		if other == "east" { // any database of a MySQL server lists the branch, and may commit it
			w.visit(map[string]*sql.DB{home: w.direct[home], other: w.copyOf(other)})
		}
		w.visit(map[string]*sql.DB{home: w.direct[home]})
		w.open(w.dir).Close()
		require.Len(w, w.prepared(), 1)
		require.Len(w, w.decisions(home), 1)

		w.openTable(map[string]*sql.DB{"renamed": w.direct[home], "too": w.direct[other]})
		w.endsWith("x")
	})
}

func TestRowStaysUntilALoginMayEndItsBranch(t *testing.T) {
	w := newTableWorld(t)
	w.strand(w.openTable(w.pools), "east", true)
	w.passAnHour("west")
	w.exec("east", "DROP ROLE IF EXISTS rotated", "CREATE ROLE rotated LOGIN IN ROLE pg_read_all_data, pg_write_all_data")
	w.pools["east"] = w.connect("pgx", strings.Replace(w.proxiedSource("east"), ordinaryRole, "rotated", 1))
	w.visit(w.pools)
	require.Len(t, w.prepared(), 1)
	require.Len(t, w.decisions("west"), 1)

	w.exec("east", "GRANT "+ordinaryRole+" TO rotated")
	w.openTable(w.pools)
	w.endsWith("x")
}

func TestEmptiedTableLeavesItsTransactionsToTheOperator(t *testing.T) {
	atEachHome(t, func(w *world, dead *sqltxn.Coordinator, home string) {
		w.strand(dead, otherThan(home), true)
		w.exec(home, "TRUNCATE "+decisionTable)
		c := w.openTable(w.pools)
		branches, err := c.InDoubt(w.ctx())
		require.NoError(w, err)
		require.Len(w, branches, 1)
		require.False(w, branches[0].Own)
		require.NoError(w, c.Resolve(w.ctx(), branches[0], true))
		w.endsWith("x")
	})
}

func TestCleanupFollowsTheEpochsWhateverTheClockSays(t *testing.T) {
	atEachHome(t, func(w *world, c *sqltxn.Coordinator, home string) {
		require.NoError(w, c.Run(w.ctx(), homeAt(home), insert("x")))
		c.Close()
		var backlog []string
		for i := range 4500 {
			backlog = append(backlog, fmt.Sprintf("('%032x', 0, '', 0, 0)", i))
		}
		w.exec(home, "INSERT INTO "+decisionTable+" VALUES "+strings.Join(backlog, ", "))
		w.pools["west"] = w.connect("mysql", w.proxiedSource("west")+"?autocommit=0&sql_safe_updates=1&sql_select_limit=2")
		for _, jump := range []int{-5, 3e6, -3e6, -5} {
			require.Len(w, w.decisions(home), 4501)
			w.exec(home, fmt.Sprintf("UPDATE %s SET epoch_began = epoch_began + %d WHERE id = 'header'", decisionTable, jump))
			w.visit(w.pools)
		}
		require.Len(w, w.decisions(home), 2501, "Open deletes one batch")
		w.visit(w.pools)
		w.visit(w.pools)
		require.Empty(w, w.decisions(home))
		w.endsWith("x")
	})
}

func TestDecisionIsDurableWithoutSynchronousCommit(t *testing.T) {
	w := newTableWorld(t)
	w.restart("east", "--synchronous_commit=off", "--wal_writer_delay=10000")
	w.useOrdinaryRoles()
	c := w.openTable(w.pools)
	for _, id := range []string{"a", "b", "c"} {
		assert.NoError(t, c.Run(w.ctx(), both, insert(id, statements("east", "SET LOCAL synchronous_commit = off"))))
	}
	w.restart("east")
	w.endsWith("a", "b", "c")
}

func TestHomeRejectsItsCommit(t *testing.T) {
	w := newTableWorld(t)
	c := w.openConfig(sqltxn.Config{Table: decisionTable, Databases: w.pools, Isolation: sql.LevelSerializable})
	for _, statement := range []string{"ROLLBACK", "SET TRANSACTION READ ONLY", "SELECT 1/0"} {
		tolerant := func(_ context.Context, tx map[string]*sql.Tx) error { tx["east"].Exec(statement); return nil }
		require.ErrorIs(t, c.Run(w.ctx(), both, insert("x", tolerant)), txn.ErrAborted, statement)
	}
	// PostgreSQL rejects this cursor only at the commit, as it does with some serialization failures.
	err := c.Run(w.ctx(), both, insert("x", statements("east", "DECLARE c CURSOR WITH HOLD FOR SELECT 1/id FROM accounts")))
	require.ErrorIs(t, err, txn.ErrAborted)
	require.ErrorAs(t, err, new(*pgconn.PgError))
	require.Empty(t, w.prepared())

	var callers errgroup.Group
	for i := range 16 {
		callers.Go(func() error { return c.Run(w.ctx(), homeAt(both[i%2]), insert(fmt.Sprint(i))) })
	}
	require.NoError(t, callers.Wait(), "the decisions must not conflict")
	require.Len(t, w.transfers("west"), 16)
}

func TestHomeThatAServerRecoversAsPreparedCommits(t *testing.T) {
	w := newTableWorld(t)
	w.proxies["west"].at("ONE PHASE", func(r caught) {
		copy(r.request, strings.NewReplacer("COMMIT", "PREPARE", " ONE PHASE", "         ").Replace(string(r.request)))
		r.deliver()
	})
	require.NoError(t, w.openTable(w.pools).Run(w.ctx(), homeAt("west"), insert("x")))
	w.endsWith("x")
}

func TestRecoveryPassesAPgxpoolThatWaitsForADeadInstance(t *testing.T) {
	w := newTableWorld(t)
	dead := w.openTable(w.pools)
	survivor := &world{TB: t, pools: map[string]*sql.DB{}, proxies: map[string]*proxy{}, ordinary: true}
	for name, s := range servers {
		survivor.proxies[name] = newProxy(t, s.Address())
	}
	survivor.pools["west"] = w.connect("mysql", survivor.proxiedSource("west"))
	survivor.usePgxpool(3)
	w.openTable(survivor.pools)
	survivor.proxies["west"].down.Store(true) // the recovery must not finish before the pool is full

	const update = "UPDATE accounts SET balance = 1"
	w.strand(dead, "east", true, statements("east", update))
	var requests sync.WaitGroup
	for range 8 {
		requests.Go(func() { assert.NoError(t, second(survivor.pools["east"].ExecContext(w.ctx(), update))) })
	}
	w.await("a full pool", func() bool { return w.waitersInEast() >= 2 })
	survivor.proxies["west"].down.Store(false)
	requests.Wait()
	w.endsWith("x")
}

func TestTableBehindSmallPools(t *testing.T) {
	w := newTableWorld(t)
	w.usePgxpool(1)
	w.pools["west"].SetMaxOpenConns(1)
	require.NoError(t, w.openTable(w.pools).Run(w.ctx(), both, insert("pgxpool")))
	w.pools["east"] = w.pgBouncer("session", 4)
	w.proxies["east"].at("COMMIT PREPARED", func(caught) {})
	require.NoError(t, w.openTable(w.pools).Run(w.ctx(), homeAt("west"), insert("pgbouncer")))
	w.endsWith("pgxpool", "pgbouncer")
}

func TestMoveFromDirToTable(t *testing.T) {
	w := newTableWorld(t)
	w.strand(w.open(w.dir), "west", true)
	require.NoError(t, w.openTable(w.pools).Run(w.ctx(), both, insert("table")))
	require.Len(t, w.prepared(), 1)
	c := w.openConfig(sqltxn.Config{Dir: w.dir, Table: decisionTable, Databases: w.pools})
	require.NoError(t, c.Run(w.ctx(), both, insert("both")))
	require.NoError(t, second(c.Participant("east")))
	w.endsWith("x", "table", "both")
	require.Len(t, w.decisions("east"), 2)
}

func TestMistakesWithTheTable(t *testing.T) {
	atEachHome(t, func(w *world, c *sqltxn.Coordinator, name string) {
		require.ErrorContains(w, second(c.Participant(name)), "Config.Dir")
		cfg := sqltxn.Config{Table: decisionTable, Databases: map[string]*sql.DB{"a": w.pools[name], "b": w.direct[name]}}
		open := func() error { return second(sqltxn.Open(w.ctx(), cfg)) }
		require.ErrorContains(w, open(), "or a copy")

		delete(cfg.Databases, "b")
		cfg.Table = map[string]string{"east": "public", "west": "test"}[name] + ".other_decisions"
		w.exec(name, "DROP TABLE IF EXISTS "+cfg.Table)
		_, ddl, _ := strings.Cut(open().Error(), "\n")
		w.exec(name, ddl)
		w.openConfig(cfg).Close()

		w.exec(name, "UPDATE "+cfg.Table+" SET detail = '2 newer'")
		require.ErrorAs(w, open(), new(*coterie.FormatError))
		w.exec(name, "ALTER TABLE "+cfg.Table+map[string]string{"east": " SET UNLOGGED", "west": " ENGINE = MyISAM"}[name])
		require.ErrorContains(w, open(), "crash-safe")
	})
}
