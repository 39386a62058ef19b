package consistency

import (
	"context"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/cputime"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func mustLinearizable[S, In, Out any](t *testing.T, h History[In, Out], m Model[S, In, Out]) Result {
	t.Helper()
	r, err := Linearizable(context.Background(), h, m)
	if err != nil || r.Verdict == Unknown { // require would walk the stack three times for each history
		t.Fatalf("%+v: %v, error %v", h, r, err)
	}
	return r
}

func TestLinearizableAgreesWithBruteForce(t *testing.T) {
	m := CASRegister(0)
	verdicts := map[bool]int{}
	for seed := range testsize.Seeds(t, 10_000, 1_000_000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		h := randomRegister(rng, 1+rng.IntN(12), randomShape(rng))
		want := bruteForce(h, memoryModel(), realTime(h))
		got := mustLinearizable(t, h, m)
		require.Equal(t, want, got.Verdict == Holds, "seed %d: %+v: %v", seed, h, got)
		verdicts[want]++
		if got.Verdict == Violated {
			require.False(t, bruteForce(h.Pick(got.Ops), memoryModel(), realTime(h.Pick(got.Ops))), "seed %d: %v", seed, got)
		}
	}
	require.Greater(t, verdicts[true], enough(200))
	require.Greater(t, verdicts[false], enough(200))
}

func TestSearchEndsWithItsContext(t *testing.T) {
	// Thirty writers at once, then a read of what none wrote: 2^30 ways to look.
	var h regHistory
	for i := range 30 {
		h = append(h, regOp{Client: i, In: Access[int]{Kind: Write, Value: i % 29}, Return: 100})
	}
	h = append(h, regOp{Client: 30, In: Access[int]{Kind: Read}, Out: Answer[int]{Value: 77}, Return: 99})
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	m := CASRegister(0)
	m.decide = nil
	r, err := Linearizable(ctx, h, m)
	require.NoError(t, err)
	require.Equal(t, Unknown, r.Verdict)
	require.Contains(t, r.Reason, "not decided in time")
}

func TestRegisterPathAgreesWithSearch(t *testing.T) {
	verdicts, reasons := map[Verdict]int{}, map[string]int{}
	fast := Register(0)
	slow := fast
	slow.decide = nil
	for seed := range testsize.Seeds(t, 15_000, 1_000_000) {
		rng := rand.New(rand.NewPCG(seed, 2))
		s := shape{clients: 1 + rng.IntN(6), keys: 1, unique: true}
		if rng.IntN(2) == 0 {
			s.unknown = 0.2
		}
		s.wild = []float64{0, 0.02, 0.2}[rng.IntN(3)]
		h := randomRegister(rng, 1+rng.IntN(16), s)
		for i := range h { // intervals of any length, so that reads come before writes too
			if rng.IntN(8) == 0 && !h[i].Unknown {
				h[i].Client = 100 + i
				h[i].Return = h[i].Call + time.Duration(rng.IntN(10))
			}
		}
		for i := range h {
			h[i].Client = i
		}
		want := mustLinearizable(t, h, slow)
		f, ok := decideRegister(h, partition(h, fast.withDefaults())[0], 0)
		require.True(t, ok)
		require.Equal(t, want.Verdict, f.verdict, "seed %d: %+v\n%v\n%v", seed, h, want, f)
		verdicts[f.verdict]++
		if got := f.result(""); got.Verdict == Violated {
			require.False(t, bruteForce(h.Pick(got.Ops), slow, realTime(h.Pick(got.Ops))), "seed %d: %v", seed, got)
			require.LessOrEqual(t, len(got.Ops), 6)
			for _, kind := range []string{"never written", "was called", "initial value", "no write lies", "which began", ", though "} {
				if strings.Contains(got.Reason, kind) {
					reasons[kind]++
				}
			}
		}
	}
	require.Greater(t, verdicts[Holds], enough(1000))
	require.Greater(t, verdicts[Violated], enough(1000))
	require.Len(t, reasons, 6, "%v", reasons)
}

// hardKey is a history of a counter that takes very long to judge: the sum of many additions in progress at once is read,
// and no part of them adds up to it.
func hardKey(key string, additions int) (h History[CounterIn, int64]) {
	for i := range additions {
		h = append(h, Operation[CounterIn, int64]{
			Client: len(key)*1000 + i, Return: 10, In: CounterIn{Kind: CounterAdd, Key: key, Delta: 2 + 2*int64(i)*int64(i)*1001},
		})
	}
	return append(h, Operation[CounterIn, int64]{Client: len(key)*1000 + 999, Return: 9, In: CounterIn{Key: key}, Out: 1})
}

// One key that is hard to judge comes first, and does not hide the violation of the last one.
func TestHardKeyDoesNotHideAViolation(t *testing.T) {
	testsize.Long(t)
	h := append(hardKey("hard", 60), hardKey("harder", 70)...)
	easy := hardKey("a", 14) // more than one turn
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	r, err := Linearizable(ctx, append(h, easy...), Counter())
	require.NoError(t, err)
	require.Equal(t, Violated, r.Verdict, r)
	require.GreaterOrEqual(t, r.Ops[0], len(h), "the violation is that of the last key")
}

