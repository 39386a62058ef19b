package mq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
)

var errNotUpgraded = fmt.Errorf("mq: %w until all members of the group have been up at the same time", errors.ErrUnsupported)

// SetLaggards names the members that hold back the newest rules. The errors of calls that need these rules list them.
// A node calls it when the list changes. The Store keeps the slice.
func (s *Store) SetLaggards(members []coterie.NodeID) { s.laggards.Store(&members) }

func notUpgraded(members *[]coterie.NodeID) error {
	if members == nil || len(*members) == 0 {
		return errNotUpgraded
	}
	return fmt.Errorf("%w; start, upgrade or remove %q", errNotUpgraded, *members)
}

// standing is the response to the query of verbSettle. Under firstRules a store rejects that query, unless the store is new
// and not supervised. Such a store has no data to keep and nobody else to upgrade it, so the client does that.
type standing struct {
	rules byte
	now   uint64

	rejection error // the reason for firstRules, if the store gives one
}

func (c *codec) standing(s *standing) {
	number(c, &s.rules)
	number(c, &s.now)
}

// standing asks the store for its rules. It upgrades a new store that is not supervised.
func (c *Client) standing(ctx context.Context) (s standing, err error) {
	err = c.query(ctx, &request{verb: verbSettle, limits: Config{MaxBytes: 1, MaxProducers: 1}}, func(in *codec) { in.standing(&s) })
	if _, rejected := errors.AsType[*rejectedError](err); rejected {
		if errors.Is(err, errors.ErrUnsupported) {
			s.rejection = err
		}
		s.rules, err = firstRules, nil
	} else if err == nil && s.rules == firstRules {
		s.rules, err = c.upgrade(ctx)
	}
	if err == nil {
		c.rules.Store(uint32(s.rules))
	}
	return s, err
}

// upgrade switches the newest rules on, and returns them. It asks first, because a store stops at a command that it does not know.
func (c *Client) upgrade(ctx context.Context) (rules byte, err error) {
	r := &request{verb: verbThirdRules}
	if err := c.query(ctx, r, nil); err != nil {
		return 0, err
	}
	return thirdRules, c.command(ctx, r, nil)
}

// awaitUpgrade returns nil if the store has secondRules. It waits for the grace period,
// because a group that has just started takes a moment to compare the versions of its members.
func (c *Client) awaitUpgrade(ctx context.Context) (err error) {
	var s standing
	for earlier, begun := 0, time.Now(); c.rules.Load() < secondRules; earlier++ {
		if time.Since(begun) > grace {
			return cmp.Or(s.rejection, errNotUpgraded)
		}
		if earlier > 0 {
			_ = pauses().Wait(ctx, earlier) // the query reports the end of ctx
		}
		if s, err = c.standing(ctx); err != nil {
			return err
		}
	}
	return nil
}
