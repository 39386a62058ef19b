package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

// BenchmarkCommit changes one row in each of two PostgreSQL databases. The floor sends the same statements without a journal.
// The cleanup of the table begins after 20 s, so use -benchtime 60s to include it.
func BenchmarkCommit(b *testing.B) {
	w := newWorld(b)
	w.exec("east", "DROP DATABASE IF EXISTS other", "CREATE DATABASE other")
	source := servers["east"].Source()
	pools := map[string]*sql.DB{"east": w.connect("pgx", source), "west": w.connect("pgx", strings.Replace(source, "/postgres?", "/other?", 1))}
	for _, db := range pools {
		db.SetMaxIdleConns(accounts + 1)
		require.NoError(b, createTables(db, accounts))
		require.NoError(b, second(db.Exec(sqltxn.Schema)))
	}
	b.Run("callers=16/impl=floor", func(b *testing.B) {
		measure(b, func(account int) error { return withoutJournal(b.Context(), pools, account) })
	})
	compareStores(b, w, pools, deposit)
}

// BenchmarkMixedCommit changes one row in PostgreSQL, which comes first, and one in MariaDB.
func BenchmarkMixedCommit(b *testing.B) {
	w := newTableWorld(b)
	for _, db := range w.direct {
		db.SetMaxIdleConns(accounts + 1)
	}
	compareStores(b, w, w.direct, strings.Replace(deposit, "$1", "?", 1))
}

func compareStores(b *testing.B, w *world, pools map[string]*sql.DB, westDeposit string) {
	for _, mode := range []struct {
		name string
		cfg  sqltxn.Config
	}{
		{"coterie", sqltxn.Config{Dir: w.dir, Databases: pools}},
		{"coterie-table", sqltxn.Config{Table: decisionTable, Databases: pools}},
		{"coterie-audit", sqltxn.Config{Table: decisionTable, Databases: pools, Audit: true}},
	} {
		c := w.openConfig(mode.cfg)
		b.Run("callers=16/impl="+mode.name, func(b *testing.B) {
			measure(b, func(account int) error {
				return c.Run(b.Context(), both, func(_ context.Context, tx map[string]*sql.Tx) error {
					return errors.Join(second(tx["east"].Exec(deposit, account)), second(tx["west"].Exec(westDeposit, account)))
				})
			})
		})
		c.Close()
	}
}

const deposit = "UPDATE accounts SET balance = balance + 1 WHERE id = $1"

func measure(b *testing.B, commit func(account int) error) {
	var begun atomic.Int64
	var callers errgroup.Group
	for account := range accounts {
		callers.Go(func() (err error) {
			for err == nil && begun.Add(1) <= int64(b.N) {
				err = commit(account)
			}
			return err
		})
	}
	require.NoError(b, callers.Wait())
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commits/s")
}

func withoutJournal(ctx context.Context, pools map[string]*sql.DB, account int) error {
	conns := map[string]*sql.Conn{}
	for name, db := range pools {
		conn, err := db.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		conns[name] = conn
		if err := errors.Join(second(conn.ExecContext(ctx, "BEGIN")), second(conn.ExecContext(ctx, deposit, account))); err != nil {
			return err
		}
	}
	for _, statement := range []string{"PREPARE TRANSACTION", "COMMIT PREPARED"} {
		var phase errgroup.Group
		for name, conn := range conns {
			phase.Go(func() error { return second(conn.ExecContext(ctx, fmt.Sprintf("%s '%s%d'", statement, name, account))) })
		}
		if err := phase.Wait(); err != nil {
			return err
		}
	}
	return nil
}
