package sqllock

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/sqlconn"
	"github.com/coterie-go/coterie/lock"
)

// holder runs one claim on its own goroutine: the grant, the renewals and the release.
//
// The caller's context interrupts no statement. An interrupted grant could commit after its cleanup, and then block the
// lock for a whole TTL.
type holder struct {
	claim
	diagnose   bool // look for a blocking transaction if the lock is busy
	client     *Client
	stop       chan struct{} // is closed by the first Release
	stopOnce   sync.Once
	done       chan struct{} // is closed when releaseErr is final
	releaseErr error
}

type outcome struct {
	lease *lock.Lease
	err   error
}

// attempt asks for the lock once, on a connection that is alive.
func (c *Client) attempt(ctx context.Context, name string, ttl time.Duration, diagnose bool) (lease *lock.Lease, err error) {
	err = sqlconn.RetryBadConn(c.cfg.DB, func() error {
		lease, err = c.ask(ctx, name, ttl, diagnose)
		return err
	})
	return lease, err
}

// ask starts a holder, and waits for its grant.
func (c *Client) ask(ctx context.Context, name string, ttl time.Duration, diagnose bool) (*lock.Lease, error) {
	h := &holder{
		claim:    claim{name: name, holder: rand.Int64(), ttl: ttl},
		diagnose: diagnose,
		client:   c,
		stop:     make(chan struct{}),
		done:     make(chan struct{}),
	}
	outcomes := make(chan outcome) // unbuffered, so that the holder knows whether the caller has the lease
	c.mu.Lock()
	if c.open.Err() == nil { // otherwise Close cancels ctx
		c.holders.Go(func() { h.run(ctx, outcomes) })
	}
	c.mu.Unlock()
	select {
	case o := <-outcomes:
		return o.lease, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (h *holder) run(caller context.Context, outcomes chan<- outcome) {
	defer close(h.done)
	deliver := func(lease *lock.Lease, err error) bool {
		select {
		case outcomes <- outcome{lease, err}:
			return true
		case <-caller.Done():
			return false
		}
	}
	s, err := h.client.budget.attempts.enter(caller, h.ttl)
	if err != nil {
		return // the caller is gone
	}
	lease, err := h.acquire(caller)
	delivered := deliver(lease, err)
	suspicious := h.diagnose && errors.Is(err, lock.ErrBusy) && h.seemsBlocked()
	s.leave(err)
	switch {
	case suspicious:
		h.warnIfStillBlocked()
	case err != nil:
	case delivered:
		h.hold(lease)
	default:
		lease.Lose()
		h.release()
	}
}

// acquire waits for a connection, and asks for the grant.
func (h *holder) acquire(caller context.Context) (*lock.Lease, error) {
	c := h.client
	conn, err := c.cfg.DB.Conn(caller)
	if err != nil {
		return nil, err
	}
	lease, err := h.grant(conn)
	if !responded(err) {
		// The grant may have committed, and the next attempt would take it for a rival's. If this release fails too, the grant expires.
		_, _ = h.send(c.table.release)
	}
	return lease, err
}

// expiry returns the end of the lease by the holder's clocks. A fifth of the TTL is the margin for clock drift.
//
// The lease runs from the request. Suppose that it ran from the response, and the response took a whole TTL.
// The database would then grant the lock again while this holder still used it.
func (h *holder) expiry(sent time.Time) time.Time { return sent.Add(h.ttl - h.ttl/5) }

// grant takes the lock, and returns conn to the pool.
func (h *holder) grant(conn *sql.Conn) (*lock.Lease, error) {
	sent := time.Now()
	expires := h.expiry(sent)
	ctx, cancel := context.WithDeadline(h.client.statements, expires)
	defer cancel()
	token, err := h.client.table.grant(ctx, conn, h.claim)
	if err := finish(ctx, conn, err); err != nil {
		return nil, err
	}
	h.client.budget.attempts.turn.add(time.Since(sent))
	lease := lock.NewLease(lock.LeaseConfig{Name: h.name, Token: uint64(token), Expires: expires, Release: h.awaitRelease})
	if err := lease.Err(); err != nil { // the process was paused
		return nil, err
	}
	return lease, nil
}

// hold keeps a lease that the caller has, and then ends it.
func (h *holder) hold(lease *lock.Lease) {
	began := time.Now()
	mustRelease := h.keep(lease)
	rest := restAfter(time.Since(began))
	if mustRelease {
		h.release()
	}
	h.client.ended.add(endedLease{name: h.name, token: lease.Token(), retake: time.Now().Add(rest)})
}

// keep renews the lease until it ends.
func (h *holder) keep(lease *lock.Lease) (mustRelease bool) {
	// The renewal is due a quarter of the TTL after the last successful request.
	untilDue := func() time.Duration { return lease.Expires().Sub(h.expiry(time.Now())) + h.ttl/4 }
	timer := time.NewTimer(untilDue())
	defer timer.Stop()
	for failures := 0; ; {
		select {
		case <-lease.Lost():
			return false // the work has the rest of the TTL to stop
		case <-h.client.open.Done():
			lease.Lose()
			return true
		case <-h.stop:
			return true
		case <-timer.C:
		}
		s, err := h.awaitSlot(lease)
		if err != nil {
			continue // one of the first three cases applies now
		}
		sent := time.Now()
		held, err := h.send(h.client.table.renew)
		s.leave(err)
		switch {
		case err != nil:
			h.client.warn("sqllock: cannot renew a lease", h.name, err)
			timer.Reset(retries.Pause(failures))
			failures++
		case !held:
			lease.Lose()
		case lease.Extend(h.expiry(sent)):
			timer.Reset(untilDue())
			failures = 0
		}
	}
}

// awaitSlot returns a slot for a renewal. It returns an error if the lease ends meanwhile, or the Client closes.
func (h *holder) awaitSlot(lease *lock.Lease) (slot, error) {
	c := h.client
	began := time.Now()
	s, err := c.budget.renewals.enter(c.open, h.ttl)
	if err != nil {
		return slot{}, err
	}
	if waited := time.Since(began); waited > h.ttl/4 {
		c.warn("sqllock: renewals are late; if the database is healthy, raise MaxOpenConns or the TTL", h.name,
			fmt.Errorf("the wait for a connection took %v", waited))
	}
	if err := lease.Err(); err != nil {
		s.leave(err)
		return slot{}, err
	}
	return s, nil
}

// release frees the lock and sets releaseErr.
func (h *holder) release() {
	c := h.client
	held, err := h.sendRelease()
	switch {
	case err != nil:
		h.releaseErr = err
	case !held:
		h.releaseErr = fmt.Errorf("%w: %s", lock.ErrLost, h.name)
	}
	if err != nil && c.open.Err() != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.closeErr = fmt.Errorf("sqllock: release %q: %w", h.name, err)
	}
}

// sendRelease retries until the lease has expired anyway.
func (h *holder) sendRelease() (bool, error) {
	c := h.client
	sent := 0
	release := func(ctx context.Context, conn *sql.Conn, own claim) (bool, error) {
		sent++
		held, err := c.table.release(ctx, conn, own)
		return held || sent > 1, err // a failed statement may have released the claim
	}
	began := time.Now()
	for tries := 0; ; tries++ {
		s, err := c.budget.renewals.enter(c.statements, h.ttl)
		if err != nil {
			return false, fmt.Errorf("get a connection: %w", err)
		}
		held, err := h.send(release)
		s.leave(err)
		if err == nil || time.Since(began) >= h.ttl || retries.Wait(c.statements, tries) != nil {
			return held, err
		}
	}
}

func (h *holder) awaitRelease(ctx context.Context) error {
	h.stopOnce.Do(func() { close(h.stop) })
	select {
	case <-h.done:
		return h.releaseErr
	case <-ctx.Done():
		return ctx.Err()
	}
}

// statement is a method of table that returns a truth value.
type statement func(context.Context, *sql.Conn, claim) (bool, error)

// send runs a statement on a connection that is alive. Its caller has a slot.
func (h *holder) send(run statement) (result bool, err error) {
	err = sqlconn.RetryBadConn(h.client.cfg.DB, func() error {
		result, err = h.sendOnce(run)
		return err
	})
	return result, err
}

// After a silent connection, the timeout of sendOnce leaves time to renew on another connection.
func (h *holder) sendOnce(run statement) (bool, error) {
	ctx, cancel := context.WithTimeout(h.client.statements, h.ttl/3)
	defer cancel()
	conn, err := h.client.cfg.DB.Conn(ctx)
	if err != nil {
		return false, fmt.Errorf("get a connection: %w", err)
	}
	result, err := run(ctx, conn, h.claim)
	return result, finish(ctx, conn, err)
}

// responded reports whether the database has run a statement with this error.
func responded(err error) bool { return err == nil || errors.Is(err, lock.ErrBusy) }

// finish returns conn to the pool, and returns the final error of its statements.
func finish(ctx context.Context, conn *sql.Conn, err error) error {
	// A success after the timeout is a failure. Suppose that the driver cancels a commit that waits for a synchronous
	// standby. PostgreSQL reports success, although a failover would lose the commit.
	if ctx.Err() != nil {
		err = errors.New("the database did not respond in time for the TTL, or for Close")
	}
	if !responded(err) {
		sqlconn.Evict(ctx, conn) // it may lead to a standby, while a new connection would reach the primary
	}
	_ = conn.Close() // fails only after a discard
	return err
}
