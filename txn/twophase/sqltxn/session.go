package sqltxn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
)

// session is a branch that still has its connection. It is safe for concurrent use.
type session struct {
	db  *database
	xid xid
	*handle

	mu    sync.Mutex // held during a statement of the protocol
	conn  *sql.Conn  // nil after the end
	stage stage
}

type stage byte

const (
	working   stage = iota
	preparing       // the branch may be prepared
	prepared
)

// begin starts a branch. The end of ctx interrupts only the start, and the end of work interrupts the statements.
func (d *database) begin(ctx, work context.Context, x xid, level sql.IsolationLevel) (*session, error) {
	// Each idle connection may have died with a restart of the server. Nothing has happened on it, so the next one may try.
	for stale := d.pool.Stats().Idle; ; stale-- {
		conn, err := d.pool.Conn(ctx)
		if err != nil {
			return nil, d.wrap(err)
		}
		s := &session{db: d, xid: x, conn: conn}
		if err = s.run(ctx, d.dialect.begin(x, level)...); err == nil {
			s.handle, err = newHandle(work, d.handles, conn)
		}
		if err == nil {
			return s, nil
		}
		s.discard()
		if stale == 0 {
			return nil, err
		}
	}
}

func (s *session) run(ctx context.Context, statements ...string) error {
	for _, statement := range statements {
		if _, err := s.conn.ExecContext(ctx, statement); err != nil {
			return s.db.wrap(err)
		}
	}
	return nil
}

func (s *session) prepare(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stage == prepared {
		return nil
	}
	defer context.AfterFunc(ctx, s.stop)() // a statement of the work may still be blocked
	if err := s.endWork(); err != nil {
		return s.db.wrap(err)
	}
	s.stage = preparing
	err := s.run(ctx, s.db.dialect.prepare(s.xid)...)
	if err == nil {
		s.stage = prepared
	}
	return err
}

// end commits or rolls back on the branch's own connection, and releases it. It reports false if the branch may still be prepared.
func (s *session) end(ctx context.Context, commit bool) (ended bool) {
	s.stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn == nil {
		return false
	}
	_ = s.endWork() // it may have ended before
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	statements := []string{s.db.dialect.finish(s.xid, commit)}
	if s.stage != prepared {
		statements = s.db.dialect.rollback(s.xid)
	}
	if s.run(ctx, statements...) != nil {
		s.discard()
		return s.stage == working // the server rolls back at the disconnect
	}
	_ = s.conn.Close() // it fails only if the connection is closed
	s.conn = nil
	return s.stage != preparing
}

// abandon gives up the connection. A prepared branch stays prepared.
func (s *session) abandon() {
	s.stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil {
		_ = s.endWork() // it may have ended before
		s.discard()
	}
}

func (s *session) discard() {
	discard(s.conn)
	s.conn = nil
}

// discard closes a connection instead of returning it to the pool.
func discard(conn *sql.Conn) { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }
