package consistency

import (
	"reflect"
	"slices"
)

// A model of this package brings shortcuts that were written for its own Step and Key. Users may replace any exported
// field of such a model. This file keeps the verdicts right after that.

// origin identifies the functions with which this package made a model. It is zero for a user's own model.
//
// Go cannot compare functions, so origin holds their code addresses. All closures of one function literal may share an address.
// So a shortcut or a ReadOnly must be right for every value that the built-in Step or Key can capture.
// For example, a user may give a Mutex the Step of a LeasedMutex.
type origin struct{ step, key, readOnly uintptr }

func (m *Model[S, In, Out]) functions() origin {
	code := func(f any) uintptr { return reflect.ValueOf(f).Pointer() }
	return origin{step: code(m.Step), key: code(m.Key), readOnly: code(m.ReadOnly)}
}

// builtIn ties the shortcuts of a model to its current functions. Each constructor of a model ends with it.
func builtIn[S, In, Out any](m Model[S, In, Out]) Model[S, In, Out] {
	m.origin = m.functions()
	return m
}

// adaptToChanges removes the shortcuts that may be wrong for the functions of the user.
// A changed Init needs nothing, because each shortcut calls Init.
func (m *Model[S, In, Out]) adaptToChanges() {
	now := m.functions()
	if now.step != m.origin.step {
		m.decide, m.foresee = m.decideByGuess, nil
	}
	if now.step != m.origin.step || now.key != m.origin.key {
		m.clusters, m.refute = nil, nil // these two split a history by Access.Key
	}
	if now.step != m.origin.step && m.ReadOnly != nil && now.readOnly == m.origin.readOnly {
		m.watchReadOnly()
	}
}

// decideByGuess is the Model.decide for a changed Step. A wrong guess proves nothing, so it never finds a violation.
// The times of operations that touch do not show their order.
func (m *Model[S, In, Out]) decideByGuess(h History[In, Out], ops []int32, _ S) (finding, bool) {
	holds := m.guess != nil && m.Step != nil && !touches(h, ops) && m.explains(h, m.guess(h, ops))
	return finding{verdict: Holds}, holds
}

// watchReadOnly keeps the built-in ReadOnly until the user's Step changes a state for a read-only operation.
// Most changes of Step leave the reads alone, and a search without ReadOnly is exponential in the concurrent reads.
func (m *Model[S, In, Out]) watchReadOnly() {
	readOnly, step, choices := m.ReadOnly, m.Step, m.Choices
	m.ReadOnly = func(in In, out *Out) bool { return !m.readsWrite && readOnly(in, out) }
	watch := func(state S, in In, out *Out, next ...S) {
		differs := func(s S) bool { return !m.Equal(s, state) }
		if m.ReadOnly(in, out) && slices.ContainsFunc(next, differs) {
			m.readsWrite = true
		}
	}
	if step == nil {
		m.Choices = func(state S, in In, out *Out) []S {
			next := choices(state, in, out)
			watch(state, in, out, next...)
			return next
		}
		return
	}
	m.Step = func(state S, in In, out *Out) (S, bool) {
		next, ok := step(state, in, out)
		if ok {
			watch(state, in, out, next)
		}
		return next, ok
	}
}
