package raft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// A loop of one's own learns where the leader has put a command, before the command is committed.
func TestAppended(t *testing.T) {
	c, err := NewCore(Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Seed: 1})
	require.NoError(t, err)
	now := time.Unix(0, 0)
	var appended []consensus.Appended
	committed := map[uint64]uint64{} // index by id
	for step := range uint64(300) {
		now = now.Add(10 * time.Millisecond)
		c.Tick(now)
		if step >= 250 {
			c.Propose(now, step, []byte("x"))
		}
		ready := c.Ready()
		var self [][]byte
		for _, m := range ready.Send {
			self = append(self, m.Payload)
		}
		for _, event := range ready.Events {
			switch e := event.(type) {
			case consensus.Appended:
				require.NotContains(t, committed, e.ID)
				appended = append(appended, e)
			case consensus.Committed:
				for i, entry := range e.Entries {
					committed[entry.ID] = e.Index + uint64(i)
				}
			}
		}
		for _, payload := range self {
			require.NoError(t, c.Step(now, "a", payload))
		}
	}
	require.Len(t, appended, 50)
	for _, e := range appended[:45] {
		require.Equal(t, committed[e.ID], e.Index)
		require.Equal(t, c.state.term, e.Term)
	}
}
