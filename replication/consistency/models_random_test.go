package consistency

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// randomHistory draws a history of n operations of a model from lists of what may be asked and answered. Each takes
// effect at some moment, with a response that is right then; but some lie.
func randomHistory[S, In, Out any](rng *rand.Rand, m Model[S, In, Out], n int, ins []In, outs []Out) History[In, Out] {
	h := make(History[In, Out], n)
	ends := map[int]time.Duration{}
	resolution := time.Duration(1 + rng.IntN(3)) // events share times on a coarse clock
	for i := range h {
		client := rng.IntN(3)
		call := max(ends[client], time.Duration(rng.IntN(3*n)))
		h[i] = Operation[In, Out]{Client: client, In: ins[rng.IntN(len(ins))], Call: call, Return: call + time.Duration(rng.IntN(8))}
		ends[client] = h[i].Return + 1
	}
	order := rng.Perm(n)
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(h[a].Call+h[a].Return, h[b].Call+h[b].Return) })
	state := m.Init()
	for _, i := range order {
		op := &h[i]
		for _, o := range rng.Perm(len(outs)) {
			op.Out = outs[o]
			if next, ok := m.Step(state, op.In, &op.Out); ok {
				state = next
				break
			}
		}
		if rng.IntN(12) == 0 {
			op.Out = outs[rng.IntN(len(outs))]
		}
		op.Call, op.Return = op.Call/resolution*resolution, op.Return/resolution*resolution
		if rng.IntN(6) == 0 {
			op.Unknown, op.Return = true, 0
		}
	}
	return h
}

func agreeWithBruteForce[S, In, Out any](t *testing.T, m Model[S, In, Out], ins []In, outs []Out) {
	t.Helper()
	counts := map[string]int{}
	for seed := range testsize.Seeds(t, 2000, 200_000) {
		rng := rand.New(rand.NewPCG(seed, 21))
		h := randomHistory(rng, m, 1+rng.IntN(7), ins, outs)
		got := mustLinearizable(t, h, m)
		require.Equal(t, bruteForce(h, m, realTime(h)), got.Verdict == Holds, "seed %d: %+v\n%v", seed, h, got)
		counts[got.Verdict.String()]++
		if got.Verdict == Violated {
			small, err := Shrink(context.Background(), h, m)
			require.NoError(t, err)
			require.Equal(t, Violated, small.Verdict)
			for _, ops := range [][]int{got.Ops, small.Ops} {
				part := h.Pick(slices.Sorted(slices.Values(ops)))
				require.False(t, bruteForce(part, m, realTime(part)), "seed %d: %v of %+v show no violation", seed, ops, h)
			}
		}
		seq, err := Sequential(context.Background(), h, m)
		require.NoError(t, err)
		require.Equal(t, bruteForce(h, m, programOrder(h)), seq.Verdict == Holds, "seed %d, sequential: %+v\n%v", seed, h, seq)
		counts["sequential "+seq.Verdict.String()]++
	}
	for _, verdict := range []string{"violated", "sequential violated", "holds"} {
		require.Greater(t, counts[verdict], enough(100), "%v", counts)
	}
}

