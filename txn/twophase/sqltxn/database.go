package sqltxn

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/txn"
)

const (
	// responseTimeout bounds one attempt to end or list transactions. A connection may die without a word.
	responseTimeout = 10 * time.Second
	// poolTimeout is the wait for a connection before the pool is widened.
	poolTimeout = 250 * time.Millisecond
	// detachPause lets a server finish the close of a connection, before another connection ends its transaction.
	detachPause = 100 * time.Millisecond
)

// database ends the branches that have lost their connection.
type database struct {
	name    string
	pool    *sql.DB
	handles *sql.DB // see handle
	dialect dialect
	spare   *semaphore.Weighted // admits one connection beside the connections of the work
}

func (d *database) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("database %q: %w", d.name, err)
}

// check finds the dialect. The list needs a privilege, whose lack must not show only after a crash.
func (d *database) check(ctx context.Context) error {
	conn, err := d.connect(ctx)
	if err != nil {
		return d.wrap(err)
	}
	defer func() { _ = conn.Close() }()
	if d.dialect, err = dialectOf(ctx, conn); err == nil {
		if _, err = d.dialect.prepared(ctx, conn); err != nil && d.dialect == (mysql{}) {
			err = fmt.Errorf("%w; MySQL needs the privilege XA_RECOVER_ADMIN", err)
		}
	}
	return d.wrap(err)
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

func (d *database) list(ctx context.Context) ([]xid, error) {
	return d.settle(ctx, func(xid) outcome { return unknown })
}

// finish ends the branches of one transaction of an instance. It returns nil if there are none.
func (d *database) finish(ctx context.Context, journal uint64, id txn.ID, commit bool) error {
	_, err := d.settle(ctx, func(x xid) outcome {
		if x.journal == journal && x.id == id && x.database == d.name {
			return outcomeOf(commit)
		}
		return unknown
	})
	return err
}

// settle ends each prepared branch whose outcome is known, and returns the branches that are left. Without an error, all
// of these had an unknown outcome.
func (d *database) settle(ctx context.Context, decide func(xid) outcome) (left []xid, err error) {
	if err := d.spare.Acquire(ctx, 1); err != nil {
		return nil, d.wrap(err)
	}
	defer d.spare.Release(1)
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	conn, err := d.connect(ctx)
	if err != nil {
		return nil, d.wrap(err)
	}
	defer func() { _ = conn.Close() }()
	found, err := d.dialect.prepared(ctx, conn)
	due := slices.DeleteFunc(slices.Clone(found), func(x xid) bool { return decide(x) == unknown })
	if err != nil || len(due) == 0 {
		return found, d.wrap(err)
	}
	_ = backoff.Sleep(ctx, detachPause) // the statements report the end of ctx
	// Most of these branches have just ended on their own connections. A second end would be an error in the server's log.
	if found, err = d.dialect.prepared(ctx, conn); err != nil {
		return nil, d.wrap(err)
	}
	return d.endBranches(ctx, conn, found, func(x xid) outcome {
		if !slices.Contains(due, x) {
			return unknown
		}
		return decide(x)
	})
}

func (d *database) endBranches(ctx context.Context, conn *sql.Conn, found []xid, decide func(xid) outcome) (left []xid, err error) {
	if !slices.ContainsFunc(found, func(x xid) bool { return decide(x) != unknown }) {
		return found, nil
	}
	if statement := d.dialect.takeOver(); statement != "" {
		defer discard(conn) // its settings differ from the pool's
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			return found, d.wrap(err)
		}
	}
	failures := map[xid]error{}
	for _, x := range found {
		if o := decide(x); o != unknown {
			_, failures[x] = conn.ExecContext(ctx, d.dialect.finish(x, o == committed))
		}
	}
	// An error does not matter if the branch is gone. MariaDB ends a branch that has only read with the error XA_RBROLLBACK.
	left, err = d.dialect.prepared(ctx, conn)
	for _, x := range left {
		if failures[x] != nil {
			return left, d.wrap(fmt.Errorf("%s: %w", x.id, failures[x]))
		}
	}
	return left, d.wrap(err)
}

// connect gets a connection even from a pool whose users all wait for the locks of a prepared branch. A reserved connection would
// not do: after a restart of the server, the pool gives its place to one of these users.
func (d *database) connect(ctx context.Context) (*sql.Conn, error) {
	for attempt := 0; ; attempt++ {
		short, cancel := context.WithTimeout(ctx, backoff.Policy{First: poolTimeout, Longest: responseTimeout}.Exact(attempt))
		extra := 0
		if attempt > 0 {
			extra = widen(d.pool)
		}
		conn, err := d.pool.Conn(short)
		narrow(d.pool, extra)
		impatient := short.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !impatient {
			return conn, err
		}
	}
}

// poolLimits orders the changes of MaxOpenConns, because several Coordinators may share a pool.
var poolLimits sync.Mutex

// widen makes room for one connection, and returns the number of added places. The pool wakes no waiting caller for them.
func widen(pool *sql.DB) (extra int) {
	poolLimits.Lock()
	defer poolLimits.Unlock()
	s := pool.Stats()
	if s.MaxOpenConnections == 0 || s.InUse < s.MaxOpenConnections {
		return 0
	}
	pool.SetMaxOpenConns(s.InUse + 1)
	return s.InUse + 1 - s.MaxOpenConnections
}

func narrow(pool *sql.DB, extra int) {
	poolLimits.Lock()
	defer poolLimits.Unlock()
	if limit := pool.Stats().MaxOpenConnections; extra > 0 && limit > extra {
		pool.SetMaxOpenConns(limit - extra)
	}
}
