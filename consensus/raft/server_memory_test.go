package raft

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/transport/sim"
)

// TestLogInMemoryIsBounded: no snapshot is due, and the log in memory stays short all the same. A restart has the whole log. A
// follower that needs entries that are cut off gets a snapshot, which is written for it.
func TestLogInMemoryIsBounded(t *testing.T) {
	g := newGroup(t, 3, func(c *Config) {
		c.MaxLogBytes, c.SnapshotChunkBytes = 20_000, 1000
		takeSnapshots(c, true)
	})
	a := g.elect("a")
	g.cut["c"] = true
	for i := range 200 {
		a.propose(uint64(i+1), strings.Repeat("x", 1000))
		g.deliver()
		require.Less(t, a.state.log.size, 22_000)
		require.Less(t, g.nodes["b"].state.log.size, 22_000)
	}
	require.Zero(t, a.state.metrics.Compactions)
	require.Greater(t, a.state.log.start, a.state.base.index)
	require.Len(t, a.applied, 200)

	g.nodes["b"].crash()
	g.advance(testTimeout)
	require.Len(t, g.nodes["b"].applied, 200, "the journal has all")

	g.cut["c"] = false
	g.advance(5 * testTimeout)
	require.Equal(t, a.applied, g.nodes["c"].applied)
	require.EqualValues(t, 1, a.state.metrics.Compactions)
	require.EqualValues(t, 1, g.nodes["c"].state.metrics.Installs)

	for i := range 400 {
		a.propose(uint64(i+1000), strings.Repeat("x", 1000))
		g.deliver()
	}
	require.Greater(t, a.state.metrics.Compactions, uint64(1), "a restart must not read a journal without end")
	require.Less(t, len(a.journal), 350)
	a.crash()
	g.elect("a")
	require.Equal(t, g.nodes["b"].applied, a.applied)
}

// TestFollowerWithASlowStateMachineTakesNoMore: what a follower has not applied is bounded. The others go on, and it catches
// up when it can.
func TestFollowerWithASlowStateMachineTakesNoMore(t *testing.T) {
	g := newGroup(t, 3, func(c *Config) { c.MaxUnapplied, c.MaxPendingBytes, c.MaxMessageBytes = 2000, 10_000, 3000 })
	a, c := g.elect("a"), g.nodes["c"]
	c.lazy = true
	var want []string
	for i := range 100 {
		want = append(want, fmt.Sprintf("%01000d", i))
		a.propose(uint64(i+1), want[i])
		g.deliver()
	}
	g.advance(5 * testTimeout)
	require.Len(t, a.applied, 100)
	require.LessOrEqual(t, c.state.apply.pending, 10_000)
	require.Greater(t, c.state.apply.pending, 7000)
	sent := g.sent
	g.advance(testTimeout)
	require.Less(t, g.sent-sent, 150, "a follower that takes nothing is not sent everything again and again")
	require.Equal(t, Leader, a.state.role)

	c.lazy = false
	c.crash() // it applies all from the beginning
	g.advance(5 * testTimeout)
	require.Equal(t, want, c.applied)
}

// TestMalformedAppendTakesNoMemory: a count of entries is a claim until they have been seen.
func TestMalformedAppendTakesNoMemory(t *testing.T) {
	g := newGroup(t, 3, nil)
	b := g.nodes["b"]
	const n = 1 << 20
	m := message{kind: kindAppend, term: 1, count: n, body: make([]byte, 2*n)}
	m.body[2*n-1] = 9 // the last command is longer than what is left
	require.Error(t, b.Step(g.now, "a", m.encode(nil)))
	require.Less(t, cap(b.state.log.tail.entries), 100)

	m.body[2*n-1] = 0
	m.prevIndex, m.prevTerm = 7, 1 // the log has no entry 7
	require.NoError(t, b.Step(g.now, "a", m.encode(nil)))
	require.Less(t, cap(b.state.log.tail.entries), 2000, "well formed, but not taken")
}

