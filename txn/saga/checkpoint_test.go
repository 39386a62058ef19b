package saga_test

import (
	"context"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/txn/saga"
)

// Few records with large inputs make a checkpoint due, and a large state makes checkpoints rare.
func TestCheckpointsFollowTheBytesOfTheSagas(t *testing.T) {
	const retain, size, count = 100, 100 << 10, 600
	tape := new(fakes.Tape)
	step := saga.Step{Name: "store", Do: func(context.Context, saga.Call) ([]byte, error) { return nil, nil }}
	e, err := saga.Start(saga.Config{Journal: tape, Retain: retain, Definitions: []saga.Definition{{Name: "import", Steps: []saga.Step{step}}}})
	require.NoError(t, err)
	for n := range count {
		require.NoError(t, e.Run(t.Context(), "import", strconv.Itoa(n), make([]byte, size)))
	}
	require.NoError(t, e.Close())
	require.Less(t, tape.Longest, 4*retain*size, "two states, and the changes between them")
	require.Less(t, tape.Written, 5*count*size/2)
}
