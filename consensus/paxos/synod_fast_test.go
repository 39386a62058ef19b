package paxos

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

var fastAcceptors = []coterie.NodeID{"a", "b", "c", "d", "e", "f", "g"}

// unsafeSplits counts the splits in which a rule misses the value that may be chosen. Each acceptor is silent, has no vote, has
// one of two fast votes, or has a classic vote. The oracle tries every fast quorum.
func unsafeSplits(n int, rule func(votes, quorum.System) Proposal) (unsafe int) {
	classic, fast := quorum.FastPaxos(fastAcceptors[:n]...)
	var quorums [][]coterie.NodeID
	for set := range fast.Quorums() {
		quorums = append(quorums, fast.IDs(set))
	}
	options := []Proposal{{}, {fastRound, []byte("x")}, {fastRound, []byte("y")}, {Ballot{1, "a"}, []byte("z")}}
	heard := votes{}
	for split := range int(math.Pow(5, float64(n))) {
		clear(heard)
		for _, id := range fastAcceptors[:n] {
			if split%5 < len(options) {
				heard[id] = options[split%5]
			}
			split /= 5
		}
		if len(heard) < classic.Smallest() {
			continue
		}
		choice := string(rule(heard, fast).Value)
		if heard.count(options[3]) > 0 {
			if choice != "z" {
				unsafe++
			}
			continue
		}
		for _, value := range []string{"x", "y"} {
			dissents := func(id coterie.NodeID) bool { vote, ok := heard[id]; return ok && string(vote.Value) != value }
			if choice != value && slices.ContainsFunc(quorums, func(q []coterie.NodeID) bool { return !slices.ContainsFunc(q, dissents) }) {
				unsafe++
			}
		}
	}
	return unsafe
}

func TestFastCoordinatorTakesTheValueThatMayBeChosen(t *testing.T) {
	require.Zero(t, unsafeSplits(4, votes.choose))
	require.Zero(t, unsafeSplits(7, votes.choose))

	for bug, better := range map[string]func(v votes, vote, choice Proposal) bool{
		"the most frequent value":   func(v votes, vote, choice Proposal) bool { return v.count(vote) > v.count(choice) },
		"the rule of classic Paxos": func(_ votes, vote, choice Proposal) bool { return choice.Ballot.Less(vote.Ballot) },
	} {
		require.NotZero(t, unsafeSplits(4, func(v votes, fast quorum.System) (choice Proposal) {
			for _, id := range fast.Nodes() {
				if v[id].Value != nil && (choice.Value == nil || better(v, v[id], choice)) {
					choice = v[id]
				}
			}
			return choice
		}), bug)
	}
}

func TestFastSynodRecoversTheFastValueAfterACollision(t *testing.T) {
	s, err := NewFastSynod(FastSynodConfig{ID: "p", Acceptors: fastAcceptors[:4], Seed: 1})
	require.NoError(t, err)
	require.NoError(t, s.Propose(time.Time{}, []byte("y")))
	s.Tick(s.Ready().Wake)
	s.Ready()
	for i, value := range []string{"y", "x", "x"} {
		m := synodMessage{kind: synodPromise, ballot: Ballot{1, "p"}, accepted: fastRound, value: []byte(value)}
		require.NoError(t, s.Step(time.Time{}, fastAcceptors[i], m.encode()))
	}
	require.Equal(t, `Accept 1.p accepted=0. value="x"`, s.Describe(s.Ready().Send[0].Payload))
}

func TestFastSynodSwarm(t *testing.T) {
	simtest.Seeds(t, testsize.N(100, 3000), func(t *testing.T, seed uint64) {
		o := swarmtest.Draw(seed)
		o.Length, o.Rate, o.ReadRate = 500*time.Millisecond, 300, 0
		c := swarmtest.New(o)
		var chosen string
		learned := map[coterie.NodeID]bool{}
		for i, id := range c.IDs {
			require.NoError(t, c.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
				s, err := NewFastSynod(FastSynodConfig{ID: id, Acceptors: c.IDs, Seed: seed<<16 + incarnation<<4 + uint64(i)})
				require.NoError(t, err)
				return s, sim.EventFunc(func(_ time.Time, event any) {
					value := string(event.(Chosen).Value)
					if chosen != "" && chosen != value || !slices.Contains(c.IDs, coterie.NodeID(value)) {
						c.Broken("%s learns %q after %q", id, value, chosen)
					}
					chosen, learned[id] = value, true
					c.Acked++
				})
			}}))
		}
		c.Invariant("agreement", func(*sim.World) error { return c.Failed() })
		propose := func(id coterie.NodeID) {
			c.Do(id, func(now time.Time, core coterie.Core) { core.(*FastSynod).Propose(now, []byte(id)) })
		}
		for _, id := range c.IDs {
			c.After(o.Length+time.Millisecond, func() { propose(id) })
		}
		c.Storm(20*time.Millisecond, c.AnyID)
		require.NoError(t, c.Run(swarmtest.Protocol{
			Write: func() { propose(c.AnyID()) }, Timeout: 100 * time.Millisecond,
			CaughtUp: func() bool { return len(learned) == len(c.IDs) }, Describe: func() string { return fmt.Sprint(learned) },
		}))
	})
}

func TestFastSynodFormatsAndBadInput(t *testing.T) {
	_, err := NewFastSynod(FastSynodConfig{ID: "a", Seed: 1})
	require.ErrorContains(t, err, "Acceptors")
	s, err := NewFastSynod(FastSynodConfig{ID: "a", Acceptors: fastAcceptors, Seed: 1})
	require.NoError(t, err)
	require.Error(t, s.Propose(time.Time{}, nil))
	require.Error(t, s.Step(time.Time{}, "b", encodeFast(fastPropose, nil)))
	var newer *coterie.FormatError
	require.ErrorAs(t, s.Step(time.Time{}, "b", []byte{format + 1, fastPropose, 0}), &newer)
	proposal := encodeFast(fastPropose, []byte("x"))
	require.NoError(t, s.Step(time.Time{}, "b", proposal))
	ready := s.Ready()
	swarmtest.RequireGolden(t, "fast.golden", s, [][]byte{proposal, ready.Save[0], ready.Send[0].Payload})
}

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
