package leased

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/lock"
)

func TestLeadCampaignsAgainAfterALoss(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		a, link := c.client(Config{})
		defer a.Close()
		done := errors.New("done")
		var tokens []uint64
		err := a.Lead(t.Context(), "boss", []byte("a"), func(ctx context.Context, token uint64) error {
			if tokens = append(tokens, token); len(tokens) == 3 {
				return done
			}
			link.cut.Store(true)
			<-ctx.Done()
			require.ErrorIs(t, context.Cause(ctx), lock.ErrLost)
			time.AfterFunc(time.Minute, func() { link.cut.Store(false) })
			return ctx.Err()
		})
		require.ErrorIs(t, err, done)
		require.IsIncreasing(t, tokens)
		for leader, err := range a.Observe(t.Context(), "boss") {
			require.NoError(t, err)
			require.Zero(t, leader, "Lead has resigned")
			break
		}
	})
}

func TestLeadEndsWithItsContextOrABadName(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		a, _ := c.client(Config{})
		defer a.Close()
		_, err := a.Campaign(t.Context(), "boss", nil)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		never := func(context.Context, uint64) error { panic("it does not lead") }
		require.ErrorIs(t, a.Lead(ctx, "boss", nil, never), context.DeadlineExceeded)
		require.ErrorContains(t, a.Lead(t.Context(), "", nil, never), "name")
	})
}
