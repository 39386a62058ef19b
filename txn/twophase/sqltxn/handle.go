package sqltxn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"time"
)

// handle gives the work a real *sql.Tx on the connection of a branch. Only a Tx closes the rows that the work has left open: a
// sql.Conn would wait for them, with the locks held. The pool's own Tx would send BEGIN and COMMIT, which XA forbids.
//
// So the handle is the driver.Conn of a second sql.DB. It passes the statements on, and its own transaction does nothing.
type handle struct {
	tx     *sql.Tx
	raw    driver.Conn     // the session does not use its sql.Conn until endWork has returned
	work   context.Context // interrupts the statements
	stop   context.CancelFunc
	closed chan struct{}

	releaseRows func() // ends the context of the newest query
}

type handleKey struct{}

// handleDriver connects to the handle in the context.
type handleDriver struct{}

func (handleDriver) Connect(ctx context.Context) (driver.Conn, error) {
	return ctx.Value(handleKey{}).(*handle), nil
}
func (d handleDriver) Driver() driver.Driver          { return d }
func (handleDriver) Open(string) (driver.Conn, error) { return nil, errors.ErrUnsupported }

// openHandles returns a pool without a limit and without idle connections, so each BeginTx connects with its own context.
func openHandles() *sql.DB {
	handles := sql.OpenDB(handleDriver{})
	handles.SetMaxIdleConns(0)
	return handles
}

func newHandle(work context.Context, handles *sql.DB, conn *sql.Conn) (*handle, error) {
	h := &handle{closed: make(chan struct{}), releaseRows: func() {}}
	err := conn.Raw(func(raw any) (err error) {
		h.raw = raw.(driver.Conn)
		h.tx, err = handles.BeginTx(context.WithValue(context.Background(), handleKey{}, h), nil)
		return err
	})
	if err != nil {
		return nil, err
	}
	h.work, h.stop = context.WithCancel(work)
	return h, nil
}

var errOwnEnd = errors.New("sqltxn: the work must call neither Commit nor Rollback")

// endWork waits for a running statement, and closes the rows and statements of the work.
func (h *handle) endWork() error {
	err := h.tx.Rollback()
	<-h.closed
	h.stop()
	if err != nil {
		return fmt.Errorf("%w: %w", errOwnEnd, err)
	}
	return nil
}

// bind returns a context that also ends with the work. The deadline of the work stays a deadline, and is not a cancellation.
func (h *handle) bind(ctx context.Context) (_ context.Context, release func()) {
	var cancel context.CancelFunc
	deadline, timed := h.work.Deadline()
	if timed {
		ctx, cancel = context.WithDeadline(ctx, deadline)
	} else {
		ctx, cancel = context.WithCancel(ctx)
	}
	unbind := context.AfterFunc(h.work, func() {
		if !timed || time.Now().Before(deadline) {
			cancel()
		}
	})
	return ctx, func() {
		unbind()
		cancel()
	}
}

func (h *handle) Begin() (driver.Tx, error) { return h, nil }
func (h *handle) Commit() error             { return errOwnEnd }
func (h *handle) Rollback() error           { return nil }

func (h *handle) Close() error {
	close(h.closed)
	return nil
}

func (h *handle) CheckNamedValue(value *driver.NamedValue) error {
	if checker, ok := h.raw.(driver.NamedValueChecker); ok {
		return checker.CheckNamedValue(value)
	}
	return driver.ErrSkip
}

func (h *handle) Prepare(query string) (driver.Stmt, error) { return h.raw.Prepare(query) }

func (h *handle) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	preparer, ok := h.raw.(driver.ConnPrepareContext)
	if !ok {
		return h.Prepare(query)
	}
	ctx, release := h.bind(ctx)
	defer release()
	s, err := preparer.PrepareContext(ctx, query)
	if modern, ok := s.(contextStatement); ok && err == nil {
		return statement{modern, h}, nil
	}
	return s, err
}

func (h *handle) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	execer, ok := h.raw.(driver.ExecerContext)
	if !ok {
		return nil, driver.ErrSkip
	}
	ctx, release := h.bind(ctx)
	defer release()
	return execer.ExecContext(ctx, query, args)
}

func (h *handle) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	queryer, ok := h.raw.(driver.QueryerContext)
	if !ok {
		return nil, driver.ErrSkip
	}
	return h.query(ctx, func(ctx context.Context) (driver.Rows, error) { return queryer.QueryContext(ctx, query, args) })
}

// query keeps the context alive until the next query has succeeded. A connection has one result at a time.
func (h *handle) query(ctx context.Context, run func(context.Context) (driver.Rows, error)) (driver.Rows, error) {
	ctx, release := h.bind(ctx)
	rows, err := run(ctx)
	if err != nil {
		release()
		return nil, err
	}
	h.releaseRows()
	h.releaseRows = release
	return rows, nil
}

type contextStatement interface {
	driver.Stmt
	driver.StmtExecContext
	driver.StmtQueryContext
}

// statement lets the end of the work interrupt a prepared statement. The driver of MySQL prepares each statement with arguments.
type statement struct {
	contextStatement
	h *handle
}

func (s statement) CheckNamedValue(value *driver.NamedValue) error {
	if checker, ok := s.contextStatement.(driver.NamedValueChecker); ok {
		return checker.CheckNamedValue(value)
	}
	return s.h.CheckNamedValue(value)
}

func (s statement) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	ctx, release := s.h.bind(ctx)
	defer release()
	return s.contextStatement.ExecContext(ctx, args)
}

func (s statement) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	return s.h.query(ctx, func(ctx context.Context) (driver.Rows, error) { return s.contextStatement.QueryContext(ctx, args) })
}
