package raft

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// small bounds the log by ten entries of writeEntries. With snapshots, the owner answers SnapshotDue.
func small(snapshots bool) func(*Config) {
	return func(c *Config) {
		c.MaxLogBytes = 10_000
		takeSnapshots(c, snapshots)
	}
}

// writeEntries commits entries that take 1000 bytes each.
func (m *member) writeEntries(n int) {
	m.g.t.Helper()
	m.write(slices.Repeat([]string{strings.Repeat("x", 1000-costOf(&consensus.Entry{}))}, n)...)
}

// rest lets an idle node alone tick for a while, and returns how many snapshots it has asked for.
func (m *member) rest(d time.Duration) int {
	m.g.t.Helper()
	m.events = nil
	for range d / testTimeout {
		m.tick(testTimeout)
		m.g.deliver()
	}
	return len(find[consensus.SnapshotDue](m))
}

func TestCoreKeepsItsLogUnlessItsOwnerTakesSnapshots(t *testing.T) {
	_, a, _ := settled(t, 1, small(false))
	a.writeEntries(30)
	require.Zero(t, a.rest(2*idleAfter))
	require.EqualValues(t, 1, a.Metrics().FirstIndex)
}

func TestLogIsCutOnlyBeyondItsBound(t *testing.T) {
	_, a, _ := settled(t, 1, small(true))
	a.writeEntries(9)
	require.EqualValues(t, 1, a.Metrics().FirstIndex)
	a.writeEntries(1)
	require.EqualValues(t, 7, a.Metrics().FirstIndex, "half of the bound stays")
}

func TestIdleNodeAsksForASnapshotOnlyIfItFreesMuch(t *testing.T) {
	_, a, _ := settled(t, 1, small(true))
	a.writeEntries(1)
	require.Equal(t, 1, a.rest(2*idleAfter))
	a.write("little")
	require.Zero(t, a.rest(2*idleAfter))
	a.snapshot()
	a.lazy = true
	a.writeEntries(1)
	require.Zero(t, a.rest(2*slowAfter), "the state machine has applied nothing new")
}

func TestIdleNodeAsksOnceAPauseAndAgainAfterARestart(t *testing.T) {
	_, a, _ := settled(t, 1, small(true))
	a.tardy = true
	a.writeEntries(1)
	require.Equal(t, 1, a.rest(7*idleAfter/4))
	a.crash()
	require.Equal(t, 1, a.rest(7*idleAfter/4))
}

func TestIdleLeaderAsksAgainForASnapshotThatAPeerNeeds(t *testing.T) {
	g, a, _ := settled(t, 3, small(true))
	a.tardy, g.cut["c"] = true, true
	a.writeEntries(15)
	g.advance(3 * testTimeout)
	a.tardy, g.cut["c"] = false, false
	g.advance(3 * idleAfter)
	require.Equal(t, a.Metrics().LastIndex, g.nodes["c"].Metrics().LastIndex)
}

func TestIdleWitnessAsksForNoSnapshot(t *testing.T) {
	g, a, b := settled(t, 3, func(c *Config) {
		c.Voters, c.Witnesses = map[coterie.NodeID]string{"a": "", "b": ""}, map[coterie.NodeID]string{"c": ""}
		c.MaxLogBytes = 1000
		takeSnapshots(c, true)
	})
	a.write("x")
	g.advance(idleAfter + testTimeout)
	require.NotEmpty(t, find[consensus.SnapshotDue](b))
	require.Empty(t, find[consensus.SnapshotDue](g.nodes["c"]))
}

func TestOnlyAnIdleNodeShortensItsTail(t *testing.T) {
	for name, tc := range map[string]struct {
		snapshots bool
		rest      time.Duration
		first     uint64
	}{"busy": {true, testTimeout, 1}, "idle": {true, 2 * idleAfter, 5}, "idle, and the owner takes no snapshots": {false, 2 * idleAfter, 1}} {
		_, a, _ := settled(t, 1, func(c *Config) {
			c.MaxLogBytes, c.TrailingEntries = 10_000, 10
			takeSnapshots(c, tc.snapshots)
		})
		a.tardy = true
		a.writeEntries(3)
		a.rest(tc.rest)
		a.snapshot()
		require.Equal(t, tc.first, a.Metrics().FirstIndex, name)
	}
}

func TestSnapshotThatIsNotNewerIsDiscarded(t *testing.T) {
	g, a, _ := settled(t, 1, nil)
	a.write("x")
	a.snapshot()
	a.Compact(g.now, 2, consensus.Snapshot{Name: "second", Size: 1})
	a.ready()
	require.Equal(t, []consensus.Superseded{{Name: "second"}}, find[consensus.Superseded](a))
}

func TestLogForgetsWholePagesAtBothEnds(t *testing.T) {
	var l entryLog
	fill := func(last, term uint64) {
		for l.last() < last {
			l.append(consensus.Entry{Term: term})
		}
	}
	fill(3*pageEntries, 1)
	l.truncate(10)
	require.Empty(t, l.full)
	fill(3*pageEntries, 2)
	require.True(t, l.matches(10, 1) && l.matches(11, 2) && l.matches(pageEntries+1, 2))
	require.Equal(t, l.cost(0, l.last()), l.size)
	require.Equal(t, l.size, l.grown)
	l.compact(l.last() - 1)
	require.Empty(t, l.full)
}

func TestArenaFollowsTheTraffic(t *testing.T) {
	var a arena
	now := time.Hour
	for _, tc := range []struct {
		pause time.Duration
		size  int
	}{{0, arenaMax}, {time.Second, arenaMin}} {
		for range 1000 {
			now += tc.pause
			a.own(now, make([]byte, 100))
		}
		require.Equal(t, tc.size, cap(a.chunk))
	}
}

// replayed returns the state of a node that has started from the records.
func replayed(t *testing.T, records ...message) Metrics {
	t.Helper()
	a := newGroup(t, 2, nil).nodes["a"]
	a.wipe()
	for _, r := range records {
		a.journal = append(a.journal, r.encode(nil))
	}
	a.crash()
	return a.Metrics()
}

func TestReplayTakesAConflictBeforeTheFirstRecord(t *testing.T) {
	m := replayed(t,
		carrying(message{term: 1, prevIndex: 5, prevTerm: 1}, consensus.Entry{Term: 1}),
		carrying(message{term: 2, prevIndex: 3, prevTerm: 1}, consensus.Entry{Term: 2}),
		message{kind: kindBase, term: 2, snapIndex: 3, snapTerm: 1, members: cluster(0, "a", "b")})
	require.EqualValues(t, 4, m.LastIndex)
}

func TestReplayDropsTheConfigurationsThatASnapshotContradicts(t *testing.T) {
	m := replayed(t,
		carrying(message{term: 1}, consensus.Entry{Term: 1}, entryOf(cluster(0, "a", "b", "c"))),
		message{kind: kindBase, term: 2, snapIndex: 1, snapTerm: 2, members: cluster(0, "a", "b")})
	require.Equal(t, "a b", m.Members.String())
}
