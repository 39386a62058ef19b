package raft

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// newWitnessed is a group of the voters a and b, and w, which votes without data.
func newWitnessed(t *testing.T) *group {
	t.Helper()
	g := newGroup(t, 0, nil)
	for _, id := range []coterie.NodeID{"a", "b", "w"} {
		g.add(Config{
			ID: id, Voters: map[coterie.NodeID]string{"a": "", "b": ""}, Witnesses: map[coterie.NodeID]string{"w": ""},
			ElectionTimeout: testTimeout, HeartbeatInterval: testTimeout / 10, TrailingEntries: -1,
		})
	}
	return g
}

// The entries that a witness needs may be gone when it is added: it begins at what is committed, with the configuration
// that names it.
func TestWitnessJoinsAfterCompaction(t *testing.T) {
	g := newGroup(t, 2, nil)
	a := g.elect("a")
	for i := range 20 {
		a.propose(uint64(100+i), "x")
		g.deliver()
	}
	g.heartbeat("a")
	a.snapshot()
	g.deliver()
	require.NotZero(t, a.state.log.start)
	g.add(Config{ID: "w", Join: true, ElectionTimeout: testTimeout, HeartbeatInterval: testTimeout / 10, TrailingEntries: -1})
	a.Reconfigure(g.now, 7, Change{Set: []Member{{ID: "w", Role: Witness}}})
	a.ready()
	g.deliver()
	g.advance(50 * testTimeout)
	w := g.nodes["w"]
	require.Equal(t, a.state.committed, w.state.committed)
	require.True(t, w.state.witness)
}

// A witness that is removed, by a configuration that is not even committed, still has no state to apply entries to.
func TestRemovedWitnessEmitsNothing(t *testing.T) {
	g := newWitnessed(t)
	a := g.elect("a")
	for i := range 20 {
		a.propose(uint64(100+i), "x")
		g.deliver()
	}
	g.heartbeat("a")
	w := g.nodes["w"]
	require.Empty(t, find[consensus.Committed](w))
	a.Reconfigure(g.now, 7, Change{Remove: []coterie.NodeID{"w"}})
	a.ready()
	g.deliver()
	g.heartbeat("a")
	g.advance(testTimeout)
	require.Empty(t, find[consensus.Committed](w))
}

// A witness has nothing to read from: it says so, and does not name an index that it will never apply.
func TestWitnessRejectsReads(t *testing.T) {
	g := newWitnessed(t)
	g.elect("a")
	w := g.nodes["w"]
	w.Read(g.now, 5)
	w.ready()
	g.advance(testTimeout)
	require.Empty(t, find[consensus.ReadAt](w))
	require.Len(t, find[consensus.Rejected](w), 1)
}

// Removing and adding a node in one change would keep its session: what it acknowledged without data, or on a disk that
// is wiped now, would count for a voter.
func TestNodeIsNotRemovedAndAddedInOneChange(t *testing.T) {
	m := Membership{Members: []Member{{ID: "a"}, {ID: "b"}, {ID: "w", Role: Witness}}}
	_, err := Change{Remove: []coterie.NodeID{"w"}, Set: []Member{{ID: "w", Role: Voter}}}.apply(m)
	require.ErrorIs(t, err, ErrInvalidChange)
}

// A response to a question that has not been asked comes from nobody who keeps the protocol: it is ignored.
func TestResponseToAQuestionNotAskedIsIgnored(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.elect("a")
	b := g.nodes["b"]
	b.Read(g.now, 5)
	m := message{kind: kindReadReply, term: b.state.term, asker: b.server.ask.Epoch, question: 99, readIndex: 1, readTerm: 1}
	require.NoError(t, b.Step(g.now, "a", m.encode(nil)))
	require.NotPanics(t, func() { b.ready() })
	require.Empty(t, find[consensus.ReadAt](b))
}

// A member that is removed while a snapshot travels to it, and comes back, leaves no file behind.
func TestSnapshotOfAnEarlierSessionIsReleased(t *testing.T) {
	g := newGroup(t, 4, nil)
	a := g.bootstrapWithout("d")
	for i := range 5 {
		a.propose(uint64(100+i), "x")
		g.deliver()
	}
	g.heartbeat("a")
	a.snapshot()
	g.deliver()
	g.cut["d"] = false
	g.lose = func(m mail) bool { return m.kind() == kindSnapshot }
	for range 3 {
		g.heartbeat("a")
	}
	a.Reconfigure(g.now, 1, Change{Remove: []coterie.NodeID{"d"}})
	a.ready()
	g.deliver()
	g.heartbeat("a")
	require.NotNil(t, a.server.lead.peers.find("d").transfer)
	a.propose(300, "y")
	g.deliver()
	g.heartbeat("a")
	a.snapshot() // the one in progress is kept for d alone now
	g.deliver()
	require.NotEmpty(t, a.server.lead.snapshots.retired)
	a.Reconfigure(g.now, 2, Change{Set: []Member{{ID: "d"}}})
	a.ready()
	g.deliver()
	g.lose = nil
	g.advance(10 * testTimeout)
	require.Equal(t, a.applied, g.nodes["d"].applied)
	require.Empty(t, a.server.lead.snapshots.retired)
	require.Len(t, a.files, 1)
}

