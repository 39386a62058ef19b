package abd

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// lonelyServer is a server whose journal drops released records at once.
type lonelyServer struct {
	t       *testing.T
	core    *Core
	journal [][]byte
	stores  uint64
	written int
}

func newLonelyServer(t *testing.T) *lonelyServer {
	s := &lonelyServer{t: t}
	s.restart()
	return s
}

func (s *lonelyServer) restart() {
	s.core = newNet(s.t, Atomic, "a").cores["a"]
	for _, record := range s.journal {
		require.NoError(s.t, s.core.Replay(record))
	}
}

// store reports whether the server has compacted its journal.
func (s *lonelyServer) store(key, size int) bool {
	s.stores++
	m := message{kind: msgStore, round: 1, key: fmt.Sprint(key), register: register{timestamp{s.stores, "w", 1}, make([]byte, size)}}
	require.NoError(s.t, s.core.Step(start, "w", m.encode()))
	ready := s.core.Ready()
	s.written += totalBytes(ready.Save)
	s.journal = append(s.journal, ready.Save...)
	if ready.Keep > 0 {
		s.journal = s.journal[len(s.journal)-ready.Keep:]
	}
	return ready.Keep > 0
}

func totalBytes(records [][]byte) (total int) {
	for _, record := range records {
		total += len(record)
	}
	return total
}

const longValue = 256 << 10

func TestJournalOfLongValuesIsCompactedAcrossRestarts(t *testing.T) {
	s := newLonelyServer(t)
	for range 100 {
		s.store(0, longValue)
		s.restart()
		require.Less(t, totalBytes(s.journal), 6<<20)
	}
}

func TestLargeStateIsWrittenRarelyAndReleasedWhenItShrinks(t *testing.T) {
	const keys, rounds = 64, 4
	s := newLonelyServer(t)
	for range rounds {
		for key := range keys {
			if key%8 == 0 {
				s.restart()
			}
			s.store(key, longValue)
		}
	}
	require.Less(t, s.written, 2*rounds*keys*longValue)
	for key := range keys {
		s.store(key, 1)
	}
	require.Less(t, totalBytes(s.journal), 6<<20)
}

// All servers store the same registers. If they compacted together, no quorum would respond meanwhile.
func TestCompactionsOfALargeStateComeAtRandomIntervals(t *testing.T) {
	const keys = 32
	s := newLonelyServer(t)
	intervals, last := map[int]bool{}, keys
	for i := range 8 * keys {
		if s.store(i%keys, longValue) {
			intervals[i-last], last = true, i
		}
	}
	require.Greater(t, len(intervals), 2)
}
