package crdttest

import (
	"bytes"
	"fmt"
	"reflect"

	"pgregory.net/rapid"
)

// replica is a state with the events that it has merged.
type replica struct {
	state  state
	merged []bool
}

// tester is the common part of testing.T and rapid.T that this package needs.
type tester interface {
	Helper()
	Fatalf(format string, args ...any)
}

// run is one random history.
type run struct {
	t        *rapid.T
	suite    subject
	replicas [len(replicas)]replica
	events   []Event
	deltas   []state
	states   []state // copies of states and deltas at random moments
}

func newRun(t *rapid.T, s subject) *run { return &run{t: t, suite: s, replicas: s.replicas()} }

func (r *run) play(steps int) {
	for range steps {
		at := rapid.IntRange(0, len(replicas)-1).Draw(r.t, "replica")
		switch what := rapid.IntRange(0, 5).Draw(r.t, "step"); {
		case what < 3 || len(r.events) == 0:
			r.operate(at, rapid.IntRange(0, len(r.suite.Ops)-1).Draw(r.t, "op"))
		case what < 5:
			n := rapid.IntRange(0, len(r.events)-1).Draw(r.t, "delta")
			r.replicas[at].state.Merge(r.deltas[n])
			mark(&r.replicas[at].merged, n)
		default:
			from := rapid.IntRange(0, len(replicas)-1).Draw(r.t, "from")
			r.replicas[at].state.Merge(r.replicas[from].state)
			for n, merged := range r.replicas[from].merged {
				if merged {
					mark(&r.replicas[at].merged, n)
				}
			}
		}
		r.states = append(r.states, r.replicas[at].state.Clone())
		r.checkModel(&r.replicas[at])
	}
}

func mark(set *[]bool, n int) {
	for len(*set) <= n {
		*set = append(*set, false)
	}
	(*set)[n] = true
}

// operate makes one operation. It checks that the delta has the same effect on the previous state as the operation.
func (r *run) operate(at, op int) {
	n := len(r.events)
	to := &r.replicas[at]
	before := to.state.Clone()
	delta := r.suite.Ops[op].Do(&to.state, replicas[at], n)
	r.events = append(r.events, Event{n, replicas[at], r.suite.Ops[op].Name, of(r.events, to.merged)})
	r.deltas = append(r.deltas, delta)
	r.states = append(r.states, delta.Clone())
	mark(&to.merged, n)
	before.Merge(delta)
	r.equal("the delta does not have the effect of its operation. Return each change in the delta, and merge each field",
		before, to.state)
}

func (r *run) checkModel(at *replica) {
	r.t.Helper()
	if r.suite.Model == nil {
		return
	}
	if message := r.suite.againstModel(r.events, at.merged, at.state); message != "" {
		r.reject(message)
	}
}

// againstModel returns the message for a state that differs from the model, or "".
func (s subject) againstModel(events []Event, merged []bool, state state) string {
	history := of(events, merged)
	if got, want := s.Value(state), s.Model(history); !reflect.DeepEqual(got, want) {
		return fmt.Sprintf("an operation or Merge disagrees with Suite.Model: the value is %v, by the model %v\n%s", got, want, describe(history))
	}
	return ""
}

// of returns the merged events.
func of(events []Event, merged []bool) (history []Event) {
	for n, e := range events {
		if n < len(merged) && merged[n] {
			history = append(history, e)
		}
	}
	return history
}

func describe(history []Event) string {
	var b bytes.Buffer
	for _, e := range history {
		fmt.Fprintf(&b, "  %d: %s at %s, which had merged", e.N, e.Op, e.By)
		for _, p := range e.Past {
			fmt.Fprintf(&b, " %d", p.N)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// equal fails the test unless two states have the same encoding.
func (r *run) equal(mistake string, a, b state) {
	r.t.Helper()
	if message := r.compare(mistake, a, b); message != "" {
		r.reject(message)
	}
}

// compare returns the message for two states with different encodings, or "".
func (r *run) compare(mistake string, a, b state) string {
	r.t.Helper()
	x, y := encode(r.t, a), encode(r.t, b)
	if bytes.Equal(x, y) {
		return ""
	}
	requireOneEncoding(r.t, a)
	requireOneEncoding(r.t, b)
	return fmt.Sprintf("%s.\nThese states must be equal, and so must their encodings: %v and %v\n%x\n%x\n%s",
		mistake, r.suite.Value(a), r.suite.Value(b), x, y, describe(r.events))
}

// reject fails the test. A wrong Merge makes most checks fail, so a broken law of Merge takes the place of the message.
func (r *run) reject(message string) {
	r.t.Helper()
	for _, a := range r.states {
		for _, b := range r.states {
			if law := r.brokenLaw(a, b, r.states[len(r.states)-1]); law != "" {
				r.t.Fatalf("%s", law)
			}
		}
	}
	r.t.Fatalf("%s", message)
}

func encode(t tester, s state) []byte {
	t.Helper()
	b, err := s.AppendBinary(nil)
	if err != nil {
		t.Fatalf("encoding: %v", err)
	}
	return b
}

func join(states ...state) state {
	s := states[0].zero()
	for _, o := range states {
		s.Merge(o)
	}
	return s
}
