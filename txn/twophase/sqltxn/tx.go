package sqltxn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
)

// Tx is the part of a transaction in one database. It has the query methods of [sql.Tx], so code that was generated for such an
// interface works on it. The work must not commit or roll back by a statement, except to a savepoint.
//
// Its methods are safe for concurrent use, and run one at a time. When the work is over they fail, and its rows and statements close.
type Tx struct {
	db   *database
	xid  xid
	work context.Context // ends with the work, and interrupts its statements
	stop context.CancelFunc

	mu         sync.Mutex // held during a statement
	conn       *sql.Conn  // nil after the end
	stage      stage
	closeRows  func() // closes the newest result, because a connection has one at a time; may be nil
	statements []*sql.Stmt
}

type stage byte

const (
	working   stage = iota
	preparing       // the branch may be prepared
	prepared
)

// begin starts a branch. The end of ctx interrupts only the start, and the end of work interrupts the statements.
func (d *database) begin(ctx, work context.Context, x xid, level sql.IsolationLevel) (*Tx, error) {
	// Each idle connection may have died with a restart of the server. Nothing has happened on it, so the next one may try.
	for stale := d.pool.Stats().Idle; ; stale-- {
		conn, err := d.pool.Conn(ctx)
		if err != nil {
			return nil, d.wrap(err)
		}
		t := &Tx{db: d, xid: x, conn: conn}
		if err = t.run(ctx, d.dialect.begin(x, level)...); err == nil {
			t.work, t.stop = context.WithCancel(work)
			return t, nil
		}
		t.discard()
		if stale == 0 {
			return nil, err
		}
	}
}

func (t *Tx) run(ctx context.Context, statements ...string) error {
	for _, statement := range statements {
		if _, err := t.conn.ExecContext(ctx, statement); err != nil {
			return t.db.wrap(err)
		}
	}
	return nil
}

// endWork closes the things that the work has left open. A failure shows in the next statement.
func (t *Tx) endWork() {
	if t.closeRows != nil {
		t.closeRows()
	}
	t.stop()
	for _, s := range t.statements {
		_ = s.Close()
	}
}

func (t *Tx) prepare(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stage == prepared {
		return nil
	}
	if t.over() {
		return t.db.wrap(sql.ErrTxDone)
	}
	t.endWork()
	t.stage = preparing
	err := t.run(ctx, t.db.dialect.prepare(t.xid)...)
	if err == nil {
		t.stage = prepared
	}
	return err
}

// end commits or rolls back on the branch's own connection, and releases it. It reports false if the branch may still be prepared.
func (t *Tx) end(ctx context.Context, commit bool) (ended bool) {
	t.stop() // a blocked statement holds mu
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.conn == nil {
		return false
	}
	t.endWork()
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	statements := []string{t.db.dialect.finish(t.xid, commit)}
	if t.stage != prepared {
		statements = t.db.dialect.rollback(t.xid)
	}
	if t.run(ctx, statements...) != nil {
		t.discard()
		return t.stage == working // the server rolls back at the disconnect
	}
	_ = t.conn.Close() // it fails only if the connection is closed
	t.conn = nil
	return t.stage != preparing
}

// abandon gives up the connection. A prepared branch stays prepared.
func (t *Tx) abandon() {
	t.stop()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.conn != nil {
		t.discard()
	}
}

// discard closes the connection instead of returning it to the pool.
func (t *Tx) discard() {
	_ = t.conn.Raw(func(any) error { return driver.ErrBadConn })
	t.conn = nil
}

func (t *Tx) over() bool { return t.conn == nil || t.stage != working }

// bind returns a context that also ends with the work.
func (t *Tx) bind(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(ctx)
	unbind := context.AfterFunc(t.work, cancel)
	return ctx, func() {
		unbind()
		cancel()
	}
}

// track notes the newest result. The connection has taken a query, so the former result is read to its end.
func (t *Tx) track(closeRows func()) {
	if t.closeRows != nil {
		t.closeRows()
	}
	t.closeRows = closeRows
}

// ExecContext is [sql.Tx.ExecContext].
func (t *Tx) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.over() {
		return nil, sql.ErrTxDone
	}
	ctx, release := t.bind(ctx)
	defer release()
	return t.conn.ExecContext(ctx, query, args...)
}

// QueryContext is [sql.Tx.QueryContext].
func (t *Tx) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.over() {
		return nil, sql.ErrTxDone
	}
	ctx, release := t.bind(ctx)
	rows, err := t.conn.QueryContext(ctx, query, args...)
	if err != nil {
		release()
		return nil, err
	}
	t.track(func() {
		_ = rows.Close()
		release()
	})
	return rows, nil
}

// QueryRowContext is [sql.Tx.QueryRowContext].
func (t *Tx) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.over() { // only package sql can make a Row with an error; the ended context keeps the query from the pool
		return t.db.pool.QueryRowContext(t.work, query)
	}
	ctx, release := t.bind(ctx)
	row := t.conn.QueryRowContext(ctx, query, args...)
	if row.Err() != nil {
		release()
		return row
	}
	t.track(func() {
		_ = row.Scan() // a Row has no Close
		release()
	})
	return row
}

// PrepareContext is [sql.Tx.PrepareContext]. The work must close the rows of the statement.
func (t *Tx) PrepareContext(ctx context.Context, query string) (*sql.Stmt, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.over() {
		return nil, sql.ErrTxDone
	}
	ctx, release := t.bind(ctx)
	defer release()
	statement, err := t.conn.PrepareContext(ctx, query)
	if err == nil {
		t.statements = append(t.statements, statement)
	}
	return statement, err
}

// Exec is ExecContext with the context of the transaction.
func (t *Tx) Exec(query string, args ...any) (sql.Result, error) {
	return t.ExecContext(t.work, query, args...)
}

// Query is QueryContext with the context of the transaction.
func (t *Tx) Query(query string, args ...any) (*sql.Rows, error) {
	return t.QueryContext(t.work, query, args...)
}

// QueryRow is QueryRowContext with the context of the transaction.
func (t *Tx) QueryRow(query string, args ...any) *sql.Row {
	return t.QueryRowContext(t.work, query, args...)
}

// Prepare is PrepareContext with the context of the transaction.
func (t *Tx) Prepare(query string) (*sql.Stmt, error) { return t.PrepareContext(t.work, query) }
