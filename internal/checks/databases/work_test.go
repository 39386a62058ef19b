package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

func TestExample(t *testing.T) {
	w := newWorld(t)
	for _, dir := range []string{w.dir, ""} {
		example := exec.Command("go", "run", "-C", "../../../examples/databases", ".",
			"-dir", dir, "-postgres", servers["east"].Source(), "-mysql", servers["west"].Source())
		output, err := example.CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	require.Equal(t, []string{"1060"}, w.column("west", "SELECT balance FROM accounts WHERE id = 0"))
}

func TestReadAfterRunSeesTheCommit(t *testing.T) {
	w := newWorld(t)
	c := w.open(w.dir)
	for i := range 100 {
		require.NoError(t, c.Run(w.ctx(), both, insert(fmt.Sprint(i))))
		for _, db := range w.pools {
			var count int
			require.NoError(t, db.QueryRow("SELECT count(*) FROM transfers").Scan(&count))
			require.Equal(t, i+1, count)
		}
	}
	require.EqualValues(t, 100, c.Metrics().Committed)
}

func TestTwoDatabasesOnOneServer(t *testing.T) {
	atEachServer(t, func(w *world, _ *sqltxn.Coordinator, name string) {
		w.exec(name, "DROP DATABASE IF EXISTS other", "CREATE DATABASE other")
		source := strings.NewReplacer("/postgres?", "/other?", "/test", "/other").Replace(servers[name].Source())
		w.direct["other"] = w.connect(servers[name].Driver, source)
		require.NoError(w, createTables(w.direct["other"], 0))
		c := w.openConfig(sqltxn.Config{Dir: w.TempDir(), Databases: map[string]*sql.DB{"a": w.pools[name], "b": w.direct["other"]}})
		w.proxies[name].at("COMMIT", func(caught) {})
		for i := range 10 {
			require.NoError(w, c.Run(w.ctx(), []string{"a", "b"}, insert(fmt.Sprint(i))))
		}
		require.Len(w, w.transfers(name), 10)
		require.Len(w, w.transfers("other"), 10)
	})
}

func TestWorkThatToleratesAnError(t *testing.T) {
	w := newWorld(t)
	c := w.open(w.dir)
	try := func(id, name string, statements ...string) error {
		return c.Run(w.ctx(), both, insert(id, func(_ context.Context, tx map[string]*sql.Tx) error {
			for _, statement := range statements {
				tx[name].Exec(statement)
			}
			return nil
		}))
	}
	const duplicate = "INSERT INTO accounts VALUES (0, 0)"
	err := try("failed", "east", duplicate)
	require.ErrorIs(t, err, txn.ErrAborted)
	require.ErrorAs(t, err, new(*pgconn.PgError))
	require.ErrorIs(t, try("ended", "east", "ROLLBACK"), txn.ErrAborted)
	require.ErrorIs(t, try("notifies", "east", "NOTIFY news"), txn.ErrAborted)
	require.NoError(t, try("savepoint", "east", "SAVEPOINT s", duplicate, "ROLLBACK TO s"))
	require.NoError(t, try("only the statement fails", "west", duplicate))
	w.endsWith("savepoint", "only the statement fails")
}

// The server rolls the whole branch back: mysql-net/MySqlConnector#1585.
func TestToleratedDeadlockAborts(t *testing.T) {
	inEachMode(t, func(w *world, c *sqltxn.Coordinator, name string) {
		var first sync.WaitGroup
		first.Add(2)
		var callers errgroup.Group
		for i := range 2 {
			callers.Go(func() error {
				return c.Run(w.ctx(), homeAt(name), insert(fmt.Sprint(i), func(_ context.Context, tx map[string]*sql.Tx) error {
					tx[name].Exec(fmt.Sprint("UPDATE accounts SET balance = 1 WHERE id = ", i))
					first.Done()
					first.Wait()
					tx[name].Exec(fmt.Sprint("UPDATE accounts SET balance = 2 WHERE id = ", 1-i))
					tx[name].Exec(fmt.Sprintf("INSERT INTO accounts VALUES (%d, 3)", 100+i))
					return nil
				}))
			})
		}
		require.ErrorIs(w, callers.Wait(), txn.ErrAborted)
		w.endsWith(w.transfers(name)[0])
		require.Len(w, w.column(name, "SELECT id FROM accounts WHERE balance = 3"), 1)
	})
}

func TestSmallPoolAndOneRow(t *testing.T) {
	for _, size := range []int{1, 4} {
		w := newWorld(t)
		for _, db := range w.pools {
			db.SetMaxOpenConns(size)
		}
		c := w.open(w.dir)
		var callers errgroup.Group
		callers.SetLimit(8)
		for i := range 80 {
			callers.Go(func() error { return c.Run(w.ctx(), both, transfer(fmt.Sprint(i))) })
		}
		require.NoError(t, callers.Wait())
		require.Len(t, w.transfers("west"), 80)
	}
}

func TestCarelessWork(t *testing.T) {
	inEachMode(t, func(w *world, c *sqltxn.Coordinator, name string) {
		const query = "SELECT id FROM accounts"
		var kept *sql.Tx
		var statement *sql.Stmt
		try := func(id string, f func() error) error {
			return c.Run(w.ctx(), homeAt(name), insert(id, func(_ context.Context, tx map[string]*sql.Tx) error {
				kept = tx[name]
				return f()
			}))
		}
		require.NoError(w, try("open rows", func() error { return second(kept.Query(query)) }))
		require.NoError(w, try("unread row", func() error { return kept.QueryRow(query).Err() }))
		require.NoError(w, try("open statement", func() (err error) { statement, err = kept.Prepare("DELETE FROM transfers"); return err }))
		require.Error(w, second(statement.Exec()))
		require.NoError(w, try("rows of a statement", func() error {
			s, _ := kept.Prepare(query)
			return second(s.Query())
		}))
		require.ErrorIs(w, try("nested", func() error {
			kept.Query(query)
			return errors.Join(second(kept.Exec("DELETE FROM transfers")), io.EOF)
		}), txn.ErrAborted)
		require.ErrorContains(w, try("commit", func() error { kept.Commit(); return nil }), "neither Commit")
		require.Error(w, kept.QueryRow("DELETE FROM transfers").Err())
		require.ErrorIs(w, second(kept.Exec("DELETE FROM transfers")), sql.ErrTxDone)
		require.ErrorIs(w, try("error", func() error { return io.EOF }), io.EOF)
		require.Panics(w, func() { try("panic", func() error { panic(io.EOF) }) })
		w.endsWith("open rows", "unread row", "open statement", "rows of a statement")
	})
}

func TestIsolation(t *testing.T) {
	w := newWorld(t)
	for level, want := range map[sql.IsolationLevel]int{sql.LevelReadCommitted: 1, sql.LevelRepeatableRead: 0} {
		c := w.openConfig(sqltxn.Config{Dir: t.TempDir(), Databases: w.pools, Isolation: level})
		require.NoError(t, c.Run(w.ctx(), both, func(_ context.Context, all map[string]*sql.Tx) error {
			for name, tx := range all {
				var before, after int
				require.NoError(t, tx.QueryRow("SELECT max(balance) FROM accounts").Scan(&before))
				w.exec(name, "UPDATE accounts SET balance = balance + 1")
				require.NoError(t, tx.QueryRow("SELECT max(balance) FROM accounts").Scan(&after))
				require.Equal(t, want, after-before, name)
			}
			return nil
		}))
	}
}

func TestMistakesOfTheSetUp(t *testing.T) {
	w := newWorld(t)
	c := w.open(w.dir)
	open := func() error { return second(sqltxn.Open(w.ctx(), sqltxn.Config{Dir: w.dir, Databases: w.direct})) }
	require.ErrorIs(t, open(), wal.ErrLocked)
	require.ErrorContains(t, c.Run(w.ctx(), []string{"east", "wset"}, insert("x")), `"wset"`)
	c.Close()
	require.ErrorIs(t, c.Run(w.ctx(), both, insert("x")), coterie.ErrClosed)
	w.exec("east", "CHECKPOINT") // the recovery must not meet a PREPARE
	w.restart("east", "--max_prepared_transactions=0")
	defer w.restart("east")
	require.ErrorContains(t, open(), `"east": max_prepared_transactions`)
}
