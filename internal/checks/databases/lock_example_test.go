package databases

import (
	"context"
	"database/sql"
	"log"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/sqllock"
)

// newReportWorld has the tables of the example. Each read of orders counts one run in the sequence runs.
func newReportWorld(t *testing.T) *lockWorld {
	w := newLockWorld(t, "east")
	w.exec("east", "DROP TABLE IF EXISTS orders", documented(t, "lock/sqllock/example_test.go", `(CREATE TABLE .*)`)[0], "CREATE SEQUENCE runs",
		"CREATE VIEW orders AS SELECT nextval('runs')")
	t.Cleanup(func() { w.exec("east", "DROP VIEW orders", "DROP SEQUENCE runs", "DROP TABLE reports") })
	return w
}

func TestLockExampleRunsOnceInEachPeriod(t *testing.T) {
	w := newReportWorld(t)
	var instances sync.WaitGroup
	for range 3 {
		locks, ctx := w.locks(w.db), w.ctx()
		instances.Go(func() {
			for hour := range int64(10) {
				assert.NoError(t, lock.Do(ctx, locks, "report", lock.Options{}, func(ctx context.Context, token uint64) error {
					return reportOnce(ctx, w.db, locks, token, time.Unix(hour*3600, 0))
				}))
			}
		})
	}
	instances.Wait()
	require.Len(t, w.column("east", "SELECT hour FROM reports"), 10)
	require.Equal(t, []string{"10"}, w.column("east", "SELECT last_value FROM runs"))
}

func TestLockExampleBeginsWithTheCurrentHour(t *testing.T) {
	w := newReportWorld(t)
	ctx, stop := context.WithCancel(w.ctx())
	var instance sync.WaitGroup
	defer instance.Wait()
	defer stop()
	locks := w.locks(w.db)
	instance.Go(func() { reportHourly(ctx, w.db, locks) })
	w.await("a report", func() bool { return len(w.column("east", "SELECT hour FROM reports")) > 0 })
}

func TestLockExampleEqualsTheGodoc(t *testing.T) {
	source, err := os.ReadFile("lock_example_test.go")
	require.NoError(t, err)
	godoc := documented(t, "lock/sqllock/example_test.go", `(?s)\n(// reportHourly runs.*)`)[0]
	require.True(t, strings.HasSuffix(string(source), godoc))
}

// reportHourly runs on each instance, until ctx is done.
func reportHourly(ctx context.Context, db *sql.DB, locks *sqllock.Client) {
	for ctx.Err() == nil {
		hour := time.Now().Truncate(time.Hour)
		err := lock.Do(ctx, locks, "report", lock.Options{}, func(ctx context.Context, token uint64) error {
			return reportOnce(ctx, db, locks, token, hour)
		})
		next := time.Until(hour.Add(time.Hour))
		if err != nil {
			log.Print(err)
			next = min(next, time.Minute)
		}
		select {
		case <-time.After(next):
		case <-ctx.Done():
		}
	}
}

// reportOnce skips an hour that is done. The lock alone would let each instance run the job, one after another.
func reportOnce(ctx context.Context, db *sql.DB, locks *sqllock.Client, token uint64, hour time.Time) error {
	var done bool
	err := db.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM reports WHERE hour = $1)", hour).Scan(&done)
	if err != nil || done {
		return err
	}
	// The slow work needs no transaction. After a crash it runs again.
	var orders int
	if err := db.QueryRowContext(ctx, "SELECT count(*) FROM orders").Scan(&orders); err != nil {
		return err
	}

	// One short transaction stores the result with its hour.
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := locks.Check(ctx, tx, "report", token); err != nil {
		return err // another instance may have taken over
	}
	if _, err := tx.ExecContext(ctx, "INSERT INTO reports (hour, orders) VALUES ($1, $2)", hour, orders); err != nil {
		return err
	}
	return tx.Commit()
}
