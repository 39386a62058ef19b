package explore_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// bell is a core that rings at its peer, and answers a question by the last ring.
type bell struct {
	coterie.Outbox
	peer  coterie.NodeID
	heard int
	last  string
}

func (b *bell) Replay([]byte) error  { return nil }
func (b *bell) Tick(time.Time)       {}
func (b *bell) Ready() coterie.Ready { return b.Take() }
func (b *bell) Step(_ time.Time, _ coterie.NodeID, payload []byte) error {
	switch b.heard++; string(payload) {
	case "ask":
		b.Send(b.peer, []byte("last: "+b.last))
	case "panic":
		panic("no such bell")
	default:
		b.last = string(payload)
	}
	return nil
}

// bells is a model in which each node rings its tunes at the other.
func bells(a, b []string) explore.Model[int] {
	m := explore.Model[int]{
		Nodes: []coterie.NodeID{"a", "b"},
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			return &bell{peer: map[coterie.NodeID]coterie.NodeID{"a": "b", "b": "a"}[id]}
		},
		View:   func(core coterie.Core, _ int, _ []any) int { return core.(*bell).heard },
		Always: func([]int) error { return nil },
	}
	for id, tunes := range map[coterie.NodeID][]string{"a": a, "b": b} {
		for _, tune := range tunes {
			m.Calls = append(m.Calls, explore.Call{Node: id, Name: tune, Do: func(_ time.Time, core coterie.Core) bool {
				core.(*bell).Send(core.(*bell).peer, []byte(tune))
				return true
			}})
		}
	}
	return m
}

func Example() {
	model := bells([]string{"ding"}, []string{"dong"})
	result, err := explore.Check(model)
	fmt.Println(result, err)

	model.Always = func(heard []int) error {
		if heard[0] > 0 && heard[1] > 0 {
			return errors.New("both have heard a bell")
		}
		return nil
	}
	_, err = explore.Check(model)
	if v, ok := errors.AsType[*explore.ViolationError](err); ok {
		fmt.Println(v.Steps, "steps:", v.Err)
	}
	// Output:
	// 9 states, complete <nil>
	// 4 steps: both have heard a bell
}

func TestViolationsCanBeReplayedAndDrawn(t *testing.T) {
	model := bells([]string{"ding"}, []string{"panic"})
	_, err := explore.Check(model)
	var v *explore.ViolationError
	require.ErrorAs(t, err, &v)
	require.ErrorContains(t, err, "no such bell")
	require.Equal(t, 2, v.Steps)
	require.ErrorContains(t, explore.Replay(model, v.Run), "no such bell")
	require.NoError(t, explore.Replay(bells([]string{"ding"}, nil), v.Run))
	require.ErrorContains(t, explore.Replay(model, "ring"), "not a step")
	require.NoError(t, v.WriteDiagram(filepath.Join(t.TempDir(), "run.html")))
}

func TestIgnoredFieldThatDecidesIsFound(t *testing.T) {
	model := bells([]string{"ding", "dong", "ask"}, nil)
	_, err := explore.Check(model)
	require.NoError(t, err)
	model.Ignore = []string{"bell.last"}
	_, err = explore.Check(model)
	require.ErrorContains(t, err, "bell.last")
	model.Ignore = []string{"bell.lost"}
	_, err = explore.Check(model)
	require.ErrorContains(t, err, "no Core has: bell.lost")
}

func TestCoreThatIsNotDeterministicIsReported(t *testing.T) {
	model, n := bells([]string{"ding", "dong"}, nil), 0
	model.Calls[0].Do = func(_ time.Time, core coterie.Core) bool {
		n++
		core.(*bell).Send("b", []byte(fmt.Sprint(n)))
		return true
	}
	_, err := explore.Check(model)
	require.ErrorContains(t, err, "not deterministic")
	require.ErrorContains(t, err, "call ding")
}

func TestLimitsEndARunAsIncomplete(t *testing.T) {
	model := bells([]string{"ding", "dong"}, []string{"ding", "dong"})
	model.MaxDepth = 2
	result, err := explore.Check(model)
	require.NoError(t, err)
	require.False(t, result.Complete())
	require.Contains(t, result.String(), "incomplete: MaxDepth is 2, at depth 2")
	model.Sometimes = func(heard []int) bool { return heard[0] == 2 }
	_, err = explore.Check(model)
	require.ErrorContains(t, err, "Model.Sometimes")
	model.MaxDepth = 0
	_, err = explore.Check(model)
	require.NoError(t, err)
}

func TestModelIsChecked(t *testing.T) {
	_, err := explore.Check(explore.Model[int]{MaxDepth: -1})
	for _, field := range []string{"Nodes", "New", "Calls", "View", "Always", "MaxDepth"} {
		require.ErrorContains(t, err, "Model."+field)
	}
	model := bells([]string{"ding"}, nil)
	model.Nodes = model.Nodes[1:]
	_, err = explore.Check(model)
	require.ErrorContains(t, err, `Calls[0].Node "a" is not in Nodes`)
}

// deafBell ignores every ring after the first.
type deafBell struct{ *bell }

func (b deafBell) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if b.heard > 0 {
		return nil
	}
	return b.bell.Step(now, from, payload)
}

func TestSkippedDeliveriesHideNoView(t *testing.T) {
	explored := func(finally func([]string) error) (views map[string]bool, states int) {
		views = map[string]bool{}
		loud := bells([]string{"ding", "ask", "dong"}, []string{"ping", "pong"})
		model := explore.Model[string]{
			Nodes: loud.Nodes, Crashes: 1, Finally: finally,
			New:    func(id coterie.NodeID, n uint64) coterie.Core { return deafBell{loud.New(id, n).(*bell)} },
			View:   func(core coterie.Core, _ string, _ []any) string { return core.(deafBell).last },
			Always: func(last []string) error { views[fmt.Sprintf("%q", last)] = true; return nil },
		}
		for _, call := range loud.Calls {
			ring := call.Do
			call.Do = func(now time.Time, core coterie.Core) bool { return ring(now, core.(deafBell).bell) }
			model.Calls = append(model.Calls, call)
		}
		return views, explore.Run(t, model).States
	}
	all, many := explored(func([]string) error { return nil })
	reduced, few := explored(nil)
	require.Equal(t, all, reduced)
	require.Less(t, few, many)
}
