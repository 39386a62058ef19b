package twophase_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
)

// startListing starts a node whose Config.Peers has the given names, which are single letters.
func (c *cluster) startListing(id coterie.NodeID, peers string) {
	all := c.ids
	c.ids = nil
	for _, peer := range peers {
		c.ids = append(c.ids, coterie.NodeID(peer))
	}
	c.start(id)
	c.ids = all
}

// A gate drops a message without an envelope once it knows the sender's directory. A coordinator without Peers has no
// identity, and so sends bare messages.
func TestNoTransactionWaitsForARetransmission(t *testing.T) {
	for _, peers := range []string{"a", "az", "abz", "ab"} {
		for _, peersOfB := range []string{"a", ""} {
			for _, pause := range []time.Duration{0, time.Second} {
				t.Run(fmt.Sprintf("a=%s/b=%s/pause=%v", peers, peersOfB, pause), func(t *testing.T) {
					listed := map[coterie.NodeID]string{"a": peers, "b": peersOfB}
					inBubble(t, 2, nil, func(t *testing.T, c *cluster) { commitThroughRestarts(t, c, listed, pause) })
				})
			}
		}
	}
}

// commitThroughRestarts lets b coordinate the participant a. The transactions begin after a pause that follows each start.
func commitThroughRestarts(t *testing.T, c *cluster, peers map[coterie.NodeID]string, pause time.Duration) {
	c.close()
	for _, id := range c.ids {
		c.journals[id] = &slowJournal{}
		c.startListing(id, peers[id])
	}
	for round, id := range []coterie.NodeID{"", "a", "b", "a", "a", "b", "b"} {
		if id != "" {
			c.crash(id)
			c.startListing(id, peers[id])
			time.Sleep(pause)
		}
		for i := range 3 {
			began := time.Now()
			require.NoError(t, c.nodes["b"].RunVisible(t.Context(), c.ids[:1], func(_ context.Context, id txn.ID) error {
				return c.banks["a"].Add(id, "x", 1)
			}))
			require.Less(t, time.Since(began), 100*time.Millisecond, "round %d, transaction %d", round, i)
			time.Sleep(time.Second)
		}
	}
}
