package rpc

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/fakes"
)

// The first call finds the journal idle, and further calls arrive during each sync.
func TestJournalledCallWaitsOnlyForItsOwnSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tape := &fakes.Tape{Sync: 5 * time.Millisecond}
		tb, err := newTable(tape, 10, 1<<20)
		require.NoError(t, err)
		id, err := tb.open(true)
		require.NoError(t, err)
		var calls sync.WaitGroup
		for seq := range uint64(100) {
			calls.Go(func() {
				began := time.Now()
				_, _, _, rejected := tb.begin(tag{session: id, seq: seq + 1, low: 1}, new(call))
				assert.Nil(t, rejected)
				assert.LessOrEqual(t, time.Since(began), 2*tape.Sync)
			})
			time.Sleep(2 * time.Millisecond)
		}
		calls.Wait()
		require.NoError(t, tb.close())
	})
}
