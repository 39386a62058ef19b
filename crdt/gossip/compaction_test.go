package gossip_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
)

const (
	compactBytes = 10_000
	valueBytes   = 1000
)

// loner is a node without peers, whose journal drops released records at once.
type loner struct {
	t       *testing.T
	core    *gossip.Core
	values  *crdt.LWWMap[int, string]
	journal fakes.Tape
}

func newLoner(t *testing.T) *loner {
	n := &loner{t: t}
	n.restart()
	return n
}

func (n *loner) restart() {
	n.values = new(crdt.LWWMap[int, string])
	core, err := gossip.NewCore(gossip.Config{ID: "a", State: gossip.State(n.values), Seed: 1, CompactBytes: compactBytes})
	require.NoError(n.t, err)
	require.NoError(n.t, n.journal.Replay(core.Replay))
	core.Tick(time.Unix(1, 0))
	n.core = core
}

func (n *loner) put(key, size int) {
	now := time.Unix(1, 0)
	delta := n.values.Put(n.values.NextTime("a", now), key, strings.Repeat("x", size))
	require.NoError(n.t, n.core.Update(now, encode(n.t, delta)))
	n.journal.Save(n.core.Ready())
}

func TestNodeThatRestartsOftenCompacts(t *testing.T) {
	n := newLoner(t)
	for range 100 {
		n.put(0, valueBytes)
		n.restart()
		require.Less(t, n.journal.Held, compactBytes+2*valueBytes)
	}
}

func TestWritesStayProportionalToChanges(t *testing.T) {
	const keys = 300
	for _, restartEvery := range []int{15, keys} {
		t.Run(fmt.Sprint("restartEvery=", restartEvery), func(t *testing.T) {
			n := newLoner(t)
			for key := range keys {
				if key%restartEvery == 0 {
					n.restart()
				}
				n.put(key, valueBytes)
			}
			require.Less(t, n.journal.Written, 3*keys*valueBytes)
		})
	}
}

func TestJournalShrinksSoonAfterTheState(t *testing.T) {
	n := newLoner(t)
	n.put(0, 100*compactBytes)
	for range compactBytes / valueBytes {
		n.put(0, valueBytes)
	}
	require.Less(t, n.journal.Held, compactBytes)
}

// A compaction would replace the journal by a state that lacks the change.
func TestJournalWithAnUnmergedChangeIsNotCompacted(t *testing.T) {
	state := rejecting{gossip.State(new(crdt.GCounter))}
	c, err := gossip.NewCore(gossip.Config{ID: "a", State: state, Seed: 1, CompactBytes: 1})
	require.NoError(t, err)
	require.NoError(t, c.Replay([]byte{1, 0}))
	c.Tick(time.Unix(1, 0))
	c.Evict(time.Unix(1, 0), "b")
	require.Zero(t, c.Ready().Keep)
}

// rejecting is a state for which each change is well-formed, but lacks its predecessors.
type rejecting struct{ gossip.Replicated }

func (rejecting) MergeBinary([]byte) error { return crdt.ErrBehind }
func (rejecting) CheckBinary([]byte) error { return nil }
