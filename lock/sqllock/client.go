package sqllock

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/sqlconn"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/lock"
)

const (
	maxNameBytes = 255
	defaultTable = "coterie_locks"
	defaultTTL   = 10 * time.Second
	closeTimeout = 5 * time.Second
)

var (
	retries   = backoff.Policy{First: 2 * time.Millisecond, Longest: 250 * time.Millisecond}
	tableName = regexp.MustCompile(`^([A-Za-z_]\w*\.)?[A-Za-z_]\w*$`)
	errClosed = fmt.Errorf("sqllock: %w", coterie.ErrClosed)
)

// Config configures a Client. Only DB is required.
type Config struct {
	// DB is a pool of connections to the primary. The Client does not close it. Set its MaxOpenConns before
	// Open: see "Connections" in the package comment.
	DB *sql.DB
	// Table names the lock table, as "name" or "schema.name"; default "coterie_locks". Open resolves a bare
	// name once. If your code changes the search path of pooled connections, or sends USE, then write the
	// schema.
	Table string
	TTL   time.Duration // the lease duration if Options.TTL is zero; default 10 s
	// Log receives warnings about blocked locks, failed renewals and unsafe server settings.
	// Default slog.Default from Warn up.
	Log *slog.Logger
}

// Client is a [lock.Locker] on one table. It owns a goroutine for each lease. Its methods are safe for concurrent use.
type Client struct {
	cfg          Config
	table        table
	budget       budget
	turns        turns
	ended        endedLeases
	warnings     notice.Limiter
	blockedNames notice.Limiter

	open       context.Context // is cancelled when Close begins
	beginClose context.CancelFunc
	statements context.Context // is cancelled when Close stops waiting for the database
	interrupt  context.CancelFunc
	holders    sync.WaitGroup

	mu       sync.Mutex // orders the start of a holder before Close, and guards closeErr
	closeErr error
}

var _ lock.Locker = (*Client)(nil)

// Open detects the kind of server and returns a Client. If the table is missing, the error contains its DDL.
// The context applies only to this call.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	cfg.Table = cmp.Or(cfg.Table, defaultTable)
	cfg.TTL = cmp.Or(cfg.TTL, defaultTTL)
	cfg.Log = notice.Log(cfg.Log)
	v := valid.New("sqllock: Config.")
	v.Require(cfg.DB != nil, "DB is required")
	v.Require(tableName.MatchString(cfg.Table), "Table %q must be an unquoted name or schema.name", cfg.Table)
	v.Refuse(cfg.TTL < 0, "TTL %v is negative", cfg.TTL)
	v.Unit("TTL", cfg.TTL)
	if err := v.Err(); err != nil {
		return nil, err
	}
	var t table
	var d distance
	err := sqlconn.RetryBadConn(cfg.DB, func() (err error) {
		t, d, err = openTable(ctx, cfg)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("sqllock: %w", err)
	}
	c := newClient(cfg, t)
	c.budget.attempts.expect(d)
	return c, nil
}

func newClient(cfg Config, t table) *Client {
	c := &Client{cfg: cfg, table: t, budget: newBudget(cfg.DB.Stats().MaxOpenConnections)}
	c.open, c.beginClose = context.WithCancel(context.Background())
	c.statements, c.interrupt = context.WithCancel(context.Background())
	return c
}

// Acquire polls until it gets the lock, and returns the errors of [lock.Locker]. It retries after a database error,
// and returns that error when its attempts have failed for one TTL.
//
// If this Client has just held the lock, Acquire first leaves it to other instances. That pause lasts for an eighth of the
// time that the lock was held, and at most for 250 ms or half the time until the deadline of ctx.
func (c *Client) Acquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	return c.call(ctx, name, o, c.poll)
}

// TryAcquire makes one attempt. It returns [lock.ErrBusy] if the lock is held, or if a checked transaction is still open.
// After a database error, the lock may stay unavailable for one TTL.
func (c *Client) TryAcquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	return c.call(ctx, name, o, c.try)
}

type acquireFunc func(ctx context.Context, name string, ttl time.Duration) (*lock.Lease, error)

