package consistency

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestShrinkKeepsTheVerdictAndIsMinimal(t *testing.T) {
	shrunk := 0
	m := CASRegister(0)
	for seed := range testsize.Seeds(t, 3000, 50_000) {
		rng := rand.New(rand.NewPCG(seed, 7))
		s := randomShape(rng)
		s.wild = 0.2
		h := randomRegister(rng, 1+rng.IntN(14), s)
		r, err := Shrink(context.Background(), h, m)
		require.NoError(t, err)
		if r.Verdict != Violated {
			continue
		}
		shrunk++
		full, err := Linearizable(context.Background(), h, m)
		require.NoError(t, err)
		require.Equal(t, Violated, full.Verdict)
		small := h.Pick(r.Ops)
		require.Equal(t, Violated, mustLinearizable(t, small, m).Verdict, "seed %d: %+v", seed, h)
		require.NotEmpty(t, r.Reason)

		all := linearizable(t.Context(), h, m.withDefaults()).withLater()
		units := registerClusters(h, all)
		for _, i := range r.Ops {
			without := slices.DeleteFunc(slices.Clone(r.Ops), func(j int) bool { return i == j })
			if units == nil {
				verdict, _ := judgeEvenIf(context.Background(), h, without, all, m.withDefaults())
				require.NotEqual(t, Violated, verdict, "seed %d: %v of %v can go: %+v", seed, i, r.Ops, h)
				continue
			}
			for _, unit := range units {
				if unit[0] == i {
					rest := remove(r.Ops, [][]int{unit})
					require.Equal(t, Holds, mustLinearizable(t, h.Pick(rest), m).Verdict, "seed %d: %v of %v can go", seed, unit, r.Ops)
				}
			}
		}
	}
	require.Greater(t, shrunk, enough(100))
}

// The response of a slow operation may rest on operations that were called after the first wrong response.
func TestShrinkBlamesNoRightOperation(t *testing.T) {
	counter := History[CounterIn, int64]{
		{Client: 1, In: CounterIn{Kind: CounterAddGet, Delta: 1}, Out: 1, Call: 0, Return: 1},
		{Client: 1, Out: 0, Call: 2, Return: 4},
		{Client: 0, In: CounterIn{Kind: CounterAddGet, Delta: 1}, Out: 3, Call: 3, Return: 100},
		{Client: 1, In: CounterIn{Kind: CounterAddGet, Delta: 1}, Out: 2, Call: 5, Return: 6},
	}
	r, err := Shrink(t.Context(), counter, Counter())
	require.NoError(t, err)
	require.Contains(t, r.Ops, 1, "the stale read: %v", r)

	m := CASRegister(0)
	for seed := range testsize.Seeds(t, 3000, 50_000) {
		rng := rand.New(rand.NewPCG(seed, 8))
		s := randomShape(rng)
		s.wild, s.keys = 0.2, 1
		h := randomRegister(rng, 1+rng.IntN(14), s)
		r, err := Shrink(t.Context(), h, m)
		require.NoError(t, err)
		if r.Verdict == Violated {
			verdict, _ := judgeEvenIf(t.Context(), h, r.Ops, allOps(len(h)), m.withDefaults())
			require.Equal(t, Violated, verdict, "seed %d: the other operations explain %v of %+v", seed, r.Ops, h)
		}
	}
}

