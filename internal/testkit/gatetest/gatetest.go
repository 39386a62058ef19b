// Package gatetest opens the gate of a Core that a test drives by hand.
package gatetest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Meet exchanges handshakes between a Core that has begun and peers of its gate. It leaves the Core's batch to the caller.
// The directories of these peers have no identity, so the messages in both directions need no envelope.
func Meet(tb testing.TB, now time.Time, self coterie.NodeID, core coterie.Core, gate *greeting.Gate, peers ...coterie.NodeID) {
	tb.Helper()
	for _, id := range peers {
		if id == self {
			continue
		}
		peer := greeting.NewGate(greeting.Config{ID: id, Peers: []coterie.NodeID{self}})
		peer.Say(greeting.Directory{Incarnations: []greeting.ID{1}}, false)
		var out coterie.Outbox
		gate.RepeatHandshake(id, &out)
		gate.SendHandshakes(now, &out)
		for _, e := range out.Take().Send {
			if e.To == id {
				_, err := peer.Step(self, e.Payload, 0, &out)
				require.NoError(tb, err)
			}
		}
		peer.SendHandshakes(now, &out)
		for _, e := range out.Take().Send {
			require.NoError(tb, core.Step(now, id, e.Payload))
		}
	}
}
