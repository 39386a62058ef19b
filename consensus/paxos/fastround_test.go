package paxos

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// fastDue is the end of the fast round of a fastProposer.
var fastDue = time.Unix(1, 0)

// fastProposer returns the acceptor b of five, which has just proposed "own".
func fastProposer(t *testing.T) *FastSynod {
	t.Helper()
	s, err := NewFastSynod(FastSynodConfig{ID: "b", Acceptors: fastAcceptors[:5], Seed: 1, Timeout: time.Second})
	require.NoError(t, err)
	require.NoError(t, s.Propose(time.Unix(0, 0), []byte("own")))
	s.Ready()
	return s
}

func TestEachRoundOfAFastSynodGetsItsTime(t *testing.T) {
	s := fastProposer(t)
	s.Tick(fastDue.Add(-1))
	require.Empty(t, s.Ready().Send)
	s.Tick(fastDue)
	require.Len(t, s.Ready().Send, 5)
	s.Tick(fastDue.Add(time.Millisecond))
	require.Equal(t, fastDue.Add(time.Second), s.Ready().Wake)
}

func TestFastVoteOfAStrangerDoesNotCount(t *testing.T) {
	s := fastProposer(t)
	for _, id := range []coterie.NodeID{"a", "b", "c", "stranger", "d"} {
		require.Empty(t, s.Ready().Events)
		require.NoError(t, s.Step(time.Unix(0, 0), id, encodeFast(fastVoted, []byte("own"))))
	}
	require.Equal(t, []any{Chosen{[]byte("own")}}, s.Ready().Events)
}

func TestFastRoundEndsWithTheNewsOfAChosenValue(t *testing.T) {
	s := fastProposer(t)
	news := synodMessage{kind: synodChosen, value: []byte("x")}
	require.NoError(t, s.Step(time.Unix(0, 0), "a", news.encode()))
	require.Zero(t, s.Ready().Wake)
	require.NoError(t, s.Step(time.Unix(0, 0), "c", encodeFast(fastVoted, nil)))
	s.Tick(fastDue)
	require.Empty(t, s.Ready().Events)
}

// b and c have voted for x, so x may be chosen with the votes of d and e.
func TestCoordinatorHeedsOnlyThePromisesOfAcceptorsInItsBallot(t *testing.T) {
	b := Ballot{1, "b"}
	promise := func(ballot Ballot, vote string) synodMessage {
		return synodMessage{kind: synodPromise, ballot: ballot, accepted: fastRound, value: []byte(vote)}
	}
	for from, stray := range map[coterie.NodeID]synodMessage{
		"b": {kind: synodPrepare, ballot: b}, "d": promise(Ballot{1, "a"}, "y"), "stranger": promise(b, "z"),
	} {
		s := fastProposer(t)
		step := func(from coterie.NodeID, m synodMessage) { require.NoError(t, s.Step(fastDue, from, m.encode())) }
		s.Tick(fastDue)
		step("b", promise(b, "x"))
		step("c", promise(b, "x"))
		step(from, stray)
		s.Ready()
		step("a", promise(b, "y"))
		require.Equal(t, (&synodMessage{kind: synodAccept, ballot: b, value: []byte("x")}).encode(), s.Ready().Send[0].Payload, from)
	}
}