// rejoined is a group in which w, once a witness, has been removed, and then been added as a voter on the same disk.
func rejoined(t *testing.T, crash bool) *group {
	t.Helper()
	g := newWitnessed(t)
	a := g.elect("a")
	for i := range 20 {
		a.propose(uint64(100+i), fmt.Sprint("x", i))
		g.deliver()
	}
	g.heartbeat("a")
	for id, change := range []Change{{Remove: []coterie.NodeID{"w"}}, {Set: []Member{{ID: "w", Role: Voter}}}} {
		if id == 0 {
			a.Reconfigure(g.now, 1, change)
		} else { // a stored log may add it as a voter at once
			next, err := change.apply(a.state.conf.Membership)
			require.NoError(t, err)
			a.server.appendMembers(&next)
		}
		a.ready()
		g.deliver()
		g.advance(testTimeout)
		if crash {
			g.nodes["w"].crash()
		}
	}
	require.Equal(t, []Done{{ID: 1}}, find[Done](a))
	return g
}

// A disk that was a witness's has entries without data. On a member that is added as a voter it counts for nothing, and
// nothing of it is applied, until a snapshot has taken the place of it all.
func TestWitnessDiskCountsForNothingOnAVoter(t *testing.T) {
	for _, crash := range []bool{false, true} {
		g := rejoined(t, crash)
		a, w := g.nodes["a"], g.nodes["w"]
		a.propose(300, "y")
		g.deliver()
		g.advance(testTimeout)
		require.Empty(t, find[consensus.Committed](w), "it would apply entries without commands")
		require.False(t, w.state.mayLead)
		g.cut["b"] = true
		before := a.state.committed
		a.propose(301, "z")
		g.deliver()
		g.heartbeat("a")
		require.Equal(t, before, a.state.committed, "its disk counts for a copy")
		g.cut["b"] = false
		g.advance(testTimeout)
		require.Greater(t, a.state.committed, before)

		a.snapshot() // of all that w may hold
		g.deliver()
		g.advance(5 * testTimeout)
		require.Len(t, find[consensus.Installed](w), 1)
		require.Equal(t, a.applied, w.applied)
		if crash {
			w.crash()
		}
		require.True(t, w.state.mayLead)
		g.cut["b"] = true
		a.propose(302, "z")
		g.deliver()
		g.advance(testTimeout)
		require.Equal(t, a.state.log.last(), a.state.committed, "now it is a copy")
		require.Equal(t, a.applied, w.applied)
	}
}

// A snapshot that stands for some of the entries without data only is not taken: to forget the others would be to take
// back what the disk has acknowledged, to keep them would be to have them without data.
func TestWitnessDiskTakesNoSnapshotOfLess(t *testing.T) {
	g := rejoined(t, false)
	a, w := g.nodes["a"], g.nodes["w"]
	offer := func(index uint64) int {
		term, _ := a.state.log.term(index)
		m := message{
			kind: kindSnapshot, term: a.state.term, snapIndex: index, snapTerm: term, configIndex: a.state.conf.index, members: a.state.membersAt(index),
			snap: consensus.Snapshot{Name: "s", Size: 4, Checksum: xxhash.Sum64String("x\ny\n")}, chunk: []byte("x\ny\n"),
		}
		require.NoError(t, w.Step(g.now, "a", m.encode(nil)))
		w.ready()
		return len(find[consensus.Installed](w))
	}
	older, last := slices.Clone(w.journal), w.state.log.last()
	require.Zero(t, offer(last-1))
	require.Equal(t, 1, offer(last))
	w.journal = slices.Concat(older, w.journal) // a journal may keep more than it has to
	w.crash()
	require.Equal(t, last, w.state.log.start, "what is before it has no data, and this node may lead")
	require.Equal(t, []string{"x", "y"}, w.applied)
}

// A peer that does not answer the first chunk of a snapshot gets a newer one when there is one.
func TestNewerSnapshotTakesThePlaceOfOneNotBegun(t *testing.T) {
	g := newGroup(t, 3, nil)
	a := g.bootstrapWithout("c")
	for range 2 {
		for i := range 5 {
			a.propose(uint64(100+i), "x")
			g.deliver()
		}
		g.heartbeat("a")
		a.snapshot()
		g.deliver()
		g.advance(3 * testTimeout)
	}
	p := a.server.lead.peers.find("c")
	require.Equal(t, installing, p.mode)
	require.Equal(t, a.state.base.index, p.transfer.base.index)
	require.Len(t, a.files, 1, "the old one is kept for nobody")
}

// A witness's disk that comes back as a witness's is what it was.
func TestWitnessComesBackAsAWitness(t *testing.T) {
	g := newWitnessed(t)
	a := g.elect("a")
	a.propose(100, "x")
	g.deliver()
	for id, change := range []Change{{Remove: []coterie.NodeID{"w"}}, {Set: []Member{{ID: "w", Role: Witness}}}} {
		a.Reconfigure(g.now, uint64(id+1), change)
		a.ready()
		g.deliver()
		g.advance(testTimeout)
	}
	g.cut["b"] = true
	g.advance(testTimeout) // the witness waits for b until then
	a.propose(101, "y")
	g.deliver()
	g.heartbeat("a")
	require.Equal(t, a.state.log.last(), a.state.committed)
}