// call validates a request, and runs acquire until ctx is done or the Client closes.
func (c *Client) call(ctx context.Context, name string, o lock.Options, acquire acquireFunc) (*lock.Lease, error) {
	if err := errors.Join(validateName(name), o.Validate()); err != nil {
		return nil, err
	}
	if o.Mode == lock.Shared || o.Limit > 1 {
		return nil, fmt.Errorf("sqllock: shared locks and semaphores: %w", errors.ErrUnsupported)
	}
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(c.open, cancel)
	defer stop()

	ttl := cmp.Or(o.TTL, c.cfg.TTL)
	lease, err := acquire(inner, name, ttl)
	switch {
	case err == nil:
		return lease, nil
	case c.open.Err() != nil:
		return nil, errClosed
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return nil, fmt.Errorf("sqllock: acquire %q: %w", name, valid.ExplainTTL(err, ttl))
}

func validateName(name string) error {
	if len(name) > maxNameBytes {
		return fmt.Errorf("sqllock: name of %d bytes is over the limit of %d: use a hash of it", len(name), maxNameBytes)
	}
	return nil
}

func (c *Client) warn(message, name string, err error) {
	if c.warnings.Due(message) {
		c.cfg.Log.Warn(message, "name", name, "error", err)
	}
}

// Tx is an open transaction: a [*sql.Tx], a *sqlx.Tx, or tx.Statement.ConnPool in a GORM transaction.
// A wrapper must also have the Commit method of [sql.Tx]. [Client.Check] recognizes a transaction by it, and never calls it.
type Tx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Check fences a transaction in the database that has the table. It returns [lock.ErrStale] unless token is the newest
// token of the name. If it returns nil, no higher token is granted until tx ends. Roll back after any error.
//
// Check locks a row until tx ends. The row lock blocks neither renewal nor release, but it delays the successor beyond
// the TTL. The successor's Config.Log then gets a warning. Keep checked transactions short, and let the server end them:
//
//   - A paused process, or a transaction that your code has leaked, needs idle_in_transaction_session_timeout on PostgreSQL.
//     MariaDB has idle_transaction_timeout, and MySQL has wait_timeout. These settings also cover a lost machine.
//   - On PostgreSQL, Check shortens the server's TCP keepalive until tx ends, unless your settings are shorter.
//     The transaction of a lost machine then ends after 25 s. Behind a proxy, set the proxy's keepalive instead.
//   - Keepalive does not apply while a response is on its way to the lost machine. Linux then gives up after about 15 minutes.
//     PostgreSQL's tcp_user_timeout shortens that, but it also ends the transaction of a holder that reads its rows slowly.
//
// These rules apply too:
//
//   - Any Client on the table can check a token. A Client also rejects its own recently lost or released leases.
//     Otherwise a token passes until the next grant, which must wait for a gap between the checked transactions.
//   - Begin tx after you have the lock, and do not make it read-only. With a snapshot from before the newest grant,
//     Check may return the server's serialization error instead of ErrStale.
//   - A rollback to an earlier savepoint undoes the check.
//   - On MySQL and MariaDB, the checked transactions of one name run one at a time.
func (c *Client) Check(ctx context.Context, tx Tx, name string, token uint64) error {
	if err := validateName(name); err != nil {
		return err
	}
	if _, ok := tx.(interface{ Commit() error }); !ok {
		return fmt.Errorf("sqllock: Check needs a transaction, not a %T", tx)
	}
	if lease, found := c.ended.last(name); found && lease.token == token {
		return fmt.Errorf("sqllock: check %q, token %d: the lease has ended: %w", name, token, lock.ErrStale)
	}
	newest, err := c.table.check(ctx, tx, name, int64(token))
	if err == nil && !newest {
		err = lock.ErrStale
	}
	if err != nil {
		return fmt.Errorf("sqllock: check %q, token %d: %w", name, token, err)
	}
	return nil
}

// Close marks all leases as lost, releases them, and waits for the Client's goroutines. It gives the database 5 seconds,
// and more while releases keep succeeding. After an error, a lock may last until its TTL expires. Closing twice is harmless.
func (c *Client) Close() error {
	c.mu.Lock()
	c.beginClose()
	c.mu.Unlock()
	waiting, stop := context.WithCancel(context.Background())
	var watchdog sync.WaitGroup
	watchdog.Go(func() { c.interruptIfSilent(waiting) })
	c.holders.Wait()
	stop()
	watchdog.Wait()
	return c.closeErr // no holder is left to write it
}

// interruptIfSilent interrupts all statements after closeTimeout, or after the first later second without a release.
func (c *Client) interruptIfSilent(ctx context.Context) {
	_ = backoff.Sleep(ctx, closeTimeout-time.Second) // the loop sees the end of ctx
	for responses := &c.budget.renewals.responses; ; {
		before := responses.Load()
		if backoff.Sleep(ctx, time.Second) != nil {
			return
		}
		if responses.Load() == before {
			c.interrupt()
			return
		}
	}
}
