package signed

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
)

// startGated starts a replica with a gate on the record of its last incarnation, which may be nil.
func (g *announcers) startGated(i int, limit string, record []byte) {
	g.starts++
	t := NewTerms(g.group, i, keyOf(i), configured{nil, "1", limit}, new(coterie.Outbox), bytes.Clone)
	t.Run(consensus.Config{}, false, rand.NewPCG(1, g.starts))
	if record != nil {
		require.NoError(g, t.Restore(record))
	}
	t.Start(g.starts)
	g.all[i] = t
}

func (g *announcers) recordOf(i int) []byte { return g.all[i].gate.record.Encode() }

func TestLostDiskIsNoticedWhileAReplicaHasNeverStarted(t *testing.T) {
	g := newAnnouncers(t)
	for i := range 3 {
		g.startGated(i, "x", nil)
	}
	g.run(2)
	g.startGated(0, "x", g.recordOf(0))
	g.startGated(1, "x", nil)
	g.run(2)
	require.Equal(t, greeting.Stale, g.all[0].gate.Verdict("b"))
	require.Equal(t, greeting.Open, g.all[0].gate.Verdict("c"))
}

func TestLimitsAreAgreedOnlyAfterAllReplicasHaveRunWithThem(t *testing.T) {
	g := newAnnouncers(t)
	for i := range 3 {
		g.startGated(i, "x", nil)
	}
	g.run(2)
	g.startGated(0, "x", g.recordOf(0))
	g.run(2)
	require.True(t, g.all[0].bootstrapping(), "d has never run")

	g.startGated(3, "y", nil)
	g.all[3].gate.SetSettled(true) // a false claim of one Byzantine replica
	g.run(2)
	require.True(t, g.all[0].Ignores(3))

	g.startGated(3, "x", g.recordOf(3))
	g.run(2)
	require.False(t, g.all[0].bootstrapping())
	g.startGated(0, "y", g.recordOf(0))
	require.False(t, g.all[0].bootstrapping(), "the record has the agreement")

	g.all[3] = nil
	g.startGated(1, "y", nil)
	g.run(2)
	require.False(t, g.all[1].bootstrapping(), "a wiped replica learns it from f+1 peers")
}

func TestCallsNameTheRemedyOnceTooManyReplicasAreTooOld(t *testing.T) {
	g := newAnnouncers(t)
	for i := range 4 {
		g.startGated(i, "x", nil)
	}
	age := func(i int) {
		old := g.all[i].gate
		old.Say(old.record.Directory(), false, greeting.Least("coterie.release", 6))
		g.run(2)
	}
	age(3)
	require.Equal(t, greeting.Refused, g.all[0].gate.Verdict("d"))
	require.NoError(t, g.all[0].Refusal(), "the other replicas are a quorum")
	age(2)
	require.ErrorContains(t, g.all[0].Refusal(), "c runs release 6")
}