// What a witness gets has no commands, but is bounded all the same: each entry counts for a few bytes in a message, and
// in what is in progress.
func TestWitnessBatchesAreBounded(t *testing.T) {
	g := newGroup(t, 0, nil)
	for _, id := range []coterie.NodeID{"a", "b", "w"} {
		g.add(Config{
			ID: id, Voters: map[coterie.NodeID]string{"a": "", "b": ""}, Witnesses: map[coterie.NodeID]string{"w": ""},
			ElectionTimeout: testTimeout, HeartbeatInterval: testTimeout / 10, MaxMessageBytes: 256, MaxInflightBytes: 1024,
		})
	}
	a := g.elect("a")
	g.cut["w"] = true
	for i := range 2000 {
		a.propose(uint64(100+i), strings.Repeat("x", 100))
		g.deliver()
	}
	g.cut["w"] = false
	inProgress, most, total := 0, 0, 0
	g.lose = func(m mail) bool {
		if m.to == "w" && m.kind() == kindAppend {
			d := m.decode()
			require.LessOrEqual(t, d.count, 256/strippedSize)
			require.NotContains(t, string(m.payload), "xxx")
			total += d.count
			inProgress += d.count * strippedSize
			most = max(most, inProgress)
		}
		return false
	}
	for range 10_000 {
		if g.nodes["w"].state.log.last() == a.state.log.last() {
			break
		}
		if len(g.mail) == 0 {
			g.now = g.now.Add(testTimeout / 10)
			a.Tick(g.now)
			a.ready()
		}
		inProgress = 0 // in this round
		g.deliverOnce()
	}
	require.Equal(t, a.state.log.last(), g.nodes["w"].state.log.last())
	require.GreaterOrEqual(t, total, 2000)
	require.LessOrEqual(t, most, 1024+256)
	require.Greater(t, most, 256, "more than one message is in flight")
}

// What was sent to a witness that has been removed since carries no commands. If it is late, and the node has come back to
// hold data meanwhile, it is not taken for entries whose commands are empty.
func TestLateEntriesOfAFormerWitness(t *testing.T) {
	g := newWitnessed(t)
	a, w := g.elect("a"), g.nodes["w"]
	a.propose(100, "x")
	g.deliver()
	g.heartbeat("a")
	var late []mail
	g.lose = func(m mail) bool {
		if m.to == "w" && m.kind() == kindAppend && m.decode().count > 0 {
			late = append(late, m)
		}
		return m.to == "w"
	}
	a.Reconfigure(g.now, 1, Change{Remove: []coterie.NodeID{"w"}})
	a.propose(101, "y")
	g.deliver()
	g.heartbeat("a")
	a.snapshot() // of a cluster without w
	a.propose(102, "z")
	g.deliver()
	g.heartbeat("a")
	require.NotEmpty(t, late)
	g.lose = func(m mail) bool {
		return m.to == "a" && m.from == "w" && m.kind() == kindAppendReply && w.state.base.index > 0
	}
	a.Reconfigure(g.now, 2, Change{Set: []Member{{ID: "w", Role: Learner}}})
	a.ready()
	for w.state.base.index == 0 {
		g.heartbeat("a")
	}
	for _, m := range late {
		require.NoError(t, w.Step(g.now, m.from, m.payload))
	}
	w.ready()
	g.lose = nil
	g.advance(10 * testTimeout)
	require.Equal(t, []string{"x", "y", "z"}, a.applied)
	require.Equal(t, a.applied, w.applied)
}

// TestEntriesOfAWitnessNeverReturnAsATail: the journal has released the record that made the node a witness, but not the later
// records with entries that have no commands.
func TestEntriesOfAWitnessNeverReturnAsATail(t *testing.T) {
	g := rejoined(t, false)
	a, w := g.nodes["a"], g.nodes["w"]
	older := slices.Clone(w.journal)
	a.snapshot()
	g.advance(5 * testTimeout)
	require.False(t, w.state.witness)
	newer := slices.Clone(w.journal)
	w.cfg.Witnesses, w.cfg.Join = nil, true
	for released := range older {
		w.journal = slices.Concat(older[released:], newer)
		w.crash()
		for i := w.state.log.start + 1; i <= w.state.log.last(); i++ {
			e := w.state.log.at(i)
			require.True(t, e.Internal || len(e.Command) > 0, "entry %d, with %d records released", i, released)
		}
	}
}

func TestLaggingVoterDoesNotWaitForAWitnessToCampaign(t *testing.T) {
	g := newWitnessed(t)
	a, b := g.elect("a"), g.nodes["b"]
	b.lazy = true
	a.write("x")
	g.advance(testTimeout)
	require.True(t, b.state.stateMachineLags())

	b.tick(b.server.timer.due - b.elapsed())
	require.Equal(t, PreCandidate, b.Metrics().Role)
}
