package sqllock

import (
	"cmp"
	"context"
)

// defaultConnections applies to a pool without MaxOpenConns. PostgreSQL accepts 100 connections by default, for all instances.
const defaultConnections = 16

// budget shares out the connections of a Client. A statement needs a slot in its own line and in each line above it.
// So waiters leave room for new callers, and both leave room for renewals.
type budget struct {
	statements slots
	attempts   slots // the statements that ask for a lock
	polls      slots // the attempts that follow an unsuccessful attempt
}

func newBudget(maxOpenConns int) budget {
	n := cmp.Or(maxOpenConns, defaultConnections)
	return budget{
		statements: make(slots, n),
		attempts:   make(slots, max(n/2, 1)),
		polls:      make(slots, max(n/4, 1)),
	}
}

// enterAttempt waits for a slot among both the attempts and the statements.
func (b budget) enterAttempt(ctx context.Context) error {
	if err := b.attempts.enter(ctx); err != nil {
		return err
	}
	if err := b.statements.enter(ctx); err != nil {
		b.attempts.leave()
		return err
	}
	return nil
}

func (b budget) leaveAttempt() {
	b.statements.leave()
	b.attempts.leave()
}

// slots is a semaphore.
type slots chan struct{}

func (s slots) enter(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s slots) leave() { <-s }
