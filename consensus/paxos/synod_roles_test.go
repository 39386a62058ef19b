package paxos

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

func TestRolesIgnoreTheZeroBallot(t *testing.T) {
	var a Acceptor
	_, promised := a.Prepare(Ballot{})
	require.False(t, promised)
	require.False(t, a.Accept(Proposal{Value: []byte("x")}))
	require.False(t, NewLearner(majority(t, "a")).Accepted("a", Proposal{Value: []byte("x")}))
}

func TestLateVoteDoesNotDisplaceTheBallotsOfAFullLearner(t *testing.T) {
	l := NewLearner(majority(t, "a", "b", "c"))
	in := func(round uint64) Proposal { return Proposal{Ballot{round, "a"}, []byte("x")} }
	for i := range uint64(maxBallots) {
		l.Accepted("a", in(i+2))
	}
	require.False(t, l.Accepted("b", in(1)))
	require.True(t, l.Accepted("b", in(maxBallots+1)))
}

func TestSynodTellsItsLearnersAndTellsOnceAfterARestart(t *testing.T) {
	cfg := SynodConfig{ID: "a", Quorums: majority(t, "a"), Learners: []coterie.NodeID{"l"}, Seed: 1}
	s, err := NewSynod(cfg)
	require.NoError(t, err)
	now, vote := time.Unix(0, 0), synodMessage{kind: synodAccepted, ballot: Ballot{1, "a"}, value: []byte("x")}
	require.NoError(t, s.Step(now, "a", vote.encode()))
	r := s.Ready()
	require.Equal(t, []coterie.Envelope{{To: "l", Payload: (&synodMessage{kind: synodChosen, value: vote.value}).encode()}}, r.Send)

	s, err = NewSynod(cfg)
	require.NoError(t, err)
	require.NoError(t, s.Replay(r.Save[0]))
	s.Tick(now)
	s.Tick(now)
	require.Equal(t, []any{Chosen{vote.value}}, s.Ready().Events)
}

func TestChosenValueHasNoSpareCapacity(t *testing.T) {
	l := NewLearner(majority(t, "a"))
	l.Learn(habittest.Roomy("v"))
	value, _ := l.Chosen()
	habittest.Append(t, value)
}
