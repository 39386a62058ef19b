package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

func TestFoundChangesNothing(t *testing.T) {
	leader := message{kind: kindAppend, modern: true, group: 7, term: 1, configIndex: 1}
	for name, tc := range map[string]struct {
		config func(*Config)
		before func(b *member)
	}{
		"without Join":          {nil, func(*member) {}},
		"outside Voters":        {func(c *Config) { c.Join, c.Voters = true, map[coterie.NodeID]string{"a": ""} }, func(*member) {}},
		"with an entry":         {joining, func(b *member) { b.hear("a", carrying(leader, consensus.Entry{Term: 1})) }},
		"with an identity":      {joining, func(b *member) { b.hear("a", message{kind: kindAppend, modern: true, group: 7, term: 1}) }},
		"during a campaign":     {joining, func(b *member) { b.found(); b.tick(0); b.tick(testTimeout) }},
		"within the permission": {joining, func(b *member) { b.found(); b.tick(0); b.hear("a", message{kind: kindRead, term: 1}) }},
	} {
		b := newGroup(t, 3, tc.config).nodes["b"]
		b.hear("a", message{kind: kindReadReply}) // makes the two nodes greet each other
		tc.before(b)
		before := b.Metrics()
		b.found()
		b.tick(0)
		require.Equal(t, before, b.Metrics(), name)
	}
}

func TestFoundYieldsOnlyToALeaderOrCandidateOfACluster(t *testing.T) {
	g := newGroup(t, 2, joining)
	g.joiner("z")
	a := g.nodes["a"]
	a.hear("z", message{kind: kindVote, modern: true, term: 1, pre: true})
	a.hear("z", message{kind: kindRead, modern: true, group: 7})
	require.NoError(t, a.Found(g.now))
	a.hear("z", message{kind: kindVote, modern: true, group: 7, term: 1, pre: true})
	require.ErrorContains(t, a.Found(g.now), "node z has a cluster")
}

func TestOnlyAWarningThatListsAFounderHoldsItBackForGood(t *testing.T) {
	listed := cluster(7, "a", "b", "c")
	vote, warning := message{kind: kindVote, term: 1}, message{kind: kindIntroduce, members: listed}
	entries := carrying(message{term: 1, configIndex: 1}, entryOf(listed))
	for name, tc := range map[string]struct {
		messages []message
		held     bool
	}{
		"warning and refusal":      {[]message{warning, {kind: kindVoteReply, pre: true, refused: true}}, true},
		"warning and entries":      {[]message{vote, warning, entries}, false},
		"warning to other nodes":   {[]message{{kind: kindIntroduce, members: cluster(7, "a")}}, false},
		"introduction by a leader": {[]message{{kind: kindIntroduce, term: 1, members: listed}}, false},
	} {
		b := newGroup(t, 3, nil).nodes["b"]
		for _, m := range tc.messages {
			if m.modern = true; m.kind != kindVote {
				m.group = 7
			}
			b.hear("a", m)
		}
		b.tick(2 * bootstrapWait * testTimeout)
		require.Equal(t, tc.held, len(find[ClusterExists](b)) > 0, name)
	}
}

func TestOnlyAnEmptyMemberIsWarnedOfItsCluster(t *testing.T) {
	g, _, b := settled(t, 3, nil)
	cfg := b.cfg
	cfg.ID, cfg.Voters = "z", map[coterie.NodeID]string{"b": "", "z": ""}
	g.add(cfg)
	warnings := func(from coterie.NodeID, index, group uint64) int {
		b.hear(from, message{kind: kindVote, modern: true, group: group, term: 1, pre: true, lastIndex: index})
		require.Equal(t, 1, g.count(kindVoteReply, from))
		return len(g.take(kindIntroduce, from))
	}
	require.Equal(t, 1, warnings("c", 0, 0))
	require.Zero(t, warnings("c", 1, 0), "it has a log")
	require.Zero(t, warnings("c", 0, b.admission.ident.group()), "it knows the cluster")
	require.Zero(t, warnings("z", 0, 0), "it is no member")
	b.hear("a", message{kind: kindIntroduce, term: 1, members: cluster(7, "a", "b")})
	require.Zero(t, warnings("c", 0, 0), "a recovery has replaced the members that b knows")
}

func TestOnlyTheLeaderNamesAnUncommittedIdentity(t *testing.T) {
	g := newGroup(t, 3, nil)
	answers := g.intercept(func(x mail) bool { return x.kind() == kindAppendReply && x.from != "a" })
	a := g.elect("a")
	require.Zero(t, (*answers)[0].decode().group)
	a.tick(testTimeout / 10)
	require.Equal(t, a.Metrics().Members.Identity, g.take(kindAppend, "b")[0].group)
}

func TestEmptyNodeAnswersInTheFormatOfItsLeader(t *testing.T) {
	g := newGroup(t, 3, nil)
	b := g.nodes["b"]
	for _, tc := range []struct {
		question, answer kind
		modern           bool
	}{{kindRead, kindReadReply, true}, {kindAppend, kindAppendReply, false}} {
		old := message{kind: tc.question, term: 1}
		require.NoError(t, b.Step(g.now, "a", old.encode(nil)))
		b.ready()
		require.Equal(t, tc.modern, g.take(tc.answer, "a")[0].modern, tc.question)
	}
}

// The leader's newest configuration, entry 9, is not committed.
func TestOnlyANewNodeTakesTheIdentityFromCommittedData(t *testing.T) {
	for name, tc := range map[string]struct {
		voted       bool
		data, takes uint64
	}{"new node": {false, 7, 7}, "data of release 1": {false, 0, 0}, "founder": {true, 7, 0}} {
		b := newGroup(t, 3, nil).nodes["b"]
		if tc.voted {
			b.hear("a", message{kind: kindVote, term: 1})
		}
		b.hear("a", carrying(message{modern: true, group: 7, term: 1, commit: 1, configIndex: 9}, entryOf(cluster(tc.data, "a", "b", "c"))))
		require.Equal(t, tc.takes, b.admission.ident.group(), name)
	}
}
