package chain

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// paced is the head of a chain of two whose syncs take 10 ms.
type paced struct {
	*Core
	t   *testing.T
	now time.Time
}

func newPaced(t *testing.T, cfg Config) *paced {
	t.Helper()
	cfg.ID, cfg.View = "a", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
	core, err := NewCore(cfg)
	require.NoError(t, err)
	p := &paced{core, t, testEpoch}
	core.Tick(p.now)
	meet(t, core)
	core.Tick(p.now)
	p.turn()
	p.answer(15 * time.Millisecond)
	p.turn()
	return p
}

// turn is rounds of a host until it would sleep. It returns how many entries left for the tail.
func (p *paced) turn() (entries int) {
	p.t.Helper()
	for again := true; again; {
		ready := p.Ready()
		if len(ready.Save) > 0 {
			p.now = p.now.Add(10 * time.Millisecond)
		}
		again = false
		for _, e := range ready.Send {
			if e.To == "a" {
				again = true
				require.NoError(p.t, p.Step(p.now, "a", e.Payload))
				continue
			}
			if greeting.Is(e.Payload) {
				continue
			}
			m, err := decode(e.Payload, nil)
			require.NoError(p.t, err)
			entries += len(m.entries)
		}
		require.NoError(p.t, p.check())
	}
	return entries
}

// answer is the tail's commit of all, after a while.
func (p *paced) answer(after time.Duration) {
	p.t.Helper()
	p.now = p.now.Add(after)
	step(p.t, p.Core, p.now, "b", message{kind: kindCommit, term: p.term, seq: p.hist.last()})
}

func (p *paced) propose() { p.Propose(p.now, []byte("x=1")) }

// Where commits come soon after the head's own sync, what is proposed while one is in progress shares the next.
func TestTheHeadGathersWhileACommitIsSoonToCome(t *testing.T) {
	p := newPaced(t, Config{})
	for range 3 {
		p.propose()
		require.Equal(t, 1, p.turn())
		for range 5 {
			p.propose()
			require.Zero(t, p.turn(), "while one is in progress")
		}
		p.answer(5 * time.Millisecond)
		require.Equal(t, 5, p.turn())
		p.answer(5 * time.Millisecond)
		require.Zero(t, p.turn())
	}
}

// It waits no longer than it should take, and not again before commits are soon once more.
func TestTheHeadDoesNotWaitForACommitThatDoesNotCome(t *testing.T) {
	p := newPaced(t, Config{})
	p.propose()
	require.Equal(t, 1, p.turn())
	p.propose()
	ready := p.Ready()
	require.Equal(t, p.now.Add(20*time.Millisecond), ready.Wake)
	p.now = ready.Wake
	p.Tick(p.now)
	require.Equal(t, 1, p.turn())
	for range 3 { // the network takes long: all goes at once
		p.propose()
		require.Equal(t, 1, p.turn())
	}
	p.answer(50 * time.Millisecond)
	p.turn()
	p.propose()
	require.Equal(t, 1, p.turn())
	p.propose()
	require.Equal(t, 1, p.turn(), "the last commit was late")
	p.answer(0)
	p.turn()
	p.propose()
	p.turn()
	p.answer(0)
	p.turn()
	p.propose()
	require.Equal(t, 1, p.turn())
	p.propose()
	require.Zero(t, p.turn(), "commits are soon again")
}

// What waits counts: it is bounded like what is in progress, and much of it waits for nothing.
func TestWhatIsGatheredIsBounded(t *testing.T) {
	p := newPaced(t, Config{MaxPendingBytes: 4096})
	p.propose()
	require.Equal(t, 1, p.turn())
	for i := range uint64(100) {
		step(t, p.Core, p.now, "b", message{
			kind: kindRequest, term: term{epoch: 1}, boot: 1, floor: 1, entries: []Entry{{ID: i + 1, Command: make([]byte, 100)}},
		})
		require.Zero(t, p.turn())
		require.LessOrEqual(t, p.sent+p.batch.bytes, 4096)
	}
	require.Len(t, p.batch.entries, (4096-entryOverhead-3)/(100+entryOverhead))

	p = newPaced(t, Config{})
	p.propose()
	require.Equal(t, 1, p.turn())
	p.Propose(p.now, make([]byte, 64<<10))
	require.Equal(t, 1, p.turn())
}
