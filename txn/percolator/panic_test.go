package percolator

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

// panickingOracle panics at one call with the context ctx. The calls of the background have other contexts.
type panickingOracle struct {
	TimeSource
	callsLeft atomic.Int64
}

func (o *panickingOracle) Next(call context.Context) (uint64, error) {
	if call == ctx && o.callsLeft.Add(-1) == 0 {
		panic(habittest.ErrPanic)
	}
	return o.TimeSource.Next(call)
}

// The writes are enough for a crowded row, whose writer announces its snapshots itself.
func TestPanicOfTheOracleHoldsNothingBack(t *testing.T) {
	for call := range int64(2*manyVersions + 4) {
		inWorld(t, func(t *testing.T, w *world) {
			oracle := &panickingOracle{TimeSource: w}
			oracle.callsLeft.Store(call + 1)
			db, err := Open(Config{Store: w, Oracle: oracle})
			require.NoError(t, err)
			defer db.Close()
			write := func() {
				require.NoError(t, db.Update(ctx, func(tx *Tx) error { return tx.Put("k", []byte("v")) }))
			}
			require.True(t, habittest.Survive(func() {
				for range 2 * manyVersions {
					write()
				}
			}))
			require.Empty(t, db.readers.turn, "call %d", call)
			write()
			time.Sleep(db.cfg.ReaderTTL)
			g, _, err := loadRegistry(ctx, w)
			require.NoError(t, err)
			require.Empty(t, g.clients, "call %d: an idle client leaves the registry", call)
			require.NoError(t, db.Close())
		})
	}
}