// TestSmallEntryDoesNotKeepItsBuffer: a payload may be a part of a large buffer. A small entry is copied out of it.
func TestSmallEntryDoesNotKeepItsBuffer(t *testing.T) {
	g := newGroup(t, 3, nil)
	b := g.nodes["b"]
	e := consensus.Entry{Term: 1, Command: []byte("small")}
	m := message{kind: kindAppend, term: 1, count: 1, body: appendEntry(nil, &e, 1)}
	payload := m.encode(nil)
	require.NoError(t, b.Step(g.now, "a", payload))
	clear(payload) // the buffer is used again
	require.Equal(t, "small", string(b.state.log.at(1).Command))

	long := consensus.Entry{Term: 1, Command: make([]byte, 1<<20)}
	m = message{kind: kindAppend, term: 1, prevIndex: 1, prevTerm: 1, count: 1, body: appendEntry(nil, &long, 1)}
	payload = m.encode(nil)
	require.NoError(t, b.Step(g.now, "a", payload))
	require.Same(t, &payload[len(payload)-1], &b.state.log.at(2).Command[1<<20-1], "a long one is not copied")
}

// keptBytes returns the size of the records that a node has not released. The simulated disk may hold more.
func (w *inlineCluster) keptBytes(id coterie.NodeID) (bytes int) {
	c, records := w.core(id), w.Records(id)
	kept := 1
	if len(c.state.journal.marks) > 0 {
		kept += int(c.state.journal.records - c.state.journal.marks[0].number)
	}
	for _, r := range records[max(0, len(records)-kept):] {
		bytes += len(r)
	}
	return bytes
}

// TestIdleNodeLetsGoOfItsJournal: a node that has nothing to do has a snapshot take the place of its log, once. Else its
// records would hold the segments of a log that it shares with busy ones.
func TestIdleNodeLetsGoOfItsJournal(t *testing.T) {
	const limit = 1 << 20
	w := newInlineCluster(t, sim.Config{}, consensus.Config{StateMachine: sizedMachine{10_000}}, func(c *Config) { c.MaxLogBytes = limit }, "a", "b", "c")
	w.elected()
	w.write(1, 10_000, 10*time.Millisecond)
	w.run(500 * time.Millisecond)
	require.Greater(t, w.keptBytes("a"), limit/4)
	w.quit = true
	w.run(5 * time.Second)
	for _, id := range w.ids {
		require.EqualValues(t, 1, w.core(id).state.metrics.Compactions, "%s", id)
		require.Less(t, w.keptBytes(id), limit/8, "%s", id)
	}
	w.run(time.Minute)
	for _, id := range w.ids {
		require.EqualValues(t, 1, w.core(id).state.metrics.Compactions, "%s has nothing new to write", id)
	}
}

// TestSlowNodeLetsGoOfItsJournal: a node that always has a little to do is never idle, and holds the log that it shares as well.
func TestSlowNodeLetsGoOfItsJournal(t *testing.T) {
	const limit = 1 << 20
	w := newInlineCluster(t, sim.Config{}, consensus.Config{StateMachine: sizedMachine{10_000}}, func(c *Config) { c.MaxLogBytes = limit }, "a", "b", "c")
	w.elected()
	w.write(1, 1000, 500*time.Millisecond)
	w.run(20 * time.Minute) // 2.4 MB
	for _, id := range w.ids {
		require.Less(t, w.keptBytes(id), limit/4, "%s", id)
		n := w.core(id).state.metrics.Compactions
		require.True(t, n > 10 && n <= 20, "%s has taken %d snapshots", id, n)
	}
}

// TestMarksAreBounded: whatever the number of records since the last snapshot, few marks say which of them can go.
func TestMarksAreBounded(t *testing.T) {
	g := newGroup(t, 1, nil)
	a := g.elect("a")
	for i := range 3 * maxMarks {
		a.propose(uint64(i+1), "x")
		g.deliver()
	}
	require.LessOrEqual(t, len(a.state.journal.marks), maxMarks)
	a.state.cfg.TrailingEntries = 100
	a.snapshot()
	require.Greater(t, len(a.journal), 100)
	require.Less(t, len(a.journal), 110)
	a.crash()
	g.elect("a")
	require.Len(t, a.applied, 3*maxMarks)
}
