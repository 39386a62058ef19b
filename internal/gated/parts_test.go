package gated

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

func TestMarkOfARecoveringPeerCountsOnlyWithAllOthers(t *testing.T) {
	own := greeting.Directory{Incarnations: []greeting.ID{1}}
	marked := greeting.Handshake{Settings: []greeting.Setting{{Name: markName(own), Limit: 7}}}
	members := []greeting.Member{{ID: "b", Verdict: greeting.Recovering, Handshake: marked}, {ID: "c", Verdict: greeting.Open}}
	now := time.Unix(1, 0)
	var r recovery
	r.begin(now, "c")
	_, ok := r.collect(now, own, slices.Values(members))
	require.False(t, ok, "it waits for the accuser")

	now = now.Add(accuserWait)
	marks, ok := r.collect(now, own, slices.Values(members))
	require.True(t, ok)
	require.Empty(t, marks)

	members[1].Handshake = marked
	marks, _ = r.collect(now, own, slices.Values(members))
	require.Equal(t, map[coterie.NodeID]uint64{"b": 7, "c": 7}, marks)
}

func TestRejectionOfChangedSettingsOutlastsThePeer(t *testing.T) {
	rejecting := slices.Values([]greeting.Member{{Refusal: errors.New("other size")}})
	gone := slices.Values([]greeting.Member{{}})
	s := settingsCheck{sum: 2}
	require.NoError(t, s.check(rejecting, 2, false), "the peer has changed")
	require.Error(t, s.check(rejecting, 1, true))
	require.NoError(t, s.check(gone, 1, true), "the node is meant to be alone")
	require.Error(t, s.check(rejecting, 1, false))
	require.Error(t, s.check(gone, 1, false))
}

func TestSilentMisfitIsForgotten(t *testing.T) {
	start := func(id coterie.NodeID) *greeting.Gate {
		g := greeting.NewGate(greeting.Config{ID: id, Peers: []coterie.NodeID{"a", "b"}})
		g.Say(greeting.Passing(rand.NewPCG(1, 1)), false, greeting.Equal("Name", id))
		return g
	}
	now := time.Unix(1, 0)
	var out coterie.Outbox
	start("b").Flush(now, &out)
	a := start("a")
	_, err := a.Step("b", out.Take().Send[0].Payload, 0, &out)
	require.NoError(t, err)
	b, _ := a.Member("b")

	var f misfits
	f.heard(now, b)
	for range misfitSilence / retry {
		require.Error(t, a.Refusal("b"))
		f.sendHandshakes(f.due, misfitSilence, a, &out)
	}
	require.NoError(t, a.Refusal("b"))
	require.Zero(t, f.due)
}
