package databases

import (
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

const decisionTable = "coterie_decisions"

// newTableWorld has empty decision tables, and pools of an ordinary role.
func newTableWorld(t testing.TB) *world {
	w := newWorld(t)
	w.useOrdinaryRoles()
	for _, name := range both {
		w.exec(name, "DROP TABLE IF EXISTS "+decisionTable, sqltxn.Schema)
	}
	return w
}

func (w *world) openTable(pools map[string]*sql.DB) *sqltxn.Coordinator {
	warnings := slog.New(slog.NewTextHandler(w.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	return w.openConfig(sqltxn.Config{Table: decisionTable, Databases: pools, Log: warnings})
}

// homeAt names both databases, so that one of them stores the decision.
func homeAt(name string) []string { return []string{name, otherThan(name)} }

// withEachStore runs a test with a directory and with a table. The function open uses the current pools.
func withEachStore(t *testing.T, test func(w *world, open func() *sqltxn.Coordinator)) {
	t.Run("dir", func(t *testing.T) {
		w := newTableWorld(t)
		test(w, func() *sqltxn.Coordinator { return w.open(w.dir) })
	})
	t.Run("table", func(t *testing.T) {
		w := newTableWorld(t)
		test(w, func() *sqltxn.Coordinator { return w.openTable(w.pools) })
	})
}

// inEachMode is atEachServer with each store, as an ordinary role and through pgxpool.
func inEachMode(t *testing.T, test func(w *world, c *sqltxn.Coordinator, name string)) {
	for _, name := range both {
		t.Run(name, func(t *testing.T) {
			withEachStore(t, func(w *world, open func() *sqltxn.Coordinator) {
				w.usePgxpool(4)
				test(w, open(), name)
			})
		})
	}
}

// statements is work for one database.
func statements(name string, all ...string) work {
	return func(_ context.Context, tx map[string]*sql.Tx) (err error) {
		for _, statement := range all {
			err = errors.Join(err, second(tx[name].Exec(statement)))
		}
		return err
	}
}

func TestCloseBesideCallersReleasesAllRows(t *testing.T) {
	withEachStore(t, func(w *world, open func() *sqltxn.Coordinator) {
		for round := range 12 {
			c := open()
			var calls atomic.Int64
			var callers sync.WaitGroup
			for range 6 {
				callers.Go(func() {
					for !errors.Is(c.Run(w.ctx(), homeAt(both[round%2]), insert(rand.Text())), coterie.ErrClosed) {
						if calls.Add(1) == 10 {
							assert.NoError(w, c.Close())
						}
					}
				})
			}
			callers.Wait()
			w.awaitIdle()
		}
		w.endsWith(w.transfers("east")...)
	})
}

// onTransfer gives the table transfers of east a deferred trigger.
func (w *world) onTransfer(body string) {
	w.exec("east", "CREATE OR REPLACE FUNCTION on_transfer() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN "+body+"; RETURN NULL; END$$",
		"CREATE CONSTRAINT TRIGGER late AFTER INSERT ON transfers INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION on_transfer()")
}

func (w *world) waitersInEast() int {
	return len(w.column("east", "SELECT pid FROM pg_locks WHERE NOT granted"))
}

// holdPrepare blocks each PREPARE of a transfer in east until release is called.
func (w *world) holdPrepare() (release func()) {
	w.onTransfer("PERFORM pg_advisory_xact_lock_shared(1)")
	tx, err := w.direct["east"].BeginTx(w.ctx(), nil)
	require.NoError(w, err)
	require.NoError(w, second(tx.Exec("SELECT pg_advisory_xact_lock(1)")))
	return func() { tx.Rollback() }
}

func TestCancelledPrepareEndsOnItsOwnConnection(t *testing.T) {
	withEachStore(t, func(w *world, open func() *sqltxn.Coordinator) {
		w.pools["east"].SetMaxIdleConns(4)
		c, release := open(), w.holdPrepare()
		ctx, cancel := context.WithCancel(w.ctx())
		result := make(chan error)
		go func() { result <- c.Run(ctx, homeAt("west"), insert("x")) }()
		w.await("the PREPARE", func() bool { return w.waitersInEast() == 1 })
		backend := w.column("east", "SELECT pid FROM pg_locks WHERE NOT granted")[0]
		cancel()
		require.ErrorIs(w, <-result, context.Canceled)
		release()
		c.Close()
		w.endsWith()
		require.Contains(w, w.column("east", "SELECT pid FROM pg_stat_activity WHERE state = 'idle'"), backend)
	})
}

func TestCloseEndsABranchThatLostItsConnection(t *testing.T) {
	inEachMode(t, func(w *world, c *sqltxn.Coordinator, name string) {
		w.proxies[name].at("PREPARE ", func(r caught) { r.deliver() })
		require.ErrorIs(w, c.Run(w.ctx(), homeAt(otherThan(name)), insert("x")), txn.ErrAborted)
		require.NoError(w, c.Close())
		require.Empty(w, w.prepared())
	})
}

func TestDeadlineIsNotACancellation(t *testing.T) {
	inEachMode(t, func(w *world, c *sqltxn.Coordinator, name string) {
		slow := statements(name, map[string]string{"east": "SELECT pg_sleep(5)", "west": "SELECT sleep(5)"}[name])
		ownError := func(ctx context.Context, _ map[string]*sql.Tx) error { <-ctx.Done(); return driver.ErrBadConn }
		for _, f := range []work{slow, ownError} {
			ctx, cancel := context.WithTimeout(w.ctx(), 50*time.Millisecond)
			defer cancel()
			err := c.Run(ctx, both, f)
			require.ErrorIs(w, err, context.DeadlineExceeded)
			require.NotErrorIs(w, err, context.Canceled)
		}
	})
}

func TestWorkChangesItsRoleAndSearchPath(t *testing.T) {
	withEachStore(t, func(w *world, open func() *sqltxn.Coordinator) {
		w.exec("east", `DROP ROLE IF EXISTS "Cus""tomer"`, `CREATE ROLE "Cus""tomer" ROLE `+ordinaryRole)
		w.onTransfer(`ASSERT current_user = 'Cus"tomer' OR current_setting('server_version_num')::int >= 180000`)
		w.usePgxpool(2)
		c := open()
		asCustomer := statements("east", `SET LOCAL ROLE "Cus""tomer"`, "SET LOCAL search_path = ''")
		w.proxies["east"].at("COMMIT PREPARED", func(caught) {})
		require.NoError(w, c.Run(w.ctx(), homeAt("west"), insert("recovered", asCustomer)))

		w.proxies["east"].at("SET ROLE", func(caught) { w.Error("a later branch still has the role of its work") })
		for _, name := range both {
			require.NoError(w, c.Run(w.ctx(), homeAt(name), insert(name, asCustomer)))
		}
		w.endsWith("recovered", "east", "west")
		c.Close()
		for range 2 {
			conn, err := w.pools["east"].Conn(w.ctx())
			require.NoError(w, err)
			defer conn.Close()
			var role string
			require.NoError(w, conn.QueryRowContext(w.ctx(), "SELECT current_user").Scan(&role))
			require.Equal(w, ordinaryRole, role)
		}
	})
}

// demote makes a server a standby. A read-only MySQL stands for a replica.
func (w *world) demote(name string) (promote func()) {
	statement := "SET GLOBAL read_only = 0"
	if name == "west" {
		w.restart(name, "--read-only")
	} else {
		statement = "SELECT pg_promote()"
		assert.NoError(w, os.WriteFile(filepath.Join(servers[name].Dir, "data", "standby.signal"), nil, 0o644))
		w.restart(name)
	}
	promote = sync.OnceFunc(func() { w.exec(name, statement) })
	w.Cleanup(promote)
	return promote
}

func TestRunWaitsForThePromotionOfAStandby(t *testing.T) {
	inEachMode(t, func(w *world, c *sqltxn.Coordinator, name string) {
		demoted, result := make(chan func()), make(chan error, 1)
		w.proxies[name].at(secondPhase[name], func(caught) { demoted <- w.demote(name) })
		go func() { result <- c.Run(w.ctx(), homeAt(otherThan(name)), insert("x")) }()
		promote := <-demoted
		w.await("the error", func() bool { return strings.Contains(fmt.Sprint(second(c.InDoubt(w.ctx()))), "standby") })
		w.await("the metric", func() bool { return c.Metrics().InDoubt == 1 })
		require.Empty(w, result)
		promote()
		require.NoError(w, <-result)
		require.Equal(w, []string{"x"}, w.transfers(name))
	})
}

var secondPhase = map[string]string{"east": "COMMIT PREPARED", "west": "XA COMMIT"}

func TestRecoveryOutlastsSlowConnections(t *testing.T) {
	w := newWorld(t)
	cfg, err := pgx.ParseConfig(w.proxiedSource("east"))
	require.NoError(t, err)
	var delay atomic.Int64
	pool := stdlib.OpenDB(*cfg, stdlib.OptionBeforeConnect(func(ctx context.Context, _ *pgx.ConnConfig) error {
		select {
		case <-time.After(time.Duration(delay.Load())):
		case <-ctx.Done():
		}
		return ctx.Err()
	}))
	defer pool.Close()
	pool.SetMaxIdleConns(0)
	w.pools["east"] = pool
	c := w.open(w.dir)
	w.proxies["east"].at("COMMIT", func(caught) { delay.Store(int64(4200 * time.Millisecond)) })
	go c.Run(w.ctx(), both, insert("x"))
	w.await("the commit", func() bool { return len(w.transfers("east")) == 1 })
	delay.Store(0)
}

func TestServerThatCanLoseCommits(t *testing.T) {
	w := newTableWorld(t)
	check := func(pool *sql.DB, reason string) {
		pools := map[string]*sql.DB{"west": pool}
		require.ErrorContains(t, second(sqltxn.Open(w.ctx(), sqltxn.Config{Table: decisionTable, Databases: pools})), reason)
		var logged bytes.Buffer
		w.openConfig(sqltxn.Config{Dir: w.dir, Databases: pools, Log: slog.New(slog.NewTextHandler(&logged, nil))}).Close()
		require.Regexp(t, "WARN.*"+reason, logged.String())
	}
	defer w.restart("west")
	w.restart("west", "--log-bin", "--sync-binlog=0")
	check(w.direct["west"], "sync_binlog")
	w.exec("west", "SET GLOBAL innodb_flush_log_at_trx_commit = 2")
	check(w.direct["west"], "innodb_flush_log_at_trx_commit")
	if mysqld == "" {
		w.restart("west", "--version=8.0.29")
		check(w.direct["west"], "8.0.30")
	}
}
