package sqllock_test //nolint:testableexamples // this module has no driver

import (
	"context"
	"database/sql"
	"log"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/sqllock"
)

var db *sql.DB // from sql.Open: PostgreSQL, with the table from sqllock.PostgresSchema

// A cron job runs once in each hour, however many instances a service has. It records each hour in this table:
//
//	CREATE TABLE reports (hour timestamptz PRIMARY KEY, orders bigint NOT NULL)
//
// The tests in internal/checks/databases run this code on a real server.
func Example() {
	ctx := context.Background()
	locks, err := sqllock.Open(ctx, sqllock.Config{DB: db, Log: slog.Default()})
	if err != nil {
		log.Panic(err)
	}
	defer locks.Close()
	reportHourly(ctx, db, locks)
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
