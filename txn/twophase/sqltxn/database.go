package sqltxn

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	// responseTimeout bounds one attempt to end or list transactions. A connection may die without a word.
	responseTimeout = 10 * time.Second
	// detachPause lets a server finish the close of a connection, before another connection ends its transaction.
	detachPause = 100 * time.Millisecond
)

// database ends the branches that have lost their connection.
type database struct {
	name       string
	pool       *sql.DB
	handles    *sql.DB // see handle
	dialect    dialect
	table      *table // nil without Config.Table
	spare      *spare
	audited    bool // Config.Audit
	receipts   receipts
	listed     sharedListing
	lostBranch atomic.Bool // a branch of this Coordinator has lost its connection, and may have stayed prepared
}

func (d *database) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("database %q: %w", d.name, err)
}

// open finds the dialect, checks the server, and opens the table of cfg.
func (d *database) open(ctx context.Context, cfg Config) error {
	conn, err := connect(ctx, d.pool)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if d.dialect, err = dialectOf(ctx, conn); err != nil {
		return err
	}
	// The list needs a privilege, whose lack must not show only after a crash.
	branches, err := d.dialect.prepared(ctx, conn)
	if _, ok := d.dialect.(mysql); ok && err != nil {
		err = fmt.Errorf("%w; MySQL needs the privilege XA_RECOVER_ADMIN", err)
	}
	if err != nil {
		return err
	}
	d.listed.replace(branches)

	if reason := d.dialect.failoverHazard(ctx, conn); reason != "" {
		cfg.Log.Warn("sqltxn: a failover can split a transaction", "database", d.name, "reason", reason)
	}
	const split = "a server crash can split a transaction"
	hazard, err := d.dialect.hazard(ctx, conn)
	switch {
	case err != nil && cfg.Table != "": // with Dir alone a hazard is only a warning, so the settings need not be readable
		return err
	case hazard != "" && cfg.Table != "":
		return fmt.Errorf("%s, because %s", split, hazard)
	case hazard != "":
		cfg.Log.Warn("sqltxn: "+split, "database", d.name, "reason", hazard)
	case cfg.Table != "":
		d.table, err = openTable(ctx, conn, d.dialect, cfg.Table)
		return err
	}
	return nil
}

type outcome byte

const (
	unknown outcome = iota // the branch stays as it is
	committed
	aborted
)

func outcomeOf(commit bool) outcome {
	if commit {
		return committed
	}
	return aborted
}

// atPrimary runs f on the spare connection. Suppose that a failover leads the address to a standby, which lists no branch and
// may lack a row. Its empty list would pass for a commit, and the missing row for an abort.
func (d *database) atPrimary(ctx context.Context, f func(context.Context, *sql.Conn) error) error {
	return d.wrap(d.spare.use(ctx, func(ctx context.Context, conn *sql.Conn) error {
		if standby, err := d.dialect.standby(ctx, conn); err != nil || standby {
			return cmp.Or(err, errStandby)
		}
		return f(ctx, conn)
	}))
}

func (d *database) hasTable(identity uint64) bool {
	return d.table != nil && d.table.identity() == identity
}

// verify refreshes the header of the table, if there is one. It returns an error if conn leads to another table.
func (d *database) verify(ctx context.Context, conn *sql.Conn, table uint64) error {
	if d.table == nil {
		return nil
	}
	h, err := d.table.refresh(ctx, conn)
	return cmp.Or(err, h.verify(table))
}

func (d *database) list(ctx context.Context) ([]xid, error) {
	return d.settle(ctx, anyTable, func(xid) outcome { return unknown })
}

// finish ends a branch, and ignores its field began. It returns nil if there is no such branch.
func (d *database) finish(ctx context.Context, branch xid, commit bool) error {
	_, err := d.settle(ctx, branch.table, func(x xid) outcome {
		if x.journal == branch.journal && x.id == branch.id && x.database == d.name {
			return outcomeOf(commit)
		}
		return unknown
	})
	return err
}

// settle ends each prepared branch whose outcome is known, and returns the branches that are left. Without an error, all
// of these had an unknown outcome.
func (d *database) settle(ctx context.Context, table uint64, decide func(xid) outcome) (left []xid, err error) {
	err = d.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) error {
		if err := d.verify(ctx, conn, table); err != nil {
			return err
		}
		left, err = d.dialect.prepared(ctx, conn)
		due := slices.DeleteFunc(slices.Clone(left), func(x xid) bool { return decide(x) == unknown })
		if err != nil || len(due) == 0 {
			return err
		}
		_ = backoff.Sleep(ctx, detachPause) // the statements report the end of ctx
		// Most of these branches have just ended on their own connections. A second end would be an error in the server's log.
		left, err = d.dialect.prepared(ctx, conn)
		due = slices.DeleteFunc(due, func(x xid) bool { return !slices.Contains(left, x) })
		if err != nil || len(due) == 0 {
			return err
		}
		return d.dialect.autocommit(ctx, conn, func() error {
			left, err = d.endBranches(ctx, conn, due, decide)
			return err
		})
	})
	return left, err
}

func (d *database) endBranches(ctx context.Context, conn *sql.Conn, due []xid, decide func(xid) outcome) (left []xid, err error) {
	failures := map[xid]error{}
	for _, x := range due {
		if o := decide(x); o != unknown {
			failures[x] = d.dialect.finish(ctx, conn, x, o == committed)
		}
	}
	// An error does not matter if the branch is gone. MariaDB ends a branch that has only read with the error XA_RBROLLBACK.
	left, err = d.dialect.prepared(ctx, conn)
	for _, x := range left {
		if failures[x] != nil {
			return left, fmt.Errorf("%s: %w", x.id, failures[x])
		}
	}
	return left, err
}
