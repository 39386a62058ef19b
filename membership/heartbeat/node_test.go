package heartbeat_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/heartbeat"
	"github.com/coterie-go/coterie/transport"
)

// CHANGELOG.md gives this remedy to programs that take EventJoin for a sign of life.
func TestOnlyTheStateOfAnEventShowsThatAPeerRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		start := func(id coterie.NodeID) *heartbeat.Node {
			link := network.Join(id)
			node, err := heartbeat.Start(heartbeat.Config{ID: id, Members: []coterie.NodeID{"a", "late", "never"}, Transport: link})
			require.NoError(t, err)
			t.Cleanup(func() { _, _ = node.Close(), link.Close() })
			return node
		}
		a := start("a")
		time.AfterFunc(time.Minute, func() { _ = a.Close() })
		joined, alive := map[coterie.NodeID]bool{}, map[coterie.NodeID]bool{}
		for e := range a.Events() {
			if len(joined) == 0 {
				start("late")
			}
			id := e.Member.ID
			joined[id] = joined[id] || e.Kind == membership.EventJoin
			alive[id] = alive[id] || e.Member.State == membership.Alive
		}
		require.True(t, joined["never"])
		require.False(t, alive["never"])
		require.True(t, alive["late"])
	})
}
