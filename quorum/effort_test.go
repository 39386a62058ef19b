package quorum

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// Each part of an analysis gives up when its effort is used up or its context is done, and says so.
func TestAnalysisGivesUp(t *testing.T) {
	var ids []coterie.NodeID
	for i := range 15 {
		ids = append(ids, coterie.NodeID(fmt.Sprint(i)))
	}
	rw, err := NewReadWrite(Majority(ids...), Majority(ids...))
	require.NoError(t, err)
	_, _, err = rw.candidates(0, 1, &effort{left: 10_000})
	require.ErrorIs(t, err, ErrTooLarge, "while it lists the quorums")
	_, _, err = rw.candidates(2, 1, &effort{left: 10_000})
	require.ErrorIs(t, err, ErrTooLarge, "while it looks for resilient sets")
	e := &effort{left: 1 << 40}
	_, err = rw.strategy(Model{}, e)
	require.NoError(t, err)
	_, err = rw.strategy(Model{}, &effort{left: 1<<40 - e.left - 1})
	require.ErrorIs(t, err, ErrTooLarge, "in the last step")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = rw.strategy(Model{}, &effort{ctx: ctx})
	require.ErrorIs(t, err, context.Canceled)

	twice := And(Majority(ids[:9]...), Majority(ids[6:]...)).s // three nodes occur twice
	require.Negative(t, twice.cheapest(&twice.root, 0, &effort{left: stepsOpen}))
	require.Equal(t, 7, twice.cheapest(&twice.root, 0, limited()))
}
