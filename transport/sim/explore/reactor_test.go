package explore_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// reactor is a Core that passes each input to a function of the test: "start", "timer", "call" or a payload.
type reactor struct {
	coterie.Outbox
	id, peer        coterie.NodeID
	started, called bool
	shown           string // the view
	react           func(r *reactor, now time.Time, input string)
}

func (*reactor) Replay([]byte) error    { return nil }
func (r *reactor) Ready() coterie.Ready { return r.Take() }
func (r *reactor) tell(payload string)  { r.Send(r.peer, []byte(payload)) }

func (r *reactor) Step(now time.Time, _ coterie.NodeID, payload []byte) error {
	r.react(r, now, string(payload))
	return nil
}

func (r *reactor) Tick(now time.Time) {
	input := "timer"
	if !r.started {
		input, r.started = "start", true
	}
	r.react(r, now, input)
}

// reactors is a model of the nodes a and b, in which each caller makes one call. No node may show "bad".
func reactors(react func(r *reactor, now time.Time, input string), callers ...coterie.NodeID) explore.Model[string] {
	m := explore.Model[string]{
		Nodes: toyIDs[:2], Ignore: []string{"reactor.react"},
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			return &reactor{id: id, peer: toyIDs[1-slices.Index(toyIDs, id)], react: react}
		},
		View:   func(core coterie.Core, _ string, _ []any) string { return core.(*reactor).shown },
		Always: nobodyShows("bad"),
	}
	for _, id := range callers {
		m.Calls = append(m.Calls, explore.Call{Node: id, Name: "call", Do: func(now time.Time, core coterie.Core) bool {
			core.(*reactor).called = true
			react(core.(*reactor), now, "call")
			return true
		}})
	}
	return m
}

func nobodyShows(view string) func([]string) error {
	return func(views []string) error {
		if slices.Contains(views, view) {
			return errUnwanted
		}
		return nil
	}
}

func TestLastStepThatIsNotDeterministicIsReported(t *testing.T) {
	steps := 0
	result, err := explore.Check(reactors(func(r *reactor, _ time.Time, input string) {
		switch input {
		case "call":
			r.tell("elect")
		case "elect":
			steps++
			r.shown = fmt.Sprint(steps%8 == 0) // as rare as the second order of a loop over a small map
		}
	}, "a"))
	require.ErrorContains(t, err, `the core of b is not deterministic: two replays differ after this input: message from a, "elect"`)
	require.False(t, result.Complete())
}

func TestScriptRejectsAnUnknownNode(t *testing.T) {
	for step, script := range map[string]func(*explore.Script){
		"Deliver": func(s *explore.Script) { s.Deliver("a", "B") },
		"Pass":    func(s *explore.Script) { s.Pass("B", "a") },
		"Lose":    func(s *explore.Script) { s.Lose("B") },
		"Crash":   func(s *explore.Script) { s.Crash("B") },
	} {
		m := reactors(func(*reactor, time.Time, string) {}, "a")
		m.Begin = script
		_, err := explore.Check(m)
		require.EqualError(t, err, "explore: Model.Begin: "+step+`("B"): no such node`)
	}
}

// Node b gets the messages 1 and 2 in any order. No field of its Core shows the order.
func TestTimeOfTheTimerIsCompared(t *testing.T) {
	for _, last := range []string{"1", "2"} {
		m := reactors(func(r *reactor, now time.Time, input string) {
			switch input {
			case "call":
				r.tell("1")
				r.tell("2")
			case "1", "2":
				r.shown += "+"
				r.Wake(now.Add(time.Duration(input[0]-'0') * time.Second))
			case "timer":
				r.shown += fmt.Sprint(now.Second())
			}
		}, "a")
		m.Timers, m.Late, m.Always = 1, func(_, _ coterie.NodeID, _ []byte) bool { return false }, nobodyShows("++"+last)
		violated(t, m)
	}
}

// The reduced search lets node a act first, so it never shows a message to a node a that has not made its call.
func TestAsymmetryInARunThatIsLeftOutHidesNoViolation(t *testing.T) {
	for name, deviate := range map[string]func(r *reactor, now time.Time){
		"a message": func(r *reactor, _ time.Time) { r.tell("timer") },
		"a timer":   func(r *reactor, now time.Time) { r.Wake(now.Add(time.Second)) },
		"a view":    func(r *reactor, _ time.Time) { r.shown = "bad" },
	} {
		t.Run(name, func(t *testing.T) {
			m := reactors(func(r *reactor, now time.Time, input string) {
				switch {
				case input == "call":
					r.shown = ""
					r.tell("hello")
				case input == "hello" && r.id == "a" && !r.called:
					deviate(r, now)
				case input == "timer":
					r.shown = "bad"
				}
			}, "a", "b")
			m.Symmetric, m.Timers = true, 1
			violated(t, m)
		})
	}
}

func TestNodeThatAnswersWithoutAChangeHasActed(t *testing.T) {
	m := reactors(func(r *reactor, _ time.Time, input string) {
		switch input {
		case "start":
			r.tell("ask")
		case "ask":
			r.tell("answer")
		case "answer":
			r.shown = "bad"
		}
	})
	m.Symmetric, m.Calls = true, []explore.Call{{Node: "a", Do: func(time.Time, coterie.Core) bool { return false }}}
	violated(t, m)
}

// No later input replays a step that leads to a known state, or the start of a node that gets no input.
func TestResponseOrStartThatIsNotDeterministicIsReported(t *testing.T) {
	for _, random := range []string{"ask", "start"} {
		steps := 0
		_, err := explore.Check(reactors(func(r *reactor, _ time.Time, input string) {
			if input == "call" && random == "ask" {
				r.tell("ask")
			} else if input == random && r.id == "b" {
				steps++
				r.tell(fmt.Sprint(steps%8 == 0))
			}
		}, "a"))
		require.ErrorContains(t, err, "the core of b is not deterministic", random)
	}
}
