package sqllock_test //nolint:testableexamples // this module has no driver

import (
	"context"
	"database/sql"
	"errors"
	"log"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/sqllock"
)

var db *sql.DB // from sql.Open, with the table from sqllock.PostgresSchema or sqllock.MySQLSchema

// Several instances run a singleton job, one at a time. The tests in examples/databases run this code on real servers.
func Example() {
	if err := runBilling(context.Background(), db); err != nil {
		log.Print(err)
	}
}

// bill is the singleton job. It waits until no other instance runs it.
func bill(ctx context.Context, db *sql.DB, locks *sqllock.Client) error {
	return lock.Do(ctx, locks, "billing", lock.Options{}, func(ctx context.Context, token uint64) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := locks.Check(ctx, tx, "billing", token); err != nil {
			return err // another instance may have taken over
		}
		_, err = tx.ExecContext(ctx, "UPDATE invoices SET billed = TRUE WHERE NOT billed")
		if err != nil {
			return err
		}
		return tx.Commit()
	})
}

// runBilling starts three instances. In a service, each instance is a process.
func runBilling(ctx context.Context, db *sql.DB) error {
	results := make(chan error)
	instance := func() error {
		locks, err := sqllock.Open(ctx, sqllock.Config{DB: db})
		if err != nil {
			return err
		}
		defer locks.Close()
		return bill(ctx, db, locks)
	}
	for range 3 {
		go func() { results <- instance() }()
	}
	return errors.Join(<-results, <-results, <-results)
}
