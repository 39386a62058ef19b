package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestOnlyACurrentFollowerAnswersAnInquiry(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	answers := func(to coterie.NodeID) bool {
		b.server.answerInquiry(to)
		return len(b.Ready().Send) > 0
	}
	require.True(t, answers("x"))
	require.False(t, answers("c"), "it is a member")

	b.enter(g.now.Add(testTimeout))
	require.False(t, answers("x"), "the leader may have added x since")
	b.server.timer.heardLeader(false)
	b.server.follow.noteConfig(b.state.log.last() + 1)
	require.False(t, answers("x"), "the leader has a newer configuration")
}

func TestMemberBelievesNoDenialOfAFollowerOrAnotherCluster(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	group := b.admission.ident.group()
	b.hear("c", message{kind: kindIntroduce, term: 1, members: cluster(group, "a", "c")})
	require.False(t, b.Metrics().Removed, "it hears its leader")

	g.cut["b"] = true
	g.advance(3 * testTimeout)
	b.hear("c", message{kind: kindIntroduce, modern: true, group: group + 1, term: 1, members: cluster(group+1, "a", "c")})
	require.False(t, b.Metrics().Removed)
}

func TestMisinformedMemberStillVotes(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	g.cut["a"], g.cut["c"] = true, true
	g.advance(3 * testTimeout)
	b.hear("c", message{kind: kindIntroduce, term: 1, members: cluster(b.admission.ident.group(), "a", "c")})
	require.True(t, b.Metrics().Removed)

	g.cut["c"] = false
	g.advance(10 * testTimeout)
	g.commit("x")
	require.False(t, b.Metrics().Removed)
}
