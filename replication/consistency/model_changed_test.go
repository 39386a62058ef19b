package consistency

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestChangedModelsAgreeWithBruteForce(t *testing.T) {
	// Mostly unique writes, because the shortcuts for registers and queues need them.
	accesses, answers := slices.Repeat([]Access[string]{{}}, 6), []Answer[string]{{}, {Value: "0"}}
	requests, responses := slices.Repeat([]QueueIn[string]{{}}, 6), []QueueOut[string]{{}, {OK: true, Value: "0"}}
	for _, v := range []string{"a", "b", "c", "d"} {
		accesses, answers = append(accesses, Access[string]{Kind: Write, Value: v}), append(answers, Answer[string]{Value: v})
		requests, responses = append(requests, QueueIn[string]{Enqueue: true, Value: v}), append(responses, QueueOut[string]{OK: true, Value: v})
	}
	type registers = Model[string, Access[string], Answer[string]]
	for name, newModel := range map[string]func() registers{
		"Register": func() registers { return Register("") }, "CASRegister": func() registers { return CASRegister("") }, "KV": KV,
	} {
		t.Run(name+" with another Init", func(t *testing.T) {
			m := newModel()
			m.Init = func() string { return "0" }
			agreeWithBruteForce(t, m, accesses, answers)
		})
		t.Run(name+" that keeps its first value", func(t *testing.T) {
			m := newModel()
			step := m.Step
			m.Step = func(state string, in Access[string], out *Answer[string]) (string, bool) {
				if in.Kind == Write && state != "" {
					return state, true
				}
				return step(state, in, out)
			}
			agreeWithBruteForce(t, m, accesses, answers)
		})
	}
	t.Run("one register for all keys", func(t *testing.T) {
		m, keyed := Register(""), slices.Clone(accesses)
		m.Key = nil
		for i := range keyed {
			keyed[i].Key = []string{"x", "y"}[i%2]
		}
		agreeWithBruteForce(t, m, keyed, answers)
	})
	t.Run("KV that prepends", func(t *testing.T) {
		m := KV()
		step := m.Step
		m.Step = func(state string, in Access[string], out *Answer[string]) (string, bool) {
			if in.Kind == Append {
				return in.Value + state, true
			}
			return step(state, in, out)
		}
		agreeWithBruteForce(t, m, []Access[string]{{}, {Kind: Append, Value: "a"}, {Kind: Append, Value: "b"}},
			[]Answer[string]{{}, {Value: "a"}, {Value: "b"}, {Value: "ab"}, {Value: "ba"}, {Value: "aba"}})
	})
	t.Run("Queue with a first value", func(t *testing.T) {
		m := Queue[string]()
		m.Init = func() []string { return []string{"0"} }
		agreeWithBruteForce(t, m, requests, responses)
	})
	t.Run("Queue as a stack", func(t *testing.T) {
		m := Queue[string]()
		step := m.Step
		m.Step = func(state []string, in QueueIn[string], out *QueueOut[string]) ([]string, bool) {
			if in.Enqueue {
				return append([]string{in.Value}, state...), true
			}
			return step(state, in, out)
		}
		agreeWithBruteForce(t, m, requests, responses)
	})
}