func TestSearchHasBoundedMemory(t *testing.T) {
	testsize.Long(t)
	m := Counter()
	m.memory = 1 << 20
	n := max(24, testsize.N(24, 40)) // 2^24 states are far beyond the bound
	for _, h := range []History[CounterIn, int64]{hardKey("hard", n), append(hardKey("hard", n), hardKey("harder", n)...)} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r, err := Linearizable(t.Context(), h, m)
		runtime.ReadMemStats(&after)
		require.NoError(t, err)
		require.Equal(t, Unknown, r.Verdict)
		require.Contains(t, r.Reason, "within 1 MiB of memory")
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(30<<20))
		r, err = Sequential(t.Context(), h, m)
		require.NoError(t, err)
		require.Equal(t, Unknown, r.Verdict)
		require.Contains(t, r.Reason, "within 1 MiB of memory")
	}
}

func TestMemoryBoundCountsNestedStates(t *testing.T) {
	type state struct {
		sum   int64
		pages map[int][1][][]byte
	}
	const pageBytes = 64 << 10
	page, steps := make([]byte, pageBytes), 0
	m := Model[state, CounterIn, int64]{
		Init:   func() state { return state{} },
		Equal:  func(a, b state) bool { return a.sum == b.sum },
		memory: 16 * pageBytes,
		Step: func(s state, in CounterIn, _ *int64) (state, bool) {
			steps++
			return state{s.sum + in.Delta, map[int][1][][]byte{0: {{page}}}}, in.Kind == CounterAdd
		},
	}
	r, err := Linearizable(t.Context(), hardKey("hard", 40), m)
	require.NoError(t, err)
	require.Contains(t, r.Reason, "within 1 MiB of memory")
	require.Less(t, steps, 2000)
}

// Each check ends soon after its context, wherever it is.
func TestChecksEndWithTheirContext(t *testing.T) {
	rng := rand.New(rand.NewPCG(4, 4))
	long := randomRegister(rng, 12_000, shape{clients: 6, keys: 2, unique: true})
	for name, check := range map[string]Check[int]{
		"sequential": func(ctx context.Context, h regHistory, initial int) (Result, error) {
			return Sequential(ctx, h, CASRegister(initial))
		},
		"causal": Causal[int], "PRAM": PRAM[int], "convergence": CausalConvergence[int], "follow": WritesFollowReads[int],
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		begin := cputime.Used()
		r, err := check(ctx, long, 0)
		took := cputime.Since(begin)
		cancel()
		require.NoError(t, err)
		t.Logf("%s: %v after %v", name, r.Verdict, took)
		require.Less(t, took, 5*time.Second, name)
	}
}

// The search has 2^40 states, and its context is done during the thousandth step.
func TestSequentialStopsItsSearch(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	steps := 0
	r, err := Sequential(ctx, hardKey("hard", 40), Model[int64, CounterIn, int64]{
		Init:  func() int64 { return 0 },
		Equal: func(a, b int64) bool { return a == b },
		Step: func(sum int64, in CounterIn, _ *int64) (int64, bool) {
			if steps++; steps == 1000 {
				cancel()
			}
			require.Less(t, steps, 200_000)
			return sum + in.Delta, in.Kind == CounterAdd
		},
	})
	require.NoError(t, err)
	require.Equal(t, Unknown, r.Verdict)
	require.GreaterOrEqual(t, steps, 1000)
}

// allocated returns the bytes that f allocates.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// The closure of 30,000 operations would take 112 MB.
func TestNoQuadraticWorkBeyondContextOrMemory(t *testing.T) {
	var h regHistory
	for i := range 30_000 {
		op := regOp{Call: time.Duration(2 * i), Return: time.Duration(2*i + 1)} // a read of the initial value
		if i >= 200 {
			op.In = Access[int]{Kind: Write, Value: i}
		}
		h = append(h, op)
	}
	sequential := func(memory int) Check[int] {
		return func(ctx context.Context, h regHistory, initial int) (Result, error) {
			m := CASRegister(initial)
			m.memory = memory
			return Sequential(ctx, h, m)
		}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	judge := func(ctx context.Context, name string, check Check[int]) {
		require.Less(t, allocated(func() {
			r, err := check(ctx, h, 0)
			require.NoError(t, err)
			require.NotEqual(t, Violated, r.Verdict, name)
		}), uint64(60<<20), name)
	}
	judge(ended, "sequential", sequential(searchMemory))
	judge(ended, "convergence", CausalConvergence[int])
	judge(ended, "causal", Causal[int])
	judge(t.Context(), "sequential within 1 MiB", sequential(1<<20))
}

func TestEmptyHistory(t *testing.T) {
	for _, check := range []Check[int]{
		func(ctx context.Context, h regHistory, initial int) (Result, error) {
			return Linearizable(ctx, h, CASRegister(initial))
		},
		func(ctx context.Context, h regHistory, initial int) (Result, error) {
			return Sequential(ctx, h, CASRegister(initial))
		},
		func(ctx context.Context, h regHistory, initial int) (Result, error) {
			return BoundedStaleness(ctx, h, initial, Staleness{Versions: 1})
		},
		func(_ context.Context, h regHistory, initial int) (Result, error) {
			return EventualConvergence(h, initial, 1)
		},
		Causal[int], CausalConvergence[int],
	} {
		r, err := check(t.Context(), nil, 0)
		require.NoError(t, err)
		require.Equal(t, Result{Model: r.Model, Verdict: Holds, Reason: "nothing to judge"}, r)
		require.Equal(t, r.Model+": nothing to judge", r.String())
	}
	r, err := ListAppend(t.Context(), nil)
	require.NoError(t, err)
	require.Equal(t, "nothing to judge", r.String())
}
