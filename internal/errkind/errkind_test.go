package errkind

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestUnknownOutcomeMatchesNoRejection(t *testing.T) {
	ofPackage := fmt.Errorf("raft: command %w", coterie.ErrTooLarge)
	for _, rejection := range []error{coterie.ErrNotLeader, &coterie.NotLeaderError{Leader: "b"}, coterie.ErrOverloaded, coterie.ErrTooLarge, ofPackage} {
		cause := errors.Join(rejection, context.Canceled, &fs.PathError{Err: fs.ErrClosed})
		for _, err := range []error{Unknown(cause), Unknown(Unknown(cause)), Unknown(errors.Join(coterie.ErrUnknownOutcome, cause))} {
			require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
			require.ErrorIs(t, err, context.Canceled)
			require.ErrorAs(t, err, new(*fs.PathError))
			require.ErrorContains(t, err, rejection.Error())
			require.NotErrorIs(t, err, rejection)
			require.False(t, IsRejection(err))
			require.NotErrorAs(t, err, new(*coterie.NotLeaderError))
		}
	}
}

func TestHideUnknownKeepsTheRejection(t *testing.T) {
	err := HideUnknown(errors.Join(coterie.ErrUnknownOutcome, new(coterie.NotLeaderError)))
	require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
	require.ErrorAs(t, err, new(*coterie.NotLeaderError))
}
