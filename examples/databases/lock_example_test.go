package main

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/sqllock"
)

func TestLockExampleRuns(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		w.exec(w.name, "CREATE TABLE invoices (billed boolean)", "INSERT INTO invoices VALUES (FALSE)")
		defer w.exec(w.name, "DROP TABLE invoices")
		require.NoError(w, runBilling(w.ctx(), w.db))
		require.Len(w, w.column(w.name, "SELECT 1 FROM invoices WHERE billed"), 1)
	})
}

func TestLockExampleEqualsTheGodoc(t *testing.T) {
	code := func(file string) string {
		source, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) {
			t.Skip("this directory is a copy")
		}
		_, job, found := strings.Cut(string(source), "\n// bill is")
		require.True(t, found, err)
		return job
	}
	require.Equal(t, code("../../lock/sqllock/example_test.go"), code("lock_example_test.go"))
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
