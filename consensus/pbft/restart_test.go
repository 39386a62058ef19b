package pbft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// §4.4: a backup that has entered a view holds the pre-prepares of its NEW-VIEW for accepted. Of what is saved then, a
// crash may leave any first part: in none of these cases may the replica prepare another batch for such a number.
func TestPaper44ACrashWithinTheNewViewSignsNothingElse(t *testing.T) {
	b := newBench(t, "c")
	x, other := b.batchOf(1, "x"), b.batchOf(1, "another")
	b.prePrepare(1, x)
	before := len(b.records)
	changes := []*viewChange{b.viewChange(0, 1, b.prepared(0, 1, x.digest)), b.viewChange(1, 1), b.viewChange(3, 1)}
	b.step(1, b.newView(1, prePreparesOf(changes, 1), changes...))
	records := b.records
	require.Greater(t, len(records), before)
	for n := before; n <= len(records); n++ {
		b.records, b.sent = append([][]byte(nil), records[:n]...), nil
		b.start()
		b.step(1, b.core.prePrepare(b.vote(kindPrePrepare, 1, 1, 1, other.digest), other))
		require.Zero(t, b.count(kindPrepare, func(m *message) bool { return m.vote.view == 1 && m.vote.digest == other.digest }),
			"after %d of %d records", n-before, len(records)-before)
	}
}

// TOCS §4.5.2: "after having received 2f+1 view-change messages for view v+1", a replica waits for the new view, and then
// asks for the next. One of these may have been lost, and its sender gone on: with a replica down, everybody else would
// wait forever if only messages for this very view counted.
func TestPaper452ReplicasInDifferentViewsMeetAgain(t *testing.T) {
	c := newCluster(options{
		nodes: 4, seed: 1, length: 2 * time.Second, byzantine: map[coterie.NodeID]faulty{"d": silent},
		script: func(c *cluster) {
			c.w.After(time.Second, func() {
				for _, id := range c.honest {
					must(c.w.Do(id, func(_ time.Time, core coterie.Core) {
						k := core.(*Core)
						if id == "b" {
							k.startViewChange(k.view + 1)
							k.out = coterie.Outbox{} // lost
						}
						k.startViewChange(k.view + 1)
					}))
				}
			})
		},
	})
	require.NoError(t, c.run())
}

// A replica that missed the NEW-VIEW gets it from another one, also if all that have entered the view have restarted:
// without it they would be one short of a quorum.
func TestNewViewIsRepeatedAfterRestart(t *testing.T) {
	b := newBench(t, "c")
	changes := []*viewChange{b.viewChange(0, 1), b.viewChange(1, 1), b.viewChange(3, 1)}
	b.step(1, b.newView(1, nil, changes...))
	ask := func() int {
		b.sent = nil
		b.now = b.now.Add(time.Second)
		s := status{view: 1, helper: b.core.me}
		b.step(3, payloadOf(s.encode()))
		return b.count(kindNewView, nil)
	}
	require.Equal(t, 1, ask())
	b.start()
	require.Equal(t, 1, ask(), "after a restart")
	b.core.rewrite()
	b.take()
	b.start()
	require.Equal(t, 1, ask(), "after the journal was written again")
}

// §4.3: a checkpoint is stable when 2f+1 replicas have said so, and without one the log is full after L numbers. So a
// replica whose state is that of a checkpoint says so, also if its word was lost and the state is now in a snapshot.
func TestPaper43ACheckpointIsToldOfAfterRestart(t *testing.T) {
	b := newBench(t, "b")
	for seq := range uint64(4) {
		b.decide(seq+1, b.batchOf(seq+1, "x"), 2, 3)
	}
	require.EqualValues(t, 4, b.core.state.seq)
	require.Zero(t, b.core.stable.seq)
	b.core.Compact(b.now, b.core.state.index, consensus.Snapshot{Name: "s", Size: 1})
	b.take()
	told := func() int {
		b.sent = nil
		b.now = b.now.Add(time.Second)
		s := status{active: true, executed: 4, helper: 3}
		b.step(3, payloadOf(s.encode()))
		return b.count(kindCheckpoint, func(m *message) bool { return m.vote.seq == 4 && m.vote.digest == b.core.state.digest() })
	}
	require.Equal(t, 1, told())
	b.start()
	require.Equal(t, 1, told(), "after a restart")
}

// All replicas attest the state at the same number, so that their words agree: that at which the snapshot was due, also
// if its last batches brought no entry, and if the next one was due before it was written.
func TestSnapshotIsOfTheCheckpointItWasDueAt(t *testing.T) {
	b := newBench(t, "b")
	b.cfg.SnapshotBytes = 1
	b.start()
	b.decide(1, b.batchOf(1, "x"), 2, 3)
	b.decide(2, b.batchOf(2), 2, 3) // a read
	due := b.core.state.clone()
	b.decide(3, b.batchOf(3, "y"), 2, 3)
	b.decide(4, b.batchOf(4, "z"), 2, 3)
	b.core.Compact(b.now, due.index, consensus.Snapshot{Name: "s", Size: 1})
	b.take()
	require.Equal(t, due, b.core.base.state)
}

