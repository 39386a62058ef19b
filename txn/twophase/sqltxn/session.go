package sqltxn

import (
	"cmp"
	"context"
	"database/sql"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/sqlconn"
)

// session is a branch that still has its connection. It is safe for concurrent use.
type session struct {
	db  *database
	xid xid
	*handle

	mu    sync.Mutex // held during a statement of the protocol
	conn  *sql.Conn  // nil after the end
	stage stage

	// The branch has a decision or a marker in its table. Both fields are final before the decision.
	hasRow   bool
	rowEpoch int64
}

type stage byte

const (
	working   stage = iota
	preparing       // the branch may be prepared
	prepared
)

// begin starts a branch. The end of ctx interrupts only the start, and the end of work interrupts the statements.
func (d *database) begin(ctx, work context.Context, x xid, level sql.IsolationLevel) (s *session, err error) {
	sqlconn.Retry(d.pool, func() (dead bool) {
		s = &session{db: d, xid: x}
		if s.conn, err = d.pool.Conn(ctx); err != nil {
			err = d.wrap(err)
			return false
		}
		if err = s.run(ctx, d.dialect.begin(x, level)...); err == nil {
			s.handle, err = newHandle(work, d.handles, s.conn)
		}
		if err != nil {
			s.discard()
		}
		return err != nil // nothing has happened yet, so each error permits another attempt
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (s *session) run(ctx context.Context, statements ...string) error {
	return s.db.wrap(execute(ctx, s.conn, statements...))
}

// prepareGrace is short, because a PREPARE with deferred constraints can be part of a deadlock.
const prepareGrace = time.Second

// outlast returns a context that is done prepareGrace after ctx.
func outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		_ = backoff.Sleep(longer, prepareGrace) // a cancellation ends it early
		cancel()
	})
	return longer, func() {
		stop()
		cancel()
	}
}

// stopWork needs s.mu.
func (s *session) stopWork(ctx context.Context) error {
	defer context.AfterFunc(ctx, s.stop)() // a statement of the work may still be blocked
	return s.db.wrap(cmp.Or(s.endWork(), ctx.Err()))
}

// prepare returns when ctx is done, but its PREPARE goes on, and end waits for it. An interrupt would close the connection.
// The server would still prepare the branch, and only a later sweep would find it.
func (s *session) prepare(ctx context.Context) error {
	result := make(chan error, 1)
	s.mu.Lock()
	go func() {
		defer s.mu.Unlock()
		result <- s.sendPrepare(ctx)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return s.db.wrap(ctx.Err())
	}
}

func (s *session) sendPrepare(ctx context.Context) error {
	if s.stage == prepared {
		return nil
	}
	if err := s.stopWork(ctx); err != nil {
		return err
	}
	statements, err := s.prepareStatements(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := outlast(ctx)
	defer cancel()
	s.stage = preparing
	err = s.run(ctx, statements...)
	if err == nil {
		s.stage = prepared
	}
	return err
}

// prepareStatements adds a marker, if the audit or hiddenBranches needs it.
func (s *session) prepareStatements(ctx context.Context) ([]string, error) {
	d := s.db
	needsMarker := s.xid.usesTable() && (d.audited || d.dialect.hidesBranches())
	if !needsMarker {
		return d.dialect.prepare(s.xid), nil
	}
	if written, err := d.dialect.hasWritten(ctx, s.conn); err != nil || !written {
		return d.dialect.prepare(s.xid), d.wrap(err)
	}
	s.hasRow = true
	s.rowEpoch = d.table.last.Load().epoch
	return d.dialect.prepareWith(s.xid, insertRows(d.table.name, row{id: string(s.xid.id), epoch: s.rowEpoch})), nil
}

// afterWork ends the work of the deciding branch, adds a statement, and returns the number of changed rows.
func (s *session) afterWork(ctx context.Context, statement string) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.stopWork(ctx); err != nil {
		return 0, err
	}
	rows, err := rowsAffected(s.conn.ExecContext(ctx, s.db.dialect.afterWork(statement)))
	return rows, s.db.wrap(err)
}

// commitOnePhase commits the deciding branch, also if ctx is done, and releases its connection.
// If the connection survives an error, such as a serialization failure, then inspect gets it first.
func (s *session) commitOnePhase(ctx context.Context, inspect func(context.Context, *sql.Conn) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), responseTimeout)
	defer cancel()
	// PostgreSQL reports success if a cancellation ends its wait for a standby.
	err := cmp.Or(s.run(ctx, s.db.dialect.commitOnePhase(s.xid)...), ctx.Err())
	if err != nil && (s.run(ctx, s.db.dialect.rollback(s.xid)...) != nil || inspect(ctx, s.conn) != nil) {
		s.discard()
		return err
	}
	s.release()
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
	var err error
	if s.stage == prepared {
		err = s.db.dialect.finish(ctx, s.conn, s.xid, commit)
	} else {
		err = s.run(ctx, s.db.dialect.rollback(s.xid)...)
	}
	if err != nil {
		s.discard()
		return s.stage == working // the server rolls back at the disconnect
	}
	s.release()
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

func (s *session) release() {
	_ = s.conn.Close() // it fails only if the connection is closed
	s.conn = nil
}

func (s *session) discard() {
	if s.stage != working {
		s.db.listed.add(s.xid)
		s.db.lostBranch.Store(true)
	}
	sqlconn.Discard(s.conn)
	s.conn = nil
}
