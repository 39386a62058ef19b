package resilience

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestRejectedRetryKeepsAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := NewRetry(RetryConfig{If: func(error) bool { return true }})
		require.NoError(t, err)
		next := coterie.ErrUnknownOutcome
		err = r.Do(t.Context(), func(context.Context) error {
			defer func() { next = ErrOpen }()
			return next
		})
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.NotErrorIs(t, err, coterie.ErrOverloaded)
	})
}