// What is executed is in the journal with its batch, also if that came before the journal was written again and the
// checkpoint above it is known to be stable already.
func TestBatchesBelowAStableCheckpointAreKeptUntilExecuted(t *testing.T) {
	b := newBench(t, "b")
	b.decide(1, b.batchOf(1, "x"), 2, 3)
	y := b.batchOf(2, "y")
	b.prePrepare(2, y)
	var proof certificate
	for _, from := range []int{0, 2, 3} {
		proof = append(proof, b.vote(kindCheckpoint, from, 0, 2, digest{1}))
	}
	b.step(3, proof.append([]byte{format, byte(kindStable)}))
	b.core.Compact(b.now, 1, consensus.Snapshot{Name: "s", Size: 1})
	b.take()
	for _, from := range []int{0, 2, 3} {
		b.sendVote(kindCommit, from, 0, 2, y.digest)
	}
	b.prePrepare(3, b.batchOf(3, "z")) // its record takes that of the decision with it
	require.EqualValues(t, 2, b.core.state.seq)
	b.start()
	require.EqualValues(t, 2, b.core.state.seq, "after a restart")
}

// §4.4: the primary of a new view goes on from what the NEW-VIEW says. A number that it had accepted in an earlier view,
// and that did not prepare, is free, after a restart too: else it would leave a gap that nobody can execute across.
func TestPaper44ARestartedPrimaryLeavesNoGap(t *testing.T) {
	b := newBench(t, "b")
	b.prePrepare(1, b.batchOf(1, "x"))
	b.prePrepare(2, b.batchOf(2, "y"))
	b.step(2, payloadOf(b.viewChange(2, 1).raw))
	b.step(3, payloadOf(b.viewChange(3, 1).raw))
	require.Equal(t, 3, b.count(kindNewView, nil))
	b.start()
	b.sent = nil
	q := &request{from: 2, incarnation: 1, num: 1, commands: [][]byte{command("z")}}
	q.raw = q.appendUnsigned(nil)
	b.step(2, payloadOf(append(q.raw, b.core.group.sign(b.signers[2].cfg.Key, q.raw)...)))
	require.Equal(t, 3, b.count(kindPrePrepare, func(m *message) bool { return m.vote.view == 1 && m.vote.seq == 1 }))
}

// A replica whose disk was wiped numbers its requests as before. The group has executed requests with these numbers: a response to
// one of them is not a response to a new one, and the new one is sent again with numbers that count.
func TestReplicaWithoutItsDiskIsHeardAgain(t *testing.T) {
	for _, previous := range []int{1, 3} { // requests that it made before
		b := newBench(t, "c")
		b.core.Propose(b.now, 7, command("new"))
		b.take()
		for num := range uint64(previous) {
			q := &request{from: 2, incarnation: 1, num: num + 1, commands: [][]byte{command("old")}}
			q.raw = q.appendUnsigned(nil)
			parsed, err := readRequest(append(q.raw, b.core.group.sign(b.cfg.Key, q.raw)...))
			require.NoError(t, err)
			b.decide(num+1, newBatch([]*request{parsed}), 1, 3)
		}
		for _, e := range b.events {
			if c, ok := e.(consensus.Committed); ok {
				require.Zero(t, c.Entries[0].ID, "an old request answers a new one")
			}
		}
		var again *request
		b.count(kindRequest, func(m *message) bool { again = m.request; return true })
		require.Contains(t, b.events, forgetful{})
		require.EqualValues(t, 2, again.incarnation)
		require.EqualValues(t, 1, again.num)
		require.Equal(t, [][]byte{command("new")}, again.commands)
		b.events = nil
		b.decide(uint64(previous)+1, newBatch([]*request{again}), 1, 3)
		require.Equal(t, []string{"new"}, b.committed())
		for _, e := range b.events {
			if c, ok := e.(consensus.Committed); ok {
				require.EqualValues(t, 7, c.Entries[0].ID)
			}
		}
	}
}

// A copy of a group, for tests, has the same names and keys. Its replicas must not vote in the group.
func TestGroupsWithTheSameKeysDoNotMix(t *testing.T) {
	b := newBench(t, "b")
	x := b.batchOf(1, "x")
	v := b.vote(kindPrepare, 2, 0, 1, x.digest)
	payload := payloadOf(v.append(nil))
	cfg := b.cfg
	for group, want := range map[string]error{"": nil, "staging": ErrProof} {
		cfg.Group = group
		verifier, err := NewVerifier(cfg)
		require.NoError(t, err)
		require.ErrorIs(t, verifier.Verify("c", payload), want)
	}
}
