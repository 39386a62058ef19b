package gossip

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// summarized is a state with a way to change it. The number n chooses the change.
type summarized struct {
	*summaries
	write func(id coterie.NodeID, n int)
}

func summarizedBy[T any, P value[T]](write func(s P, id coterie.NodeID, n int)) func() summarized {
	return func() summarized {
		s := P(new(T))
		return summarized{newSummaries(State[T](s)), func(id coterie.NodeID, n int) { write(s, id, n) }}
	}
}

// opaqueState is a user's own Replicated.
type opaqueState struct{ Replicated }

// The keys of two versions of a program.
type (
	narrowKey struct{ A int }
	wideKey   struct{ A, B int }
)

func pastWriter(n int) coterie.NodeID {
	return coterie.NodeID(fmt.Sprintf("service-7d9c6b5f4-%012d", n))
}

// collidingTime gives many different writes the same timestamp.
func collidingTime(n int) clock.Timestamp { return clock.Timestamp{Time: uint64(1 + n%3), Node: "a"} }

var summarizedTypes = map[string]func() summarized{
	"GCounter":      summarizedBy(func(s *crdt.GCounter, _ coterie.NodeID, n int) { s.Inc(pastWriter(n%101), 1) }),
	"PNCounter":     summarizedBy(func(s *crdt.PNCounter, _ coterie.NodeID, n int) { s.Add(pastWriter(n%41), int64(n%3-1)) }),
	"CausalCounter": summarizedBy(func(s *crdt.CausalCounter, id coterie.NodeID, n int) { s.Add(id, int64(n)) }),
	"Bounded":       summarizedBy(func(s *crdt.BoundedCounter, id coterie.NodeID, _ int) { s.Inc(id, 1) }),
	"GSet":          summarizedBy(func(s *crdt.GSet[string], _ coterie.NodeID, n int) { s.Add(string(pastWriter(n))) }),
	"TwoPhaseSet": summarizedBy(func(s *crdt.TwoPhaseSet[string], _ coterie.NodeID, n int) {
		s.Add(string(pastWriter(n % 101)))
		s.Remove(string(pastWriter(n % 103)))
	}),
	"ORSet": summarizedBy(func(s *crdt.ORSet[string], id coterie.NodeID, n int) {
		s.Add(id, fmt.Sprint(n%11))
		s.Remove(fmt.Sprint(n % 13))
	}),
	"LWWSet": summarizedBy(func(s *crdt.LWWSet[string], _ coterie.NodeID, n int) {
		s.Add(collidingTime(n), string(pastWriter(n%101)))
		s.Remove(collidingTime(n), string(pastWriter(n%103)))
	}),
	"LWWMap": summarizedBy(func(s *crdt.LWWMap[string, int], _ coterie.NodeID, n int) {
		s.Put(collidingTime(n), string(pastWriter(n%101)), n)
	}),
}

func TestSummariesGiveTheResultOfAWholeMerge(t *testing.T) {
	testsize.OneGoroutine(t)
	testsize.Checks(t, 100, 1000)
	for name, create := range summarizedTypes {
		t.Run(name, rapid.MakeCheck(func(t *rapid.T) { checkSummaries(t, create, create) }))
	}
}

func TestSummariesKeepTheFormsOfAnotherProgram(t *testing.T) {
	testsize.OneGoroutine(t)
	testsize.Checks(t, 100, 1000)
	older := summarizedBy(func(s *crdt.LWWMap[narrowKey, int], _ coterie.NodeID, n int) {
		s.Put(collidingTime(n), narrowKey{n % 13}, n)
		s.Delete(collidingTime(n), narrowKey{n % 101})
	})
	newer := summarizedBy(func(s *crdt.LWWMap[wideKey, int], _ coterie.NodeID, n int) {
		s.Put(collidingTime(n), wideKey{n % 13, n % 2}, n)
	})
	rapid.Check(t, func(t *rapid.T) { checkSummaries(t, older, newer) })
}

// checkSummaries lets two replicas write and repair each other. The oracle merges their whole states.
func checkSummaries(t *rapid.T, createA, createB func() summarized) {
	rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
	replicas := []summarized{createA(), createB()}
	if rng.IntN(5) == 0 {
		replicas[0].summaries = newSummaries(opaqueState{replicas[0].state})
	}
	for range 6 {
		for i, r := range replicas {
			for range rapid.SampledFrom([]int{0, 0, 2, 25}).Draw(t, "writes") {
				r.write(pastWriter(i), rng.IntN(1000))
				r.changed()
			}
		}
		i := rng.IntN(2)
		from, to := replicas[i], replicas[1-i]
		sent, held := wholeState(t, from.state), wholeState(t, to.state)
		oracle := createB().state
		require.NoError(t, oracle.MergeBinary(held))
		require.NoError(t, oracle.MergeBinary(sent))

		same, _ := repairBySummaries(t, from.summaries, to.summaries, func() {})
		require.Equal(t, bytes.Equal(sent, held), same)
		require.Equal(t, wholeState(t, oracle), wholeState(t, to.state))
		require.Equal(t, oracle.Version().Get(pastWriter(i)), changesOf(to.state, pastWriter(i)))
		require.Equal(t, changesExcept(opaqueState{oracle}, pastWriter(i)), changesExcept(to.state, pastWriter(i)))

		want, err := oracle.AppendDigest(nil)
		require.NoError(t, err)
		got, err := to.digest()
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func wholeState(t require.TestingT, state Replicated) []byte {
	b, err := state.AppendBinary(nil)
	require.NoError(t, err)
	return b
}

// repairBySummaries runs a comparison and merges its result. It calls meanwhile while each summary is in flight.
func repairBySummaries(t require.TestingT, from, to *summaries, meanwhile func()) (same bool, sentBytes int) {
	for detail := uint64(0); ; {
		summary, err := to.appendSummary(nil, detail)
		require.NoError(t, err)
		require.True(t, detail > 0 || len(summary) <= 20)
		meanwhile()
		diff, same, more, err := from.missing(summary)
		require.NoError(t, err)
		sentBytes += len(summary) + len(diff)
		if len(diff) > 0 {
			require.NoError(t, to.state.MergeBinary(diff))
			to.changed()
		}
		if more == 0 {
			return same, sentBytes
		}
		require.True(t, detail < more && more <= lastDetail)
		detail = more
	}
}

func FuzzSummary(f *testing.F) {
	var states []summarized
	for _, name := range []string{"PNCounter", "ORSet", "LWWMap"} {
		s := summarizedTypes[name]()
		for n := range 100 {
			s.write("a", n)
		}
		for _, detail := range []uint64{0, 1, lastDetail - 1, 1 << 63} {
			summary, err := s.appendSummary(nil, detail)
			require.NoError(f, err)
			f.Add(summary, detail)
		}
		s.write("a", 101)
		s.changed()
		states = append(states, s)
	}
	f.Fuzz(func(t *testing.T, summary []byte, detail uint64) {
		for _, s := range states {
			own, err := s.appendSummary(nil, detail)
			require.NoError(t, err)
			require.Less(t, len(own), 40_000)

			before := string(summary)
			diff, _, more, err := s.missing(summary)
			require.Equal(t, before, string(summary))
			require.LessOrEqual(t, more, uint64(lastDetail))
			if err == nil && len(diff) > 0 {
				require.NoError(t, s.state.(checker).CheckBinary(diff))
			}
		}
	})
}
