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

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/txn"
)

// Run runs one transaction over the named databases. The function work gets a Tx for each name. If it returns an error or
// panics, the transaction aborts. So does a call of Commit or Rollback, and the work must not send such a statement either.
// Prepare statements on the Tx, because Tx.Stmt rejects the statements of the pool. The end of ctx interrupts each statement.
// A PREPARE in progress gets one more second in the background, so that its own connection can roll it back.
//
// With Config.Table, the first of the databases stores the decision, so its transaction must not be read-only. It is never
// prepared. Once its commit is sent, Run waits up to 10 s for the response, also if ctx is done.
//
// Run returns nil when all these databases have committed. After the decision it waits for a server that is down, until ctx is done.
// Otherwise the error is
//   - txn.ErrAborted, with the error of work, of ctx or of a database: nothing happened;
//   - txn.ErrNotVisible: the transaction is committed, and the Coordinator completes it in the background. Do not repeat it;
//   - coterie.ErrUnknownOutcome: the transaction commits in all databases or in none. Repeat it only if a unique key makes that
//     harmless. With Config.Table, the first database has not confirmed its commit, and any instance completes the transaction.
//     With Config.Dir, the journal has failed, and the rows stay locked until the next Open;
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

	id, decider, err := c.newDecider(c.members[databases[0]])
	if err != nil {
		return fmt.Errorf("sqltxn: %w", err)
	}
	r := &run{c: c, decider: decider}
	if err := r.execute(context.WithValue(ctx, idKey{}, id), databases, work); err != nil {
		return fmt.Errorf("sqltxn: %s: %w", id, err)
	}
	return nil
}

type idKey struct{}

// ID returns the ID of the transaction whose work has got ctx from [Coordinator.Run], or "" for another context.
// It equals Branch.ID. With Config.Dir, store it in each database, so that an operator can find the outcome without the directory.
func ID(ctx context.Context) txn.ID {
	id, _ := ctx.Value(idKey{}).(txn.ID)
	return id
}

// run is one call of Run.
type run struct {
	c        *Coordinator
	decider  decider
	branches []*session // after the first phase, only the prepared ones
}

func (r *run) execute(ctx context.Context, databases []string, work func(context.Context, map[string]*sql.Tx) error) error {
	if err := r.prepare(ctx, databases, work); err != nil {
		return abortError(ctx, err)
	}
	switch o, err := r.decider.commit(ctx, r.abandon); o {
	case unknown:
		r.abandon()
		return errkind.Unknown(err)
	case aborted:
		r.abort(ctx)
		return abortError(ctx, err)
	case committed:
		r.c.committed.Add(1)
	}
	if err := r.commit(ctx); err != nil {
		//nolint:errorlint // callers repeat a transaction after the error of a context or a connection
		return fmt.Errorf("%w: %v", txn.ErrNotVisible, err)
	}
	return nil
}

// abortError adds the error of ctx, because some drivers have their own error for an interrupted statement.
func abortError(ctx context.Context, err error) error {
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		err = fmt.Errorf("%w: %w", ctx.Err(), err)
	}
	return fmt.Errorf("%w: %w", txn.ErrAborted, err)
}

// prepare does the work and the first phase. It aborts unless it returns nil.
func (r *run) prepare(ctx context.Context, databases []string, work func(context.Context, map[string]*sql.Tx) error) error {
	promised := false
	defer func() {
		if !promised {
			r.abort(ctx)
		}
	}()
	handles := map[string]*sql.Tx{}
	// All calls take their connections in one order, so that two full pools cannot wait for each other.
	for _, name := range slices.Compact(slices.Sorted(slices.Values(databases))) {
		d := r.c.members[name].database
		s, err := d.begin(ctx, ctx, r.decider.xid(d), r.c.isolation)
		if err != nil {
			return err
		}
		r.branches = append(r.branches, s)
		handles[name] = s.tx
	}
	if err := cmp.Or(work(ctx, handles), ctx.Err()); err != nil {
		return err
	}
	voters, err := r.decider.open(ctx, r.branches)
	if err != nil {
		return err
	}
	if err := each(voters, func(s *session) error { return s.prepare(ctx) }); err != nil {
		return err
	}
	promised = true
	r.branches = voters
	return nil
}

func (r *run) abort(ctx context.Context) {
	r.c.aborted.Add(1)
	r.end(ctx, false) // the sweep finds a branch that stays, also if its PREPARE is still on the way
}

func (r *run) abandon() {
	for _, s := range r.branches {
		s.abandon()
	}
}

func each(branches []*session, f func(*session) error) error {
	var all errgroup.Group
	for _, s := range branches {
		all.Go(func() error { return f(s) })
	}
	return all.Wait()
}

// end tries the second phase once, and reports whether it has ended all branches. The end of ctx stops only the wait.
func (r *run) end(ctx context.Context, commit bool) bool {
	result := make(chan error, 1)
	r.c.running.Go(func() {
		defer r.decider.release()
		result <- each(r.branches, func(s *session) error {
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
	return each(r.branches, func(s *session) error {
		return persist(ctx, func() error { return s.db.finish(ctx, s.xid, true) })
	})
}

// persist repeats f until it succeeds or ctx is done. It prefers an error that ctx has not caused.
func persist(ctx context.Context, f func() error) (cause error) {
	pauses := backoff.Policy{First: 10 * time.Millisecond, Longest: time.Second}
	for failures := 0; ; failures++ {
		err := f()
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
}