func TestEveryModelAgreesWithBruteForce(t *testing.T) {
	t.Run("queue", func(t *testing.T) {
		agreeWithBruteForce(t, Queue[int](), []QueueIn[int]{{}, {}, {Enqueue: true, Value: 1}, {Enqueue: true, Value: 2}},
			[]QueueOut[int]{{}, {OK: true, Value: 1}, {OK: true, Value: 2}})
	})
	t.Run("queue of values of their own", func(t *testing.T) {
		ins, outs := []QueueIn[int]{{}, {}, {}, {}, {}}, []QueueOut[int]{{}, {}}
		for v := range 6 {
			ins, outs = append(ins, QueueIn[int]{Enqueue: true, Value: v}), append(outs, QueueOut[int]{OK: true, Value: v})
		}
		agreeWithBruteForce(t, Queue[int](), ins, outs)
	})
	t.Run("set", func(t *testing.T) {
		agreeWithBruteForce(t, Set[int](), []SetIn[int]{{Elem: 1}, {Kind: SetAdd, Elem: 1}, {Kind: SetAdd, Elem: 2}, {Kind: SetRemove, Elem: 1}, {Kind: SetElements}},
			[]SetOut[int]{{}, {OK: true}, {Elems: []int{1}}, {Elems: []int{2, 1}}, {Elems: []int{2}}})
	})
	locks := []MutexIn{{}, {}, {Kind: MutexRelease, Token: 1}, {Kind: MutexRelease, Token: 2}, {Kind: MutexFence, Token: 1}, {Kind: MutexFence, Token: 2}}
	t.Run("mutex", func(t *testing.T) {
		agreeWithBruteForce(t, Mutex(), locks, []MutexOut{{}, {OK: true, Token: 1}, {OK: true, Token: 2}, {OK: true, Token: 3}})
	})
	t.Run("leased mutex", func(t *testing.T) {
		agreeWithBruteForce(t, LeasedMutex(), locks, []MutexOut{{}, {OK: true, Token: 1}, {OK: true, Token: 2}, {OK: true, Token: 3}})
	})
	t.Run("bank", func(t *testing.T) {
		agreeWithBruteForce(t, Bank(1, 1), []BankIn{{}, {To: 1, Amount: 1}, {From: 1, Amount: 1}, {From: 1, Amount: 2}},
			[]BankOut{{}, {OK: true}, {Balances: []int64{1, 1}}, {Balances: []int64{2, 0}}, {Balances: []int64{0, 2}}})
	})
	t.Run("counter", func(t *testing.T) {
		agreeWithBruteForce(t, Counter(), []CounterIn{{}, {Kind: CounterAdd, Delta: 1}, {Kind: CounterAddGet, Delta: 1}, {Kind: CounterAddGet, Delta: -1}},
			[]int64{0, 1, 2, -1})
	})
	t.Run("key-value store", func(t *testing.T) {
		agreeWithBruteForce(t, KV(), []Access[string]{{}, {Kind: Append, Value: "a"}, {Kind: Append, Value: "b"}, {Kind: Write, Value: "a"}, {Kind: CompareAndSet, Old: "a", Value: "b"}},
			[]Answer[string]{{}, {OK: true}, {Value: "a"}, {Value: "b"}, {Value: "ab"}, {Value: "ba"}})
	})
	t.Run("appends alone", func(t *testing.T) {
		agreeWithBruteForce(t, KV(), []Access[string]{{}, {Kind: Append, Value: "a"}, {Kind: Append, Value: "b"}},
			[]Answer[string]{{}, {Value: "a"}, {Value: "b"}, {Value: "ab"}, {Value: "ba"}, {Value: "aba"}})
	})
}

// busy draws a history of clients that are always busy, whose responses are right.
func busy[S, In, Out any](rng *rand.Rand, m Model[S, In, Out], clients, n int, ask func(i int) In, answer func(S, In) Out) History[In, Out] {
	var h History[In, Out]
	state, phase, under := m.Init(), make([]int, clients), make([]int, clients)
	for now := time.Duration(0); len(h) < n; now++ {
		c := rng.IntN(clients)
		switch phase[c] {
		case 0:
			under[c] = len(h)
			h = append(h, Operation[In, Out]{Client: c, In: ask(len(h)), Call: now, Unknown: true})
		case 1:
			op := &h[under[c]]
			op.Out = answer(state, op.In)
			state, _ = m.Step(state, op.In, &op.Out)
		case 2:
			h[under[c]].Return, h[under[c]].Unknown = now, false
		}
		phase[c] = (phase[c] + 1) % 3
	}
	return h
}

