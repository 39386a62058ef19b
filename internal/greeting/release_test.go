package greeting

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestPeerThatIsTooOldIsRefused(t *testing.T) {
	gate := Setting{Name: "coterie.gate"}
	node := func(release uint64) []Setting { return []Setting{{Name: "coterie.release", Limit: release}, gate} }
	for name, peer := range map[string]struct {
		handshake      Handshake
		atNode, atCore string // a part of the reason; empty if the peer is accepted
	}{
		"release 2":              {Handshake{Version: 1}, "b runs release 2,", "b runs release 2,"},
		"release 3":              {Handshake{Version: 1, Settings: []Setting{gate}}, "b runs release 3, or a bare Core,", ""},
		"release 5":              {Handshake{Version: 1, Settings: node(4)}, "b runs release 4 or 5,", "b runs release 4 or 5,"},
		"release 6":              {Handshake{Version: 1, Settings: node(6)}, "b runs release 6,", "b runs release 6,"},
		"release 7":              {Handshake{Version: 1, Settings: node(7)}, "", ""},
		"a Node of today":        {Handshake{Version: Version, Settings: []Setting{AsNode(), gate}}, "", ""},
		"a bare Core of today":   {Handshake{Version: Version, Settings: []Setting{gate}}, "start all members by Start", ""},
		"a Node of a later time": {Handshake{Version: Version + 1, Settings: node(Version + 1)}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			requireReason(t, peer.handshake, peer.atNode, AsNode())
			requireReason(t, peer.handshake, peer.atCore)
		})
	}
}

// requireReason gives the handshake of b to a Gate with the given settings.
func requireReason(t *testing.T, theirs Handshake, reason string, settings ...Setting) {
	source := rand.NewPCG(1, 2)
	g := NewGate(Config{ID: "a", Peers: []coterie.NodeID{"b"}})
	g.Say(Passing(source), false, settings...)
	theirs.Start(source)
	r, err := g.Step("b", (&letter{Handshake: theirs}).encode(), 0, new(coterie.Outbox))
	require.NoError(t, err)
	if reason == "" {
		require.Equal(t, Open, g.Verdict("b"), r.Err)
		return
	}
	require.Equal(t, Refused, g.Verdict("b"))
	require.ErrorContains(t, r.Err, reason)
}
