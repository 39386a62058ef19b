package twophase

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
)

// votingCore is coordinator c, which has asked p and q for their votes on c/1/1.
func votingCore(t *testing.T) *Core {
	t.Helper()
	c := startedCore(t, "c")
	id, err := c.Begin(testEpoch, []coterie.NodeID{"p", "q"})
	require.NoError(t, err)
	require.NoError(t, c.Prepare(testEpoch, id))
	c.Ready()
	return c
}

func TestMalformedVoteDecidesNothing(t *testing.T) {
	c := votingCore(t)
	require.Error(t, tell(c, "p", message{kind: kindVote, id: "c/1/1", vote: txn.ReadOnly + 1}))
	require.Error(t, tell(c, "p", message{kind: kindVote, id: "c/1/1", vote: txn.No, reason: strings.Repeat("x", maxReason+1)}))
	require.Equal(t, "0 saved", effects(c))
	require.Equal(t, []coterie.NodeID{"p", "q"}, c.Status().Coordinating[0].Waiting)
}

func TestStatusNamesTheMembersThatHaveNotAcknowledged(t *testing.T) {
	c := votingCore(t)
	require.NoError(t, tell(c, "p", message{kind: kindVote, id: "c/1/1", vote: txn.Yes}))
	require.NoError(t, tell(c, "q", message{kind: kindVote, id: "c/1/1", vote: txn.Yes}))
	require.NoError(t, tell(c, "p", message{kind: kindAck, id: "c/1/1"}))
	want := Unfinished{ID: "c/1/1", Coordinator: "c", Phase: Committing, Since: testEpoch, Waiting: []coterie.NodeID{"q"}}
	require.Equal(t, []Unfinished{want}, c.Status().Coordinating)
}
