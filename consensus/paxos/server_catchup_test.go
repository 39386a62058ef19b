package paxos

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
)

// A node that was away catches up although the cluster writes more in a round trip than one response holds.
func TestDistantNodeCatchesUpUnderLoad(t *testing.T) {
	testsize.OneGoroutine(t)
	o := simOptions{config: func(c *Config) {
		c.ElectionTimeout, c.HeartbeatInterval, c.TrailingEntries = time.Second, 100*time.Millisecond, 1<<20
	}}
	o.Nodes, o.Seed, o.Length, o.NoFaults, o.Link = 3, 1, time.Hour, true, &sim.Link{Latency: sim.Fixed(50 * time.Millisecond)}
	s := newSimCluster(o)
	s.Every(2*time.Millisecond, s.write)
	run := func(d time.Duration) {
		require.NoError(t, s.World.Run(d))
	}
	run(5 * time.Second)
	late := s.IDs[slices.IndexFunc(s.IDs, func(id coterie.NodeID) bool { return s.nodes[id].core.state.lead == nil })]
	s.Crash(late)
	run(5 * time.Second)
	s.Restart(late)
	run(6 * time.Second)
	require.Greater(t, len(s.decided), 4000)
	require.InDelta(t, len(s.decided), s.nodes[late].core.state.chosen, 250)
}

// The chunks of a snapshot travel together, so that a long round trip does not count for each.
func TestChunksOfASnapshotTravelTogether(t *testing.T) {
	const size = 200
	n := newLone(t, "a", "b", "c")
	n.receive("b", message{kind: kindAccept, ballot: Ballot{3, "b"}, first: 101, chosen: 100})
	trips := 0
	var asked []message
	for ; n.state.chosen == 0 && trips < size; trips++ {
		n.after(100 * time.Millisecond)
		next := n.answers()
		for _, m := range asked {
			if m.kind != kindLearn {
				continue
			}
			next = append(next, n.receive("b", message{
				kind: kindSnapshot, ballot: Ballot{3, "b"}, through: 100, confs: []savedConf{{0, []Member{{ID: "a"}, {ID: "b"}}}},
				snap: consensus.Snapshot{Name: "s", Size: size, Checksum: 1}, offset: m.offset, body: []byte("x"),
			})...)
			for w, ok := n.lastWrite(); ok; w, ok = n.lastWrite() {
				n.sent = nil
				n.ChunkWritten(n.now, w.ID, nil)
				n.ready()
				next = append(next, n.answers()...)
			}
		}
		asked = next
	}
	require.EqualValues(t, 100, n.state.chosen)
	require.Less(t, trips, size/4)
}

// A long promise comes in parts, each a round trip. Neither side gives the ballot up while it makes progress.
func TestLongPromiseIsWaitedFor(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	b := n.candidate("b")
	part := func(slot, next uint64) message {
		l := slotLog{start: slot - 1}
		l.extend([]consensus.Entry{{Command: []byte("x")}}, l.ballotRef(Ballot{1, "c"}))
		s, e := l.at(slot)
		return message{kind: kindPromise, willing: true, ballot: b, first: slot, next: next, count: 1, body: l.appendReport(nil, s, e)}
	}
	for slot := uint64(1); slot < 12; slot++ {
		n.after(600 * time.Millisecond)
		n.receive("b", part(slot, slot+1))
		require.Equal(t, b, n.state.promised, "after %d parts", slot)
	}
	n.receive("b", part(12, 0))
	require.NotNil(t, n.state.lead)

	acceptor := newLone(t, "b", "a", "c")
	for first := uint64(1); first < 12; first++ {
		acceptor.after(600 * time.Millisecond)
		require.Len(t, acceptor.receive("a", message{kind: kindPrepare, ballot: b, first: first}), 1, "part %d", first)
		require.Nil(t, acceptor.state.candidacy)
	}
}

// What is kept before a snapshot is bounded in bytes too.
func TestTrailingBytesAreBounded(t *testing.T) {
	n := newLone(t, "a")
	n.cfg.TrailingBytes = 100
	n.boot()
	n.after(0)
	for id := range uint64(50) {
		n.Propose(n.now, id+1, make([]byte, 30))
		n.ready()
	}
	require.EqualValues(t, 50, n.state.chosen)
	n.Applied(n.now, 50)
	n.Compact(n.now, 50, consensus.Snapshot{Name: "s", Size: 1})
	require.EqualValues(t, 47, n.state.log.start)
}

// A wrong name in Reconfigure must not end the cluster: nobody could take the change back.
func TestReconfigureNeedsNodesThatAnswer(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	b := n.leads("b")
	n.Reconfigure(n.now, 5, []Member{{ID: "a"}, {ID: "x", Address: "x:1"}, {ID: "y"}})
	n.ready()
	require.Contains(t, n.events, Nominated{Members: []Member{{ID: "a"}, {ID: "x", Address: "x:1"}, {ID: "y"}}})
	n.events = nil
	for range 60 {
		n.after(n.state.cfg.HeartbeatInterval)
		n.receive("b", message{kind: kindAccepted, ballot: b, round: n.state.lead.round})
	}
	at := slices.IndexFunc(n.events, func(e any) bool { _, ok := e.(Done); return ok })
	require.GreaterOrEqual(t, at, 0)
	require.ErrorIs(t, n.events[at].(Done).Err, ErrNotCaughtUp)
	require.ErrorContains(t, n.events[at].(Done).Err, `"x" "y"`)
	require.Contains(t, n.events, Nominated{Members: []Member{{ID: "a"}, {ID: "b"}, {ID: "c"}}}, "the transport hears it")
	require.Zero(t, n.state.log.last(), "nothing was proposed")
}
