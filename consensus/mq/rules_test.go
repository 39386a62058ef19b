package mq

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// A stored log must replay with the results of its own rules.
func TestNewRulesWaitForTheUpgrade(t *testing.T) {
	topics := []string{"t"}
	l, g := Log{Name: "l", Topics: topics, MaxMessages: 1}, Group{Name: "g", Log: "l"}
	for name, c := range map[string]struct {
		before, after any
		observe       func(*direct) any
	}{
		"a message outlives a leap of the clock": {0, 1, func(d *direct) any {
			d.declare(Queue{Name: "q", Topics: topics, TTL: 2 * longestGap})
			d.put("t")
			d.pass(3 * longestGap)
			return d.info("q").Depth
		}},
		"a log continues behind a deleted log": {1, 2, func(d *direct) any {
			d.declare(l)
			d.put("t")
			must(0, d.Delete(t.Context(), "l"))
			d.declare(l)
			return d.info("l").Partitions[0].End
		}},
		"a group at position 0 learns of a loss": {0, 1, func(d *direct) any {
			d.declare(l, g)
			claims := must(d.Commit(t.Context(), Batch{Heartbeat: Heartbeat{Group: "g", Member: "m"}})).Claims
			for _, claims[0].Next = range []uint64{1, 0} {
				must(0, d.try(Batch{Positions: claims}))
			}
			d.put("t", "t")
			return d.info("g").Partitions[0].Next
		}},
		"a temporary queue ends its dead-letter queue": {1, 0, func(d *direct) any {
			d.declare(Queue{Name: "q", Lifetime: time.Minute})
			d.pass(time.Minute)
			return len(d.store.Metrics().Queues)
		}},
		"suspects go out alone": {2, 1, func(d *direct) any {
			d.declare(named("t"))
			d.put("t", "t")
			d.timeOut("t", 2)
			return len(d.takeAll("t"))
		}},
		"a batch that never fits is too large": {false, true, func(d *direct) any {
			d.declare(Queue{Name: "q", Topics: topics, MaxBytes: 1})
			return errors.Is(d.publish(Message{Topic: "t"}), coterie.ErrTooLarge)
		}},
		"tokens skip at most a second after a restore": {time.Hour, time.Second, func(d *direct) any {
			d.declare(named("t"))
			d.put("t")
			d.store.Restored(d.now, uint64(time.Hour))
			return time.Unix(0, int64(d.takeAll("t")[0].Token)).Sub(d.now).Round(time.Second)
		}},
	} {
		old, upgraded := newDirect(Config{}), newDirect(Config{})
		old.store.Rules() // the clients do not upgrade these stores
		upgraded.store.Rules()
		upgraded.store.SkipFirstRules()
		require.EqualValues(t, c.before, c.observe(old), name)
		require.EqualValues(t, c.after, c.observe(upgraded), name)
	}
}

func TestStoreProposesAndAcceptsOnlyItsOwnLimits(t *testing.T) {
	d := newDirect(Config{})
	own, foreign := d.store.Settle(), must(New(Config{MaxBytes: 1})).Settle()
	require.NotNil(t, own)
	require.NoError(t, d.store.CheckSettle(own))
	require.NoError(t, d.store.CheckSettle(must(Batch{}.Command())))
	require.ErrorIs(t, d.store.CheckSettle(foreign), ErrInvalid)
	d.apply(foreign)
	require.Equal(t, own, d.store.Settle())
	d.apply(own)
	require.Nil(t, d.store.Settle())
}