// A value's place in a queue or a list shows long after it was put there: a search that cannot look ahead tries the
// orders of all that was put there in between, and does not end.
func TestLongHistoriesOfQueuesAndListsAreJudged(t *testing.T) {
	for clients := 2; clients <= 6; clients++ {
		rng := rand.New(rand.NewPCG(uint64(clients), 22))
		queue := busy(rng, Queue[int](), clients, 2000, func(i int) QueueIn[int] {
			return QueueIn[int]{Enqueue: rng.IntN(2) == 0, Value: i}
		}, func(state []int, in QueueIn[int]) QueueOut[int] {
			if in.Enqueue || len(state) == 0 {
				return QueueOut[int]{}
			}
			return QueueOut[int]{OK: true, Value: state[0]}
		})
		require.Equal(t, Holds, mustLinearizable(t, queue, Queue[int]()).Verdict)

		var taken []int
		for i, op := range queue {
			if !op.Unknown && op.Out.OK {
				taken = append(taken, i)
			}
		}
		a, b := taken[len(taken)/2], taken[len(taken)/2+3*clients]
		queue[a].Out, queue[b].Out = queue[b].Out, queue[a].Out
		bad := mustLinearizable(t, queue, Queue[int]())
		require.Equal(t, Violated, bad.Verdict)
		require.LessOrEqual(t, len(bad.Ops), 4, "%v", bad)
		require.False(t, bruteForce(queue.Pick(bad.Ops), Queue[int](), realTime(queue.Pick(bad.Ops))), "%v", bad)

		list := busy(rng, KV(), clients, 2000, func(i int) Access[string] {
			return Access[string]{Kind: []AccessKind{Read, Append, Append, Append}[rng.IntN(4)], Value: string(rune('a' + i%26))}
		}, func(state string, in Access[string]) Answer[string] {
			if in.Kind == Append {
				return Answer[string]{}
			}
			return Answer[string]{Value: state}
		})
		require.Equal(t, Holds, mustLinearizable(t, list, KV()).Verdict)
	}
}

// Each client adds to one counter and, at the moment at which that returns, begins to read the other's: both miss the
// other's addition, which no one order explains, though each counter alone is right.
func TestSequentialKeepsTheOrderOfTouchingOperations(t *testing.T) {
	add := func(client int, key string) Operation[CounterIn, int64] {
		return Operation[CounterIn, int64]{Client: client, In: CounterIn{Kind: CounterAdd, Key: key, Delta: 1}, Return: 5}
	}
	count := func(client int, key string) Operation[CounterIn, int64] {
		return Operation[CounterIn, int64]{Client: client, In: CounterIn{Key: key}, Call: 5, Return: 9}
	}
	r, err := Sequential(t.Context(), History[CounterIn, int64]{add(1, "a"), count(1, "b"), add(2, "b"), count(2, "a")}, Counter())
	require.NoError(t, err)
	require.Equal(t, Violated, r.Verdict)
}

// Otherwise the search would notice each mistake only at a later dequeue, and would try all orders in between.
func TestQueueForeseesItsDequeues(t *testing.T) {
	enqueue := func(v int) QueueIn[int] { return QueueIn[int]{Enqueue: true, Value: v} }
	h := History[QueueIn[int], QueueOut[int]]{
		{Client: 0, Unknown: true},
		{Client: 1, In: enqueue(1), Unknown: true},
		{Client: 2, In: enqueue(2), Return: 1},
		{Client: 3, In: enqueue(3), Return: 1},
		{Client: 4, In: enqueue(4), Unknown: true},
		{Client: 2, Out: QueueOut[int]{Value: 1, OK: true}, Call: 6, Return: 7},
		{Client: 2, Out: QueueOut[int]{Value: 2, OK: true}, Call: 8, Return: 9},
	}
	m := Queue[int]()
	foreseeQueue(h, narrow(allOps(len(h))), &m)
	for name, c := range map[string]struct {
		state []int
		in    QueueIn[int]
		want  bool
	}{
		"a lost dequeue takes a value that was returned": {[]int{1}, QueueIn[int]{}, false},
		"a lost dequeue takes another value":             {[]int{3}, QueueIn[int]{}, true},
		"a value overtakes an earlier one":               {nil, enqueue(2), false},
		"a value follows an earlier one":                 {[]int{1}, enqueue(2), true},
		"a value follows a later one":                    {[]int{2}, enqueue(1), false},
		"a lost enqueue that was seen":                   {nil, enqueue(1), true},
		"a lost enqueue that was not seen":               {nil, enqueue(4), false},
	} {
		_, ok := m.Step(c.state, c.in, nil)
		require.Equal(t, c.want, ok, name)
	}
}
