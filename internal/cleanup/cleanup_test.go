package cleanup

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDeadlines(t *testing.T) {
	await := func(ctx context.Context, work func(context.Context) error) error {
		return Await(ctx, "Close", func() error {
			ctx, cancel := Detach(ctx, Grace)
			defer cancel()
			return work(ctx)
		})
	}
	const s = time.Second
	for name, c := range map[string]struct {
		call          func(context.Context, func(context.Context) error) error
		final         bool
		timeout       time.Duration
		possible      time.Duration // the work succeeds from this time on
		returns, ends time.Duration // the call and the work
		succeeds      bool
	}{
		"Await in time":       {await, false, 3 * s, 2 * s, 2 * s, 2 * s, true},
		"Await late":          {await, false, s, 2 * s, s, 2 * s, true},
		"Await never":         {await, false, s, time.Hour, s, Grace, false},
		"Await, done before":  {await, false, 0, 2 * s, 2 * s, 2 * s, true},
		"Await, final":        {await, true, s, 2 * s, s, s, false},
		"Retry in time":       {Retry, false, time.Hour, 2 * Grace, 2 * Grace, 2 * Grace, true},
		"Retry late":          {Retry, false, s, 2 * s, s, 2 * s, true},
		"Retry never":         {Retry, false, s, time.Hour, s, s + Grace, false},
		"Retry, done before":  {Retry, false, 0, 2 * s, 0, 2 * s, true},
		"Retry, final":        {Retry, true, s, 2 * s, s, s, false},
		"Retry needs no time": {Retry, false, 0, 0, 0, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				if c.final {
					ctx = Final(ctx)
				}
				type try struct {
					ended     time.Duration
					succeeded bool
				}
				began, tries := time.Now(), make(chan try, 3)
				err := c.call(ctx, func(ctx context.Context) (err error) {
					if wait := c.possible - time.Since(began); wait > 0 {
						select {
						case <-time.After(wait):
						case <-ctx.Done():
							err = ctx.Err()
						}
					}
					tries <- try{time.Since(began), err == nil}
					return err
				})
				require.Equal(t, c.returns, time.Since(began))
				if c.succeeds && c.returns == c.ends {
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, context.DeadlineExceeded)
				}
				time.Sleep(time.Minute)
				var last try
				for len(tries) > 0 {
					last = <-tries
				}
				require.Equal(t, try{c.ends, c.succeeds}, last)
			})
		})
	}
}

func TestRetryDoesNotRepeatAFailureOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls, failure := 0, errors.New("rejected")
		require.Equal(t, failure, Retry(t.Context(), func(context.Context) error { calls++; return failure }))
		synctest.Wait()
		require.Equal(t, 1, calls)
	})
}
