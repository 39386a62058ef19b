package sqltxn

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/txn"
)

// Run runs one transaction over the named databases. The function work gets a Tx for each name. If it returns an error or
// panics, the transaction aborts. So does a call of Commit or Rollback, and the work must not send such a statement either.
// Prepare statements on the Tx, because Tx.Stmt rejects the statements of the pool. The end of ctx interrupts each statement.
//
// Run returns nil when all these databases have committed. After the decision it waits for a server that is down, until ctx is done.
// Otherwise the error is
//   - txn.ErrAborted, with the error of work, of ctx or of a database: nothing happened;
//   - txn.ErrNotVisible: the transaction is committed, and the Coordinator completes it in the background. Do not repeat it;
//   - coterie.ErrUnknownOutcome: the journal has failed. The rows stay locked until the next Open, which knows the outcome;
//   - another error, such as coterie.ErrClosed: the transaction did not begin.
func (c *Coordinator) Run(ctx context.Context, databases []string, work func(ctx context.Context, tx map[string]*sql.Tx) error) error {
	if len(databases) == 0 || work == nil {
		return errors.New("sqltxn: Run needs databases and work")
	}
	for _, name := range databases {
		if _, err := c.member(name); err != nil {
			return err
		}
	}
	if err := c.enter(); err != nil {
		return err
	}
	defer c.running.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.lifetime, cancel)()

	number, id, err := c.journal.begin()
	if err != nil {
		return fmt.Errorf("sqltxn: %w", err)
	}
	r := &run{c: c, number: number, id: id, branches: map[string]*session{}}
	if err := r.prepare(ctx, databases, work); err != nil {
		return fmt.Errorf("sqltxn: %s: %w: %w", id, txn.ErrAborted, err)
	}
	if err := c.journal.commit(number); err != nil {
		for _, s := range r.branches {
			s.abandon()
		}
		c.log.Error("sqltxn: the journal has failed, so rows stay locked until the next start", "id", id, "err", err)
		return fmt.Errorf("sqltxn: %s: %w: %w", id, coterie.ErrUnknownOutcome, err)
	}
	c.committed.Add(1)
	if err := r.commit(ctx); err != nil {
		//nolint:errorlint // callers repeat a transaction after the error of a context or a connection
		return fmt.Errorf("sqltxn: %s: %w: %v", id, txn.ErrNotVisible, err)
	}
	return nil
}

// run is one call of Run.
type run struct {
	c        *Coordinator
	number   uint64
	id       txn.ID
	branches map[string]*session
}

// prepare does the work and the first phase. It aborts unless it returns nil.
func (r *run) prepare(ctx context.Context, databases []string, work func(context.Context, map[string]*sql.Tx) error) error {
	promised := false
	defer func() {
		if !promised {
			r.c.aborted.Add(1)
			r.end(ctx, false) // the sweep finds a branch that stays, also if its PREPARE is still on the way
		}
	}()
	handles := map[string]*sql.Tx{}
	// All calls take their connections in one order, so that two full pools cannot wait for each other.
	for _, name := range slices.Compact(slices.Sorted(slices.Values(databases))) {
		s, err := r.c.members[name].begin(ctx, ctx, newXID(r.id, r.c.journal.identity, name), r.c.isolation)
		if err != nil {
			return err
		}
		r.branches[name] = s
		handles[name] = s.tx
	}
	if err := cmp.Or(work(ctx, handles), ctx.Err()); err != nil {
		return err
	}
	err := r.each(func(s *session) error { return s.prepare(ctx) })
	promised = err == nil
	return err
}

func (r *run) each(f func(*session) error) error {
	var all errgroup.Group
	for _, s := range r.branches {
		all.Go(func() error { return f(s) })
	}
	return all.Wait()
}

// end tries the second phase once, and reports whether it has ended all branches. The end of ctx stops only the wait.
func (r *run) end(ctx context.Context, commit bool) bool {
	result := make(chan error, 1)
	r.c.running.Go(func() {
		defer r.c.journal.release(r.number)
		result <- r.each(func(s *session) error {
			if s.end(context.WithoutCancel(ctx), commit) {
				return nil
			}
			return txn.ErrNotVisible
		})
	})
	select {
	case err := <-result:
		return err == nil
	case <-ctx.Done():
		return false
	}
}

func (r *run) commit(ctx context.Context) error {
	if r.end(ctx, true) {
		return nil
	}
	pauses := backoff.Policy{First: 10 * time.Millisecond, Longest: time.Second}
	return r.each(func(s *session) error {
		var cause error
		for failures := 0; ; failures++ {
			err := s.db.finish(ctx, s.xid.journal, r.id, true)
			if err == nil {
				return nil
			}
			if cause == nil || ctx.Err() == nil {
				cause = err
			}
			if pauses.Wait(ctx, failures) != nil {
				return cause
			}
		}
	})
}
