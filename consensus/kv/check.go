package kv

import (
	"errors"
	"fmt"
)

// check rejects a transaction that would touch other keys than it seems to name.
//
// Only a client may make this check. Logs and older clients have such commands, and all replicas must treat them alike.
// Also, DeleteAll and RollbackAll travel as the zero Span, so a decoded transaction has neither of them.
func (t Txn) check() error {
	for i := range t.If {
		if err := t.If[i].check(); err != nil {
			return fmt.Errorf("%w: Txn.If[%d] %w", ErrBadCommand, i, err)
		}
	}
	for _, branch := range [][]Op{t.Then, t.Else} {
		for _, op := range branch {
			if op == nil {
				return fmt.Errorf("%w: an act of the Txn is nil", ErrBadCommand)
			}
			if err := op.check(); err != nil {
				return fmt.Errorf("%w: %w", ErrBadCommand, err)
			}
		}
	}
	return nil
}

func (c *Compare) check() error {
	const toGuard = "to guard a span, use Unchanged for each of its keys, and FieldCount for their number"
	hasKey, hasSpan := c.Key != "", c.Span != Span{}
	switch {
	case hasSpan && c.Span == Key(c.Key): // both name the same key
		return nil
	case c.Field == FieldCount && hasKey:
		return errors.New("has a Key, but FieldCount looks only at Span; set only the Span, or use Present or Absent")
	case c.Field == FieldCount:
		return nil
	case hasSpan:
		return fmt.Errorf("has a Span, but the field %v looks only at Key; %s", c.Field, toGuard)
	case !hasKey:
		return fmt.Errorf(`has no Key; for the empty key, set the Span to Key(""); %s`, toGuard)
	}
	return nil
}

func (d Delete) check() error {
	if d.Span == (Span{}) {
		return errors.New("the Span of a Delete is unset or an empty prefix; to delete all keys, use DeleteAll in a Txn")
	}
	return nil
}

func (o Rollback) check() error {
	if o.Span == (Span{}) {
		return errors.New("the Span of a Rollback is unset or an empty prefix; to restore all keys, use RollbackAll in a Txn")
	}
	return nil
}

func (Put) check() error         { return nil }
func (Get) check() error         { return nil }
func (DeleteAll) check() error   { return nil }
func (RollbackAll) check() error { return nil }
