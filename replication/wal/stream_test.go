package wal

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A second Keep leaves its segments to the removal in progress. If it overtook that removal, a crash would leave a gap.
func TestConcurrentKeepsRemoveSegmentsOldestFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, cfg := closedLog(t, 4)
		l := mustOpen(t, cfg)
		resume, kept := make(chan struct{}), make(chan error, 1)
		var removed []string
		fs.before = func(op, name string) {
			if op != "remove" {
				return
			}
			if name == l.path(1) {
				<-resume
			}
			removed = append(removed, name)
		}
		go func() { kept <- l.Keep(3) }()
		synctest.Wait()
		require.NoError(t, l.Keep(1))
		close(resume)
		require.NoError(t, <-kept)
		require.Equal(t, []string{l.path(1), l.path(2), l.path(3)}, removed)
	})
}

// A record has 24 bits for the number of its stream.
func TestStreamBeyondTheLastNumberIsRejected(t *testing.T) {
	_, cfg := watched(minSegmentSize)
	l := mustOpen(t, cfg)
	l.lastID = maxStreams - 2 // real streams would take gigabytes
	require.NoError(t, l.Stream("last").Append([]byte("x")))
	require.ErrorContains(t, l.Stream("beyond").Append([]byte("y")), "streams")
	require.Equal(t, []string{"x"}, replay(t, l.Stream("last")))
}
