package rpc

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
)

// A handler returns the error of its own call, whose first try has got no response, and whose last try was rejected.
func TestUnknownOutcomeTravelsWhateverTheCodeOfItsLastTry(t *testing.T) {
	for code := Failed; code <= Forbidden; code++ {
		arrived := toError(hasRun(errkind.Unknown(rejection(code, "the last try"))))
		require.ErrorIs(t, arrived, coterie.ErrUnknownOutcome, code)
		require.False(t, errkind.IsRejection(arrived), code)
		require.False(t, arrived.NotRun, code)
	}
}

func TestResponseOverTheLimitIsNoRejection(t *testing.T) {
	err := tooLarge("answer", 2, 1)
	require.ErrorIs(t, err, ErrTooLarge)
	require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	require.NotErrorIs(t, err, coterie.ErrTooLarge)
	require.Equal(t, TooLarge, toError(err).Code)
}
