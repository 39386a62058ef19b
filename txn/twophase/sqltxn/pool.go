package sqltxn

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/sqlconn"
)

const (
	poolTimeout    = 250 * time.Millisecond // the wait for a connection before the pool is widened
	dialTimeout    = 2 * time.Second        // the wait for a connection before a second attempt starts
	connectTimeout = 2 * time.Minute        // the whole wait for a connection
	reserveTime    = time.Minute            // the time after which a reserved connection is replaced
)

// spare lends one connection beside the connections of the work. All users of the pool may be waiting for the locks of a
// prepared branch, and the recovery must still get through. It is safe for concurrent use.
type spare struct {
	pool *sql.DB
	turn *semaphore.Weighted // admits one borrower, and guards the fields below

	reserves bool // the connection does not return to the pool
	reserved *sql.Conn
	renewed  time.Time
}

func newSpare(pool *sql.DB) *spare { return &spare{pool: pool, turn: semaphore.NewWeighted(1)} }

// reserve keeps a connection from now on, if the pool has no MaxOpenConns to raise. The driver may have its own limit, as
// pgxpool has. The only connection of such a pool stays with the work.
func (s *spare) reserve(ctx context.Context) error {
	if s.pool.Stats().MaxOpenConnections > 0 {
		return nil
	}
	return s.use(ctx, func(ctx context.Context, _ *sql.Conn) error {
		if second, err := connectWithin(ctx, s.pool, dialTimeout); err == nil {
			s.reserves = true
			return second.Close()
		}
		return nil
	})
}

// use gives f a connection, and responseTimeout for its statements.
func (s *spare) use(ctx context.Context, f func(context.Context, *sql.Conn) error) error {
	if err := s.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.turn.Release(1)
	conn, err := s.take(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	err = f(ctx, conn)
	switch {
	case errors.Is(err, errStandby):
		sqlconn.Evict(ctx, conn) // a new connection may reach the primary
	case s.reserves:
		s.reserved = conn
	default:
		_ = conn.Close() // it fails only if the connection is closed
	}
	return err
}

// take replaces an old reserved connection, so that the pool can enforce its lifetime. It never gives one up without a successor.
func (s *spare) take(ctx context.Context) (*sql.Conn, error) {
	conn := s.reserved
	s.reserved = nil
	if conn != nil && !responds(ctx, conn) {
		sqlconn.Discard(conn)
		dropDead(ctx, s.pool)
		conn = nil
	}
	if conn != nil && time.Since(s.renewed) < reserveTime {
		return conn, nil
	}
	s.renewed = time.Now()
	if conn == nil {
		return connectAlive(ctx, s.pool)
	}
	if next, err := connectWithin(ctx, s.pool, dialTimeout); err == nil {
		_ = conn.Close() // it fails only if the connection is closed
		return next, nil
	}
	return conn, nil
}

// connectAlive is connect, but trusts an idle connection only if it responds.
func connectAlive(ctx context.Context, pool *sql.DB) (*sql.Conn, error) {
	if pool.Stats().Idle > 0 {
		if conn := liveConnection(ctx, pool); conn != nil {
			return conn, nil
		}
		dropDead(ctx, pool)
	}
	return connect(ctx, pool)
}

// liveConnection returns the next connection of a pool. If that does not respond, it discards it and returns nil.
func liveConnection(ctx context.Context, pool *sql.DB) *sql.Conn {
	conn, err := connectWithin(ctx, pool, dialTimeout)
	if err != nil {
		return nil
	}
	if !responds(ctx, conn) {
		sqlconn.Discard(conn)
		return nil
	}
	return conn
}

// dropDead tests all idle connections at once. After the loss of a server's machine they are all silent, and each would
// cost a timeout.
func dropDead(ctx context.Context, pool *sql.DB) {
	live := make([]*sql.Conn, pool.Stats().Idle)
	var tests sync.WaitGroup
	for i := range live {
		tests.Go(func() { live[i] = liveConnection(ctx, pool) })
	}
	tests.Wait()
	for _, conn := range live {
		if conn != nil {
			_ = conn.Close() // it fails only if the connection is closed
		}
	}
}

func responds(ctx context.Context, conn *sql.Conn) bool {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return conn.PingContext(ctx) == nil
}

// close returns the reserved connection. Later borrowers get their connections from the pool.
func (s *spare) close() {
	_ = s.turn.Acquire(context.Background(), 1) // this context is never done
	defer s.turn.Release(1)
	s.reserves = false
	if s.reserved != nil {
		_ = s.reserved.Close() // it fails only if the connection is closed
		s.reserved = nil
	}
}

func connectWithin(ctx context.Context, pool *sql.DB, timeout time.Duration) (*sql.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return pool.Conn(ctx)
}

// connect makes two attempts at once, and returns the first result. One attempt keeps its place in the pool's queue,
// and outlasts a slow dial. The other attempt is overtake.
func connect(ctx context.Context, pool *sql.DB) (*sql.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	overtaken := make(chan *sql.Conn)
	go func() {
		conn := overtake(ctx, pool)
		cancel()
		overtaken <- conn
	}()
	conn, err := pool.Conn(ctx)
	cancel()
	other := <-overtaken
	switch {
	case other == nil && err != nil:
		return nil, fmt.Errorf("the pool gives no connection: %w", err)
	case other == nil:
		return conn, nil
	case err == nil:
		_ = conn.Close() // it fails only if the connection is closed
	}
	return other, nil
}

// overtake gets a connection past a full pool, or past a dial that hangs. It returns nil when ctx is done.
func overtake(ctx context.Context, pool *sql.DB) *sql.Conn {
	began := time.Now()
	for timeout := dialTimeout; backoff.Sleep(ctx, poolTimeout) == nil; {
		extra := widen(pool)
		if extra == 0 && time.Since(began) < timeout {
			continue
		}
		conn, err := connectWithin(ctx, pool, timeout)
		narrow(pool, extra)
		if err == nil {
			return conn
		}
		timeout = min(2*timeout, connectTimeout)
	}
	return nil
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
