package greeting

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestPolicyAsksOnlyThePredicateOfTheSendersState(t *testing.T) {
	only := func(v Verdict) Predicate[any, Verdict] {
		return func(_ any, _ coterie.NodeID, m Verdict) bool { return m == v }
	}
	full := Policy[any, Verdict]{Open: only(Open), Unjudged: only(Unjudged), Stale: only(Stale), Recovering: only(Recovering)}
	var zero Policy[any, Verdict]
	g := NewGate(Config{ID: "a"})
	for state := range Recovering + 1 {
		*g.sender("b") = sender{id: "b", tag: 1, verdict: state}
		for m := range Recovering + 1 {
			got, ok := full.Admit(g, nil, "b", 1, m)
			require.Equal(t, state, got)
			require.Equal(t, m == state && state != Refused, ok)
			_, ok = zero.Admit(g, nil, "b", 1, m)
			require.Equal(t, state == Open, ok)
		}
	}
}

func TestIgnoredMessageCausesNoHandshake(t *testing.T) {
	g := NewGate(Config{ID: "a"})
	policy := Policy[any, any]{Ignore: Always[any, any], Unjudged: Always[any, any]}
	_, ok := policy.Admit(g, nil, "b", 1, nil)
	require.False(t, ok)
	require.Empty(t, g.senders.takeAsked(time.Unix(1, 0), 0))
}

func TestThirdDiskEndsTheReturnToTheFirst(t *testing.T) {
	var h directoryHistory
	meet := func(before, now ID) {
		q := peer{said: Handshake{Directory: Directory{Disk: now}}}
		q.acceptDirectory()
		h.follow(&q, Directory{Disk: before}, true)
	}
	meet(1, 2)
	meet(2, 2)
	require.Equal(t, ID(1), h.previous.directory.Disk)
	meet(2, 3)
	require.Nil(t, h.previous)
}

func TestBacklogKeepsTheNewestMessagesUntilTheHandshake(t *testing.T) {
	g := NewGate(Config{ID: "a"})
	var b Backlog
	for i := range maxEarly + 1 {
		require.Equal(t, Unjudged, b.Admit(g, "b", Tag(7).Wrap([]byte{byte(i)})))
	}
	g.sender("b").judgeHandshake(&Directory{}, &Handshake{Directory: Directory{Incarnations: []ID{7}}}, nil, false)
	taken := b.Take(g, "b")
	require.Len(t, taken, maxEarly)
	require.Equal(t, Tag(7).Wrap([]byte{1}), taken[0])
	require.Zero(t, b.bytes)
}
