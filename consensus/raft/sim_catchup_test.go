package raft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
)

// TestFarFollowerCatchesUpUnderLoad: a follower 50 ms away has lost so much that it needs a snapshot, while the others
// write 4 MB a second. One snapshot is enough, because the log behind it is still there when it has arrived.
func TestFarFollowerCatchesUpUnderLoad(t *testing.T) {
	testsize.Long(t)
	if testsize.Race() {
		t.Skip("it runs on one goroutine, and the race detector would check each copy of 8 MiB")
	}
	w := newInlineCluster(t, sim.Config{Link: sim.Link{Latency: sim.Fixed(500 * time.Microsecond), Bandwidth: 100_000_000}},
		consensus.Config{StateMachine: sizedMachine{8 << 20}, SnapshotBytes: 1 << 20, SnapshotEntries: 100},
		func(c *Config) { c.TrailingEntries = 50 }, "a", "b", "c")
	id := w.follower()
	w.Crash(id)
	w.write(8, 10_000, 20*time.Millisecond)
	w.run(2 * time.Second)
	leader := w.core(w.leader())
	require.Greater(t, leader.state.log.start, uint64(100), "what the follower needs is gone")
	w.far(id, sim.Link{Latency: sim.Fixed(50 * time.Millisecond), Bandwidth: 20_000_000})
	w.Restart(id)
	w.run(4 * time.Second)
	lag := leader.state.committed - w.core(id).state.apply.applied
	t.Logf("%d of %d entries behind, after %d snapshots and %d compactions", lag, leader.state.committed, w.core(id).state.metrics.Installs, leader.state.metrics.Compactions)
	require.Less(t, lag, uint64(150))
	require.EqualValues(t, 1, w.core(id).state.metrics.Installs)
	require.Greater(t, leader.state.metrics.Compactions, uint64(15))
	before := leader.state.log.start
	w.run(time.Second)
	require.Greater(t, leader.state.log.start, before, "what nobody needs any more goes")
}

// TestFarLearnerIsPromotedUnderLoad: a learner 20 ms away lacks the newest entries at every moment, because they are on
// their way. It has caught up all the same: it has everything within one round trip.
func TestFarLearnerIsPromotedUnderLoad(t *testing.T) {
	w := newInlineCluster(t, sim.Config{}, consensus.Config{StateMachine: sizedMachine{}}, nil, "a", "b", "c")
	leader := w.core(w.elected())
	w.write(1, 10, 2*time.Millisecond)
	w.run(time.Second)
	w.add("d", true)
	w.far("d", sim.Link{Latency: sim.Fixed(20 * time.Millisecond)})
	set := func(m Member) {
		require.NoError(t, w.Do(leader.state.cfg.ID, func(now time.Time, _ coterie.Core) { leader.Reconfigure(now, 0, Change{Set: []Member{m}}) }))
	}
	set(Member{ID: "d", Role: Learner, AutoPromote: true})
	w.run(time.Second)
	d, _ := leader.state.conf.Find("d")
	require.Equal(t, Voter, d.Role)

	set(Member{ID: "d", Priority: 1})
	w.run(time.Second)
	require.EqualValues(t, "d", w.leader(), "it is preferred, and leads under the same load")
}

// TestLearnerThatFallsBehindIsNotPromoted: one that gets the log more slowly than the others write it would hold them up.
func TestLearnerThatFallsBehindIsNotPromoted(t *testing.T) {
	testsize.OneGoroutine(t)
	w := newInlineCluster(t, sim.Config{}, consensus.Config{StateMachine: sizedMachine{}}, nil, "a", "b", "c")
	leader := w.core(w.elected())
	w.write(4, 10_000, 5*time.Millisecond)
	w.run(time.Second)
	w.add("d", true)
	w.far("d", sim.Link{Latency: sim.Fixed(20 * time.Millisecond), Bandwidth: 1_000_000})
	require.NoError(t, w.Do(leader.state.cfg.ID, func(now time.Time, _ coterie.Core) {
		leader.Reconfigure(now, 0, Change{Set: []Member{{ID: "d", Role: Learner, AutoPromote: true}}})
	}))
	w.run(10 * time.Second)
	d, _ := leader.state.conf.Find("d")
	require.Equal(t, Learner, d.Role)
	require.NotZero(t, w.core("d").state.apply.applied, "it gets something")
}

// TestLeaderKeepsItsPlaceOverSlowLinks: the log in flight takes longer than an election timeout, so that each response is to an
// old round. It is a response all the same. A leader whose followers fall silent still resigns.
func TestLeaderKeepsItsPlaceOverSlowLinks(t *testing.T) {
	slow := sim.Link{Latency: sim.Fixed(50 * time.Millisecond), Bandwidth: 1_000_000, MaxWait: time.Minute}
	w := newInlineCluster(t, sim.Config{Link: slow}, consensus.Config{StateMachine: sizedMachine{}}, nil, "a", "b", "c")
	id := w.elected()
	leader := w.core(id)
	w.write(100, 100_000, time.Millisecond)
	w.run(30 * time.Second)
	require.Equal(t, id, w.leader())
	require.EqualValues(t, 1, leader.state.metrics.Elections)
	require.Zero(t, leader.state.metrics.Resigned)
	require.Greater(t, w.written, 200)

	for _, other := range w.ids {
		if other != id {
			w.Crash(other)
		}
	}
	w.run(4 * time.Second)
	require.Empty(t, w.leader(), "nobody answers any more")
}
