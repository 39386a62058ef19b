package chain

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// source makes messages and records of few small numbers out of a fuzzer's bytes, so that they fit together by chance.
type source struct{ rest []byte }

func (s *source) small(n int) uint64 {
	if len(s.rest) == 0 {
		return 0
	}
	v := s.rest[0]
	s.rest = s.rest[1:]
	return uint64(int(v) % n)
}

func (s *source) term() term { return term{s.small(4), s.small(4)} }

func (s *source) view() View {
	views := []View{
		{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}},
		{Epoch: 2, Chain: []coterie.NodeID{"a", "b"}, Learners: []coterie.NodeID{"c"}},
		{Epoch: 3, Chain: []coterie.NodeID{"b"}},
		{Epoch: 3, Chain: []coterie.NodeID{"c", "a"}},
	}
	return views[s.small(len(views))]
}

func (s *source) message(k kind) message {
	m := message{
		kind: k, term: s.term(), seq: s.small(6), at: s.term(), wrote: s.term(), want: s.small(2) == 1, round: s.small(3), echo: s.small(3),
		stable: s.small(8), committed: s.small(8), boot: s.small(3), floor: s.small(4), node: "b", offset: int64(s.small(3)),
		snapshot: Snapshot{Name: "s", Size: int64(s.small(3))},
	}
	switch k {
	case kindUpdate, kindRequest:
		for range s.small(4) {
			m.entries = append(m.entries, Entry{Origin: "a", Boot: 1, ID: s.small(5), Command: []byte("x=1")})
		}
	case kindView, kindState:
		m.view = s.view()
	case kindChunk:
		m.data = make([]byte, s.small(3))
	default: // has no more
	}
	return m
}

// perform does what a node does with a core's effects, but for what goes to others.
func perform(tb testing.TB, core *Core) {
	tb.Helper()
	for range 5 {
		ready := core.Ready()
		for _, e := range ready.Events {
			if w, ok := e.(WriteChunk); ok {
				core.ChunkWritten(core.now, w, nil)
			}
		}
		for _, e := range ready.Send {
			if e.To == core.cfg.ID {
				require.NoError(tb, core.Step(core.now, core.cfg.ID, e.Payload))
			}
		}
	}
	if err := core.check(); err != nil {
		tb.Fatal(err)
	}
}

// A journal of several records is rejected, or makes a node that keeps its invariants.
func FuzzJournal(f *testing.F) {
	f.Add([]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9})
	f.Fuzz(func(t *testing.T, p []byte) {
		s := source{p}
		core, err := NewCore(Config{ID: "b"})
		require.NoError(t, err)
		for len(s.rest) > 0 {
			k := kindUpdate
			if s.small(3) == 0 {
				k = kindState
			}
			m := s.message(k)
			if core.Replay(m.encode()) != nil {
				return
			}
		}
		if core.journal.torn {
			return
		}
		core.Tick(testEpoch)
		perform(t, core)
		core.Propose(testEpoch, []byte("x=1"))
		perform(t, core)
	})
}

// Whatever messages come after each other, a node rejects them or keeps its invariants.
func FuzzConversation(f *testing.F) {
	f.Add([]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9})
	f.Fuzz(func(t *testing.T, p []byte) {
		s := source{p}
		core := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}})
		now := testEpoch
		for len(s.rest) > 0 {
			from := []coterie.NodeID{"a", "c"}[s.small(2)]
			switch k := kind(s.small(int(kindState) + 3)); k {
			case 0:
				now = now.Add(100 * time.Millisecond)
				core.Tick(now)
			case kindState:
				core.Propose(now, []byte("x=1"))
			case kindState + 1:
				core.Compact(now, s.small(8), Snapshot{Name: "own", Size: 1})
			case kindState + 2:
				core.Read(now, 1)
			default:
				m := s.message(k)
				_ = core.Step(now, from, m.encode())
			}
			if s.small(2) == 0 {
				perform(t, core)
			}
		}
		perform(t, core)
	})
}
