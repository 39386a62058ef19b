package paxos

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestErrorSaysWhyAMessageIsRejected(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", chosenOf(leaderB, 1, "x"))
	placeless := chunkOf(0)
	placeless.confs = nil
	gated := (&message{kind: kindRejected, ballot: leaderB}).encode(nil)
	gated[0] = formatGated
	other := message{kind: kindPromise, ballot: Ballot{5, "a"}, first: 1, count: 1, body: appendChosenReport(nil, Ballot{4, "c"}, "y")}
	for _, c := range []struct {
		from    coterie.NodeID
		payload []byte
		want    string
	}{
		{"b", encoded(message{kind: kindPrepare, ballot: leaderB}), "Prepare of ballot 3.b has no slot"},
		{"b", encoded(message{kind: kindPrepare, ballot: Ballot{0, "b"}, first: 1}), "no round"},
		{"b", encoded(placeless), "has invalid fields"},
		{"a", encoded(chunkOf(0)), "has invalid fields"},
		{"b", encoded(chunkOf(2)), "beyond the snapshot"},
		{"b", encoded(message{}), "unknown kind(0)"},
		{"b", encoded(message{kind: 200}), "unknown kind(200)"},
		{"b", gated, "format"},
		{"b", encoded(other), "contradicts a chosen value"},
	} {
		require.ErrorContains(t, n.Step(n.now, c.from, c.payload), c.want)
	}
}

func TestAppliedNeitherGoesBackNorBeyondTheCommittedSlots(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	n.receive("b", chosenOf(leaderB, 1, "x", "y", "z"))
	for _, index := range []uint64{2, 1, 4} {
		n.Applied(n.now, index)
		require.EqualValues(t, 2, n.Metrics().Applied)
	}
}

func TestSmallMessagesShareTheirAllocations(t *testing.T) {
	n := newLone(t, "a", "b", "c")
	m := heartbeatOf(leaderB, 1)
	require.Zero(t, testing.AllocsPerRun(1000, func() { n.state.net.encode(&m) }))
}

// The simulations rely on these panics.
func TestBrokenInvariantPanics(t *testing.T) {
	for name, damage := range map[string]func(*Core){
		"leads a ballot below its promise": func(c *Core) { c.state.promised.Round++ },
		"proposes beyond Alpha":            func(c *Core) { c.state.lead.next += uint64(c.state.cfg.Alpha) + 1 },
		"proposes in a chosen slot":        func(c *Core) { c.state.lead.next = c.state.chosen },
		"negative pending bytes":           func(c *Core) { c.state.delivery.pending = -1 },
		"negative unapplied bytes":         func(c *Core) { c.state.delivery.unapplied.Bytes = -1 },
	} {
		n := newLone(t, "a", "b", "c")
		n.wins("b")
		damage(n.Core)
		require.Panics(t, n.checkInvariants, name)
	}
}
