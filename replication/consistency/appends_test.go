package consistency

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

type kvHistory = History[Access[string], Answer[string]]

// randomKV is a short history of one key. Its responses come from a store that now and then is wrong.
func randomKV(rng *rand.Rand, kinds []AccessKind) (h kvHistory) {
	state, now := "", time.Duration(0)
	free := make([]time.Duration, 4)
	for range 4 + rng.IntN(8) {
		now += time.Duration(rng.IntN(4))
		client := rng.IntN(len(free))
		now = max(now, free[client]+1)
		op := Operation[Access[string], Answer[string]]{Client: client, Call: now, Return: now + time.Duration(rng.IntN(12))}
		op.In = Access[string]{Kind: kinds[rng.IntN(len(kinds))], Value: string(rune('a' + rng.IntN(3)))}
		switch op.In.Kind {
		case Read:
			op.In.Value, op.Out.Value = "", state
			if rng.IntN(8) == 0 {
				op.Out.Value += "a"
			}
		case Write:
			state = op.In.Value
		case Append:
			state += op.In.Value
		case CompareAndSet:
			if op.In.Old = "ab"[:rng.IntN(3)]; op.In.Old == state {
				state, op.Out.OK = op.In.Value, true
			}
		}
		free[client] = op.Return
		if rng.IntN(8) == 0 {
			op.Unknown, op.Return, op.Out = true, 0, Answer[string]{}
		}
		h = append(h, op)
	}
	return h
}

// States that no response can tell apart are one: the verdict is the same as without that.
func TestForeseenAppendsChangeNoVerdict(t *testing.T) {
	verdicts := map[Verdict]int{}
	for seed := range testsize.Seeds(t, 4000, 100_000) {
		rng := rand.New(rand.NewPCG(seed, 31))
		kinds := [][]AccessKind{{Read, Append}, {Read, Append, Write}, {Read, Append, Append, Write, CompareAndSet}}[rng.IntN(3)]
		h := randomKV(rng, kinds)
		plain := KV()
		plain.foresee = nil
		want := mustLinearizable(t, h, plain)
		got := mustLinearizable(t, h, KV())
		require.Equal(t, want.Verdict, got.Verdict, "seed %d:\n%s", seed, Lines(h, allOps(len(h)), plain))
		verdicts[got.Verdict]++
	}
	require.Greater(t, verdicts[Holds], enough(500))
	require.Greater(t, verdicts[Violated], enough(500))
}

// Fifty clients append to one key at once, and what they wrote is read a round later: 50! orders in each round, of which
// one is right.
func TestManyAppendsAtOnce(t *testing.T) {
	var h kvHistory
	state := ""
	for round := range 20 {
		at := time.Duration(round) * 1000
		before := state
		for client := range 50 {
			value := fmt.Sprintf("x %d %d y", client, round)
			h = append(h, Operation[Access[string], Answer[string]]{
				Client: client, Call: at, Return: at + 500, In: Access[string]{Kind: Append, Value: value},
			})
			state += value
		}
		h = append(h, Operation[Access[string], Answer[string]]{Client: 50, Call: at, Return: at + 500, Out: Answer[string]{Value: before}})
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	r, err := Linearizable(ctx, h, KV())
	require.NoError(t, err)
	require.Equal(t, Holds, r.Verdict, r)
	h = append(h, Operation[Access[string], Answer[string]]{Client: 52, Call: 1e6, Return: 1e6 + 1, Out: Answer[string]{Value: "lost"}})
	r, err = Linearizable(ctx, h, KV())
	require.NoError(t, err)
	require.Equal(t, Violated, r.Verdict, r)
}
