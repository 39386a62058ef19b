// Command bank moves money between the accounts of three branches by seven kinds of transactions, and prints a table.
//
// In the first three rows, branches crash and restart from their disks. In the other rows the data is in memory, and a
// coordinator is killed within a transfer and stays away. The command exits with status 1 if money was created or
// lost, or if a transaction stays in doubt.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const about = "Moves money between three branches by seven kinds of transactions, while branches or coordinators crash. " +
	"Exits 1 if money appears or is lost."

const (
	accounts = 20  // at each branch
	opening  = 100 // in each account
	clients  = 6
	each     = 60 // transfers of each client
	crashes  = 4
)

// tally counts the results of the transfers of one variant.
type tally struct {
	committed, aborted, unsure int // unsure: the client was not told, because of a crash
	inDoubt                    int // transactions that will never be decided
	before, after              int // the sum of all accounts
	crashes                    int
	longest                    time.Duration // wait of one transfer
}

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "bank:", err)
		os.Exit(1)
	}
}

func run() error {
	dir, err := os.MkdirTemp("", "bank")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	fmt.Printf("%-18s%10s%10s%10s%10s%10s%12s%12s%14s\n",
		"", "committed", "aborted", "unsure", "in doubt", "crashes", "sum before", "sum after", "longest wait")
	for _, v := range []struct {
		name string
		run  func(ctx context.Context, dir string) (tally, error)
	}{
		{"two-phase commit", runTwoPhase},
		{"one store", runOneStore},
		{"sagas", runSagas},
		{"percolator", runPercolator},
		{"paxoscommit", runPaxosCommit},
		{"locking", runLocking},
		{"choreo", runChoreo},
	} {
		ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
		t, err := v.run(ctx, filepath.Join(dir, v.name))
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", v.name, err)
		}
		fmt.Printf("%-18s%10d%10d%10d%10d%10d%12d%12d%14v\n",
			v.name, t.committed, t.aborted, t.unsure, t.inDoubt, t.crashes, t.before, t.after, t.longest.Round(100*time.Microsecond))
		if t.before != t.after || t.inDoubt > 0 {
			return fmt.Errorf("%s: sum %d before, %d after, %d in doubt", v.name, t.before, t.after, t.inDoubt)
		}
	}
	return nil
}