func TestShrinkFindsTheStaleReadAmongThousands(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for name, unique := range map[string]bool{"unique writes": true, "few values": false} {
		h := randomRegister(rng, 2000, shape{clients: 4, keys: 3, values: 5, unique: unique})
		last := h[len(h)-1].Call + 1000
		for i, op := range []struct {
			kind  AccessKind
			value int
		}{{Write, 1_000_000}, {Write, 1_000_001}, {Read, 1_000_000}} {
			o := regOp{Client: 77, Call: last + 10*time.Duration(i), Return: last + 10*time.Duration(i) + 5}
			o.In = Access[int]{Kind: op.kind, Key: "a", Value: op.value}
			if op.kind == Read {
				o.In.Value, o.Out.Value = 0, op.value
			}
			h = append(h, o)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		r, err := Shrink(ctx, h, Register(0))
		cancel()
		require.NoError(t, err)
		require.Equal(t, Violated, r.Verdict)
		if unique {
			require.Equal(t, []int{2000, 2001, 2002}, r.Ops, "%s: %v", name, r)
			require.Contains(t, r.Reason, "read 2002 (client 77) returned a=1000000 after write 2001 (client 77) of a=1000001 had returned")
		} else {
			require.Equal(t, []int{2001, 2002}, r.Ops, "%s: %v", name, r)
			require.Contains(t, r.Reason, `operation 2002 (client 77, read a=1000000): before it the state could only be "1000001"`)
		}
		require.Contains(t, Lines(h, r.Ops, Register(0)), "  2001  client 77 ")
	}
}

func TestShrinkAccessesKeepsTheVerdictAndIsMinimal(t *testing.T) {
	shrunk := 0
	for seed := range testsize.Seeds(t, 1000, 20_000) {
		rng := rand.New(rand.NewPCG(seed, 17))
		h := randomRegister(rng, 1+rng.IntN(16), shape{clients: 3, keys: 2, unique: true, wild: 0.3})
		for _, check := range []Check[int]{PRAM[int], Causal[int], CausalConvergence[int], MonotonicReads[int], WritesFollowReads[int]} {
			r, err := ShrinkAccesses(context.Background(), h, 0, check)
			require.NoError(t, err)
			if r.Verdict != Violated {
				continue
			}
			shrunk++
			full, err := check(context.Background(), h, 0)
			require.NoError(t, err)
			require.Equal(t, strings.Contains(full.Reason, "never written"), strings.Contains(r.Reason, "never written"),
				"seed %d: %v\n%v", seed, full, r)
			for _, unit := range append(registerClusters(h, r.Ops), nil) {
				rest, err := check(context.Background(), h.Pick(remove(r.Ops, [][]int{unit})), 0)
				require.NoError(t, err)
				require.Equal(t, unit == nil, rest.Verdict == Violated, "seed %d: %v of %v can go", seed, unit, r.Ops)
			}
		}
	}
	require.Greater(t, shrunk, enough(50))
}

func TestShrinkOfOtherModels(t *testing.T) {
	ctx := context.Background()
	rng := rand.New(rand.NewPCG(3, 1))
	h := randomRegister(rng, 60, shape{clients: 3, keys: 2, unique: true})
	end := h[len(h)-1].Call + 100
	for i, v := range []int{900, 901} {
		h = append(h, regOp{Client: 8, Call: end + time.Duration(i*2), Return: end + time.Duration(i*2+1), In: Access[int]{Kind: Write, Key: "a", Value: v}})
	}
	for i, v := range []int{901, 900} {
		h = append(h, regOp{Client: 9, Call: end + time.Duration(i*2), Return: end + time.Duration(i*2+1), In: Access[int]{Key: "a"}, Out: Answer[int]{Value: v}})
	}
	r, err := ShrinkAccesses(ctx, h, 0, PRAM[int])
	require.NoError(t, err)
	require.Equal(t, []int{60, 61, 62, 63}, r.Ops)
	require.Contains(t, r.Reason, "write 60 of a=900 before write 61 of a=901, as client 8 did them")
	r, err = ShrinkAccesses(ctx, h[:60], 0, PRAM[int])
	require.NoError(t, err)
	require.Equal(t, Holds, r.Verdict)
	other := append(regHistory{{Client: 5, Return: 1, In: Access[int]{Kind: CompareAndSet, Key: "b"}}}, h[60:]...)
	r, err = ShrinkAccesses(ctx, other, 0, func(ctx context.Context, h regHistory, initial int) (Result, error) {
		return Sequential(ctx, h, CASRegister(initial))
	})
	require.NoError(t, err)
	require.Len(t, r.Ops, len(other), "without its compare-and-set a read might be of what nobody wrote")
	require.Equal(t, []int{3, 7}, ShrinkBy(ctx, h[:20], func(some regHistory) bool {
		return slices.Contains(some, h[3]) && slices.Contains(some, h[7])
	}))
}

func TestShrinkTxnsKeepsTheAnomalyAndIsMinimal(t *testing.T) {
	shrunk := 0
	for seed := range testsize.Seeds(t, 400, 20_000) {
		rng := rand.New(rand.NewPCG(seed, 18))
		h := randomTxns(rng, 3+rng.IntN(12), false)
		full, err := ListAppend(context.Background(), h)
		require.NoError(t, err)
		r, kept, err := ShrinkTxns(context.Background(), h, ListAppend)
		require.NoError(t, err)
		if full.Verdict == Holds {
			require.Equal(t, Holds, r.Verdict)
			require.Nil(t, kept)
			continue
		}
		shrunk++
		require.Equal(t, full.Anomalies[0].Kind, r.Anomalies[0].Kind)
		require.LessOrEqual(t, r.Strongest, r.Anomalies[0].Forbids-1)
		for _, txn := range r.Anomalies[0].Txns {
			require.Contains(t, kept, txn, "seed %d", seed)
		}
		alone, err := ListAppend(context.Background(), h.Pick(kept))
		require.NoError(t, err)
		require.Equal(t, r.Strongest, alone.Strongest)
		again, _, err := ShrinkTxns(context.Background(), h.Pick(kept), ListAppend)
		require.NoError(t, err)
		require.Equal(t, r.Strongest, again.Strongest)
	}
	require.Greater(t, shrunk, enough(50))
}

func TestShrinkTxnsDropsTheRest(t *testing.T) {
	h := TxnHistory{
		txn(0, ap("z", 1)), txn(1, rd("x"), ap("x", 1)), txn(2, rd("x"), ap("x", 2)), txn(3, rd("z", 1), ap("z", 2)), txn(4, rd("z", 1, 2)),
	}
	r, kept, err := ShrinkTxns(t.Context(), h, ListAppend)
	require.NoError(t, err)
	require.Equal(t, []int{1, 2}, kept)
	require.Equal(t, []int{1, 2}, r.Anomalies[0].Txns)
	require.Equal(t, LostUpdate, r.Anomalies[0].Kind)
}

// A ring of 17 transactions of which each misses the write of the next one, among 10,000 that are serializable.
func TestShrinkTxnsFindsARingAmongMany(t *testing.T) {
	const n, ring = 10_000, 17
	rng := rand.New(rand.NewPCG(5, 6))
	lists := map[string][]int64{}
	var h TxnHistory
	var members []int
	for i := range n {
		now := time.Duration(100 * i)
		if k := i - n/2; k%40 == 0 && k >= 0 && len(members) < ring {
			j := len(members)
			members = append(members, i)
			ops := []TxnOp{rd(fmt.Sprint("ring", (j+1)%ring)), ap(fmt.Sprint("ring", j), 1)}
			h = append(h, Operation[[]TxnOp, TxnOut]{Client: 100 + j, Call: 100 * n / 2, Return: 100 * n, In: ops, Out: TxnOut{Ops: ops}})
			continue
		}
		var ops []TxnOp
		for range 4 {
			key := fmt.Sprint("k", i/200, rng.IntN(5))
			if rng.IntN(2) == 0 {
				ops = append(ops, rd(key, lists[key]...))
			} else {
				lists[key] = append(slices.Clip(lists[key]), int64(len(lists[key])+1))
				ops = append(ops, ap(key, lists[key][len(lists[key])-1]))
			}
		}
		h = append(h, Operation[[]TxnOp, TxnOut]{Client: i % 20, Call: now, Return: now + 50, In: ops, Out: TxnOut{Ops: ops}})
	}
	r, kept := shrinkInFewPasses(t, h, ListAppend)
	require.Equal(t, members, kept)
	require.ElementsMatch(t, members, r.Anomalies[0].Txns)
}

// shrinkInFewPasses fails if ShrinkTxns judges more than twenty times as many transactions as the history has.
func shrinkInFewPasses(t *testing.T, h TxnHistory, judge func(context.Context, TxnHistory) (TxnResult, error)) (TxnResult, []int) {
	t.Helper()
	judged := 0
	r, kept, err := ShrinkTxns(t.Context(), h, func(ctx context.Context, some TxnHistory) (TxnResult, error) {
		judged += len(some)
		require.Less(t, judged, 20*len(h))
		return judge(ctx, some)
	})
	require.NoError(t, err)
	return r, kept
}

// Each transaction reads the write of the transaction before it, so the anomaly at the end depends on all 10,000.
func TestShrinkTxnsLeavesOutAChainOfWriters(t *testing.T) {
	testsize.Long(t)
	const n, size = 10_000, 17
	chain := func(read, write func(key string, v int64) TxnOp) TxnHistory {
		h := TxnHistory{txn(0, write("0", 1))}
		for i := 1; i < n; i++ {
			h = append(h, txn(i, read(fmt.Sprint(i-1), 1), write(fmt.Sprint(i), 1)))
		}
		return h
	}
	lists, registers := chain(func(key string, v int64) TxnOp { return rd(key, v) }, ap), chain(rr, wr)
	last := fmt.Sprint(n - 1)
	dirty := append(slices.Clone(lists), txn(n, ap("x", 1), ap("y", 1)), txn(n+1, ap("x", 2), ap("y", 2)),
		txn(n+2, rd(last, 1), rd("x", 1, 2), rd("y", 2, 1)))
	var ring []int
	for j := range size {
		own, next := fmt.Sprint("ring", j), fmt.Sprint("ring", (j+1)%size)
		ring = append(ring, n+j)
		lists = append(lists, txn(n+j, rd(last, 1), rd(next), ap(own, 1)))
		registers = append(registers, txn(n+j, rr(last, 1), rr(next, 0), wr(own, 1)))
	}

	r, kept := shrinkInFewPasses(t, lists, ListAppend)
	require.Equal(t, ring, kept)
	require.Equal(t, SnapshotIsolation, r.Strongest, r)
	r, kept = shrinkInFewPasses(t, registers, ReadWrite)
	require.Equal(t, ring, kept)
	require.Equal(t, SnapshotIsolation, r.Strongest, r)
	r, kept = shrinkInFewPasses(t, dirty, ListAppend)
	require.Equal(t, []int{n, n + 1, n + 2}, kept, "with the reader, which is not on the cycle")
	require.Equal(t, DirtyWrite, r.Anomalies[0].Kind)
}
