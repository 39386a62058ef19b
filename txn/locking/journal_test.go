package locking

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/host"
)

// watched is a journal that counts its calls. While gate is set, an Append waits for it.
type watched struct {
	host.MemoryJournal
	gate        chan struct{}
	appends     int
	checkpoints int
}

func (j *watched) Append(records ...[]byte) error {
	if j.gate != nil {
		<-j.gate
	}
	j.appends++
	return j.MemoryJournal.Append(records...)
}

func (j *watched) Keep(newest int) error {
	j.checkpoints++
	return j.MemoryJournal.Keep(newest)
}

func TestCheckpointIsDueWhenTheJournalHasGrownByTheData(t *testing.T) {
	var journal watched
	s := open(t, Config{Journal: &journal, CheckpointBytes: 1})
	key := func(i int) string { return fmt.Sprintf("%0500d", i) }
	checkpointsOfHundredWrites := func() int {
		before := journal.checkpoints
		for range 100 {
			require.NoError(t, s.Update(ctx, func(tx *Tx) error { return put(tx, key(0)) }))
		}
		return journal.checkpoints - before
	}
	for i := range 20 {
		require.NoError(t, s.Update(ctx, func(tx *Tx) error { return put(tx, key(i)) }))
	}
	require.InDelta(t, 100/20, checkpointsOfHundredWrites(), 1)
	for i := 4; i < 20; i++ {
		require.NoError(t, s.Update(ctx, func(tx *Tx) error { return tx.Delete(ctx, key(i)) }))
	}
	require.InDelta(t, 100/4, checkpointsOfHundredWrites(), 1)
}

func TestSmallStoreWritesNoCheckpointByDefault(t *testing.T) {
	var journal watched
	s := open(t, Config{Journal: &journal})
	for range 10 {
		require.NoError(t, s.Update(ctx, func(tx *Tx) error { return put(tx, strings.Repeat("k", 1000)) }))
	}
	require.Zero(t, journal.checkpoints)
}

func TestCommitsDuringASyncShareTheNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal := watched{gate: make(chan struct{})}
		s := open(t, Config{Journal: &journal})
		a, b, c := last(s.Begin(), put, "a"), last(s.Begin(), put, "b"), last(s.Begin(), put, "c")
		close(journal.gate)
		require.NoError(t, errors.Join(<-a, <-b, <-c))
		require.Equal(t, 2, journal.appends)
	})
}