// The built-in ReadOnly is wrong for this Step.
func TestStepMayLetAReadChangeTheState(t *testing.T) {
	resetting := Counter()
	step := resetting.Step
	resetting.Step = func(state int64, in CounterIn, out *int64) (int64, bool) {
		next, ok := step(state, in, out)
		if in.Kind == CounterRead {
			next = 0
		}
		return next, ok
	}
	asChoices := resetting
	asChoices.Step = nil
	asChoices.Choices = func(state int64, in CounterIn, out *int64) []int64 {
		if next, ok := resetting.Step(state, in, out); ok {
			return []int64{next}
		}
		return nil
	}
	for seed := range testsize.Seeds(t, 2000, 200_000) {
		rng := rand.New(rand.NewPCG(seed, 23))
		h := randomHistory(rng, resetting, 1+rng.IntN(7), []CounterIn{{}, {Kind: CounterAdd, Delta: 1}}, []int64{0, 1, 2})
		m := []Model[int64, CounterIn, int64]{resetting, asChoices}[rng.IntN(2)]
		if slices.ContainsFunc(h, func(op Operation[CounterIn, int64]) bool { return op.Unknown && op.In.Kind == CounterRead }) {
			m.ReadOnly = nil // as the comment of Model advises
		}
		holds := bruteForce(h, m, realTime(h))
		require.Equal(t, holds, mustLinearizable(t, h, m).Verdict == Holds, "seed %d: %+v", seed, h)
		shrunk, err := Shrink(t.Context(), h, m)
		require.NoError(t, err)
		require.Equal(t, holds, shrunk.Verdict == Holds, "seed %d: %+v", seed, h)
		sequential, err := Sequential(t.Context(), h, m)
		require.NoError(t, err)
		require.Equal(t, bruteForce(h, m, programOrder(h)), sequential.Verdict == Holds, "seed %d: %+v", seed, h)
	}
	for second, want := range map[int64]Verdict{0: Holds, 1: Violated} {
		s, err := NewStream(resetting, StreamConfig{})
		require.NoError(t, err)
		s.Return(s.Invoke(0, CounterIn{Kind: CounterAdd, Delta: 1}), 0)
		s.Return(s.Invoke(0, CounterIn{}), 1)
		s.Return(s.Invoke(0, CounterIn{}), second)
		require.Equal(t, want, s.Result().Verdict)
	}
}

func TestChangedModelsKeepTheShortcutsThatStillHold(t *testing.T) {
	const clients = 30
	var writers regHistory
	var readers History[CounterIn, int64]
	for i := range clients {
		writers = append(writers, regOp{Client: i, In: Access[int]{Kind: Write, Value: i}, Return: time.Second})
		readers = append(readers, Operation[CounterIn, int64]{Client: i, Return: time.Second})
	}
	writers = append(writers, regOp{Client: clients, Out: Answer[int]{Value: 77}, Return: 1})
	readers = append(readers, Operation[CounterIn, int64]{Client: clients, Out: 77, Return: 1})

	// A search of all subsets of the clients would exceed this memory.
	const memory = 1 << 20
	register := Register(0)
	register.Init, register.memory = func() int { return -1 }, memory
	register.Key = func(in Access[int]) string { return "tenant/" + in.Key }
	require.Equal(t, Violated, mustLinearizable(t, writers, register).Verdict)

	counter := Counter()
	step := counter.Step
	counter.Step, counter.memory = func(state int64, in CounterIn, out *int64) (int64, bool) { return step(state, in, out) }, memory
	require.Equal(t, Violated, mustLinearizable(t, readers, counter).Verdict)
}

func TestRegisterWithAWrappedStepNeedsNoSearchIfItHolds(t *testing.T) {
	m, steps := Register(0), 0
	step := m.Step
	m.Step = func(state int, in Access[int], out *Answer[int]) (int, bool) {
		steps++
		return step(state, in, out)
	}
	m.memory = 1 << 20
	for seed := range testsize.Seeds(t, 50, 2000) {
		rng := rand.New(rand.NewPCG(seed, 24))
		h := busy(rng, Register(0), 20, 2000, func(i int) Access[int] {
			return Access[int]{Kind: []AccessKind{Read, Write}[rng.IntN(2)], Value: i + 1}
		}, func(state int, _ Access[int]) Answer[int] { return Answer[int]{Value: state} })
		steps = 0
		require.Equal(t, Holds, mustLinearizable(t, h, m).Verdict, "seed %d", seed)
		require.LessOrEqual(t, steps, len(h), "seed %d", seed)
	}
}
