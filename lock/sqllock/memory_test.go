package sqllock

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/lock"
)

// idleDriver has connections that only occupy the pool.
type idleDriver struct{ driver.Conn }

func (d idleDriver) Connect(context.Context) (driver.Conn, error) { return d, nil }
func (idleDriver) Driver() driver.Driver                          { return nil }
func (idleDriver) Prepare(string) (driver.Stmt, error)            { return nil, errors.ErrUnsupported }
func (idleDriver) Close() error                                   { return nil }

// fault is the fate of one statement.
type fault struct {
	Request, Response time.Duration // delays
	Broken            bool          // the statement runs, but its caller gets an error
}

var errBroken = errors.New("broken connection")

// memoryTable is one lock behind a faulty network. The tests of the SQL itself are in internal/checks/databases.
type memoryTable struct {
	table
	inFlight  sync.WaitGroup
	breakWith error // default errBroken

	mu            sync.Mutex
	faults        []fault // by the number of the statement
	statements    int
	token, holder int64
	expires       time.Time
}

func (m *memoryTable) client(tb testing.TB) *Client {
	tb.Helper()
	db := sql.OpenDB(idleDriver{})
	db.SetMaxOpenConns(2)
	c := newClient(Config{DB: db, TTL: defaultTTL, Log: slog.New(slog.DiscardHandler)}, m)
	tb.Cleanup(func() {
		c.Close()
		db.Close()
		m.inFlight.Wait()
	})
	return c
}

// execute runs a statement, even if its caller has given up.
func (m *memoryTable) execute(ctx context.Context, statement func() bool) (bool, error) {
	var f fault
	m.mu.Lock()
	if m.statements < len(m.faults) {
		f = m.faults[m.statements]
	}
	m.statements++
	m.mu.Unlock()
	result := make(chan bool, 1)
	m.inFlight.Go(func() {
		time.Sleep(f.Request)
		m.mu.Lock()
		defer m.mu.Unlock()
		result <- statement()
	})
	if f.Broken {
		time.Sleep(time.Millisecond)
		return false, cmp.Or(m.breakWith, errBroken)
	}
	if err := backoff.Sleep(ctx, f.Request+f.Response); err != nil {
		return false, err
	}
	return <-result, nil
}

func (m *memoryTable) grant(ctx context.Context, _ *sql.Conn, c claim) (int64, error) {
	var token int64
	granted, err := m.execute(ctx, func() bool {
		if m.holder != 0 && time.Now().Before(m.expires) {
			return false
		}
		m.token++
		m.holder = c.holder
		m.expires = time.Now().Add(c.ttl)
		token = m.token
		return true
	})
	if err != nil {
		return 0, err
	}
	if !granted {
		return 0, lock.ErrBusy
	}
	return token, nil
}

func (m *memoryTable) renew(ctx context.Context, _ *sql.Conn, c claim) (bool, error) {
	return m.execute(ctx, func() bool {
		held := m.holder == c.holder && time.Now().Before(m.expires)
		if held {
			m.expires = time.Now().Add(c.ttl)
		}
		return held
	})
}

func (m *memoryTable) release(ctx context.Context, _ *sql.Conn, c claim) (bool, error) {
	return m.execute(ctx, func() bool {
		held := m.holder == c.holder
		if held {
			m.holder = 0
		}
		return held
	})
}
