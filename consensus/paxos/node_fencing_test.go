package paxos

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
)

// c promises the ballots 2.a and 2.b in turn. Both leaders then commit a command, as Driver.Leadership advises.
func TestIndexFencesTwoLeadersOfOneTerm(t *testing.T) {
	c := newLone(t, "c", "a", "b")
	var tokens []uint64
	for _, n := range []*lone{newLone(t, "a", "b", "c"), newLone(t, "b", "a", "c")} {
		exchange := func() {
			for _, request := range n.sentTo("c", kindPrepare) {
				n.receive("c", c.receive(n.cfg.ID, request)[0])
			}
			for _, request := range n.sentTo("c", kindAccept) {
				n.receive("c", c.receive(n.cfg.ID, request)[0])
			}
		}
		n.candidate("c")
		exchange()
		require.Contains(t, n.events, consensus.Leader{ID: n.cfg.ID, Term: 2})
		n.submit("token")
		exchange()
		for _, committed := range emitted[consensus.Committed](n.events) {
			if i := slices.IndexFunc(committed.Entries, func(e consensus.Entry) bool { return e.ID != 0 }); i >= 0 {
				tokens = append(tokens, committed.Index+uint64(i))
			}
		}
		c.now = c.now.Add(electionTime) // the lease ends
	}
	require.Equal(t, []uint64{1, 2}, tokens)
}
