package abd

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/fakes"
)

// lonelyServer is a server whose journal drops released records at once.
type lonelyServer struct {
	t       *testing.T
	core    *Core
	journal fakes.Tape
	stores  uint64
}

func newLonelyServer(t *testing.T) *lonelyServer {
	s := &lonelyServer{t: t}
	s.restart()
	return s
}

func (s *lonelyServer) restart() {
	s.core = newNet(s.t, Atomic, "a").cores["a"]
	require.NoError(s.t, s.journal.Replay(s.core.Replay))
}

// store reports whether the server has compacted its journal.
func (s *lonelyServer) store(key, size int) bool {
	s.stores++
	m := message{kind: msgStore, round: 1, key: fmt.Sprint(key), register: register{timestamp{s.stores, "w", 1}, make([]byte, size)}}
	require.NoError(s.t, s.core.Step(start, "a", m.encode()))
	ready := s.core.Ready()
	s.journal.Save(ready)
	return ready.Keep > 0
}

const longValue = 256 << 10

func TestJournalOfLongValuesIsCompactedAcrossRestarts(t *testing.T) {
	s := newLonelyServer(t)
	for range 100 {
		s.store(0, longValue)
		s.restart()
		require.Less(t, s.journal.Held, 6<<20)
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
	require.Less(t, s.journal.Written, 2*rounds*keys*longValue)
	for key := range keys {
		s.store(key, 1)
	}
	require.Less(t, s.journal.Held, 6<<20)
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
