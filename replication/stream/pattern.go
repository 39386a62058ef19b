package stream

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
)

// Pattern finds steps among the events of each key. Other events may stand between two steps.
//
// A Pattern sees events when the watermark passes them, in the order of their times. Equal times are ordered by source,
// and then by arrival. An event behind the watermark of its source is late. A match is reported at its last event.
// If several matches end there, the match with the oldest first event wins.
type Pattern[T any, K comparable] struct {
	Steps  Step[T]           // required
	Within time.Duration     // all events of a match are less than this time after its first event; required
	Time   func(T) time.Time // required
	Key    func(T) K         // required
	// Overlap lets matches share events. Each event still begins at most one match.
	Overlap bool

	Wait, Idle, Skip, MaxAhead time.Duration               // as in Window
	FollowDropped              bool                        // as in Window
	OnLate                     func(event T, reason error) // as in Window
	MaxKeys                    int                         // bounds the keys with stored events; default 1 million
	// MaxPartial bounds the stored events of one key; default 100,000. An event that passes a test is stored until the
	// watermark passes it. While its key has a partial match, it may stay for Within. A Not cannot see a rejected event.
	// A Task counts and logs the events beyond this limit, and goes on. It stops, as for MaxKeys, if most of the key's events
	// wait for a source that is a minute behind.
	MaxPartial int
}

// Match is one occurrence of a Pattern.
type Match[T any, K comparable] struct {
	Start, End time.Time // the times of the first and the last event, in UTC; after a final Not, End is Start plus Within
	Key        K
	Events     []T // in the order of their times
}

// Over runs a new [Operator] in each loop, as [Window.Over] does.
func (p Pattern[T, K]) Over(events iter.Seq2[T, error]) iter.Seq2[Match[T, K], error] {
	return over(p.Open, events)
}

// On runs the pattern in a Task, which saves its state under the name.
func (p Pattern[T, K]) On(events *Flow[T], name string) *Flow[Match[T, K]] {
	return attach(events, name, p.Open)
}

// Open returns an Operator with an empty state. The error names each wrong field.
func (p Pattern[T, K]) Open() (*Operator[T, Match[T, K]], error) {
	v := valid.New("stream: Pattern.")
	o := newOperator[T, Match[T, K]](v, p.Time, p.OnLate, p.Wait, p.Idle, p.Skip, p.MaxAhead)
	o.watermark.followsDropped = p.FollowDropped
	a := &automaton[T]{states: []state{{final: true}}}
	a.start = a.begin(p.Steps, 0)
	v.Require(a.fault == "", "Steps %s", a.fault)
	checkDuration(v, "Within", p.Within, 1)
	v.Require(p.Key != nil, "Key is required")
	v.Refuse(p.MaxKeys < 0, "MaxKeys is negative")
	v.Refuse(p.MaxPartial < 0, "MaxPartial is negative")
	if err := v.Err(); err != nil {
		return nil, err
	}
	p.MaxKeys, p.MaxPartial = cmp.Or(p.MaxKeys, 1_000_000), cmp.Or(p.MaxPartial, 100_000)
	o.newEngine = func(o *Operator[T, Match[T, K]]) engine[T] { return newMatcher(p, a, o) }
	o.engine = o.newEngine(o)
	return o, nil
}

// Step is a part of a Pattern. A pattern has at most 64 tests and 256 states. A step for one event takes one state, and
// [All] of n such steps takes over 2^n. To count to higher numbers, use a sliding [Window].
type Step[T any] struct {
	// build adds states that lead to the state next, and returns the first of them.
	build func(a *automaton[T], next int) int
}

// Is matches one event that passes the test.
func Is[T any](test func(T) bool) Step[T] {
	return Step[T]{func(a *automaton[T], next int) int { return a.add(state{edges: []edge{{a.bit(&test), next}}}) }}
}

// Not forbids events that pass the test, between the events of the steps before and after it. At the end of a pattern it
// matches when the watermark passes Within, or the input ends. It must follow another step, and must not stand in [All].
func Not[T any](test func(T) bool) Step[T] {
	return Step[T]{func(a *automaton[T], next int) int {
		s := a.states[next]
		s.forbids |= a.bit(&test)
		return a.add(s)
	}}
}

// Seq matches the steps one after another.
func Seq[T any](steps ...Step[T]) Step[T] {
	return Step[T]{func(a *automaton[T], next int) int {
		a.reject(len(steps) == 0, "has an empty Seq, or Times below 1")
		for _, step := range slices.Backward(steps) {
			next = a.build(step, next)
		}
		return next
	}}
}

// Times matches a step n times.
func Times[T any](n int, step Step[T]) Step[T] {
	return Seq(slices.Repeat([]Step[T]{step}, min(max(n, 0), maxStates))...)
}

// Any matches one of the steps.
func Any[T any](steps ...Step[T]) Step[T] {
	return Step[T]{func(a *automaton[T], next int) int {
		a.reject(len(steps) == 0, "has an empty Any")
		var s state
		for _, step := range steps {
			first := a.begin(step, next)
			s.edges = append(s.edges, a.states[first].edges...)
		}
		return a.add(s)
	}}
}

// All matches each of the steps, in any order. Their events may alternate, but an event serves only one step.
func All[T any](steps ...Step[T]) Step[T] {
	return Step[T]{func(a *automaton[T], next int) int {
		a.reject(len(steps) == 0, "has an empty All")
		var firsts []byte
		for _, step := range steps {
			firsts = append(firsts, byte(a.build(step, 0)))
		}
		return a.product(firsts, map[string]int{string(make([]byte, len(steps))): next})
	}}
}

const maxStates = 256

// automaton is a nondeterministic automaton. Each edge leads to a lower state, and state 0 is a complete match.
type automaton[T any] struct {
	tests  []*func(T) bool // each test has one bit in a set of tests
	states []state
	start  int
	fault  string
}

type state struct {
	edges   []edge
	forbids uint64 // no event that passes one of these tests may be skipped
	final   bool   // the match needs no further event
}

type edge struct {
	test uint64
	to   int
}

func (a *automaton[T]) reject(bad bool, fault string) bool {
	if bad {
		a.fault = cmp.Or(a.fault, fault)
	}
	return a.fault != ""
}

func (a *automaton[T]) build(step Step[T], next int) int {
	if a.reject(step.build == nil, "is required, and must hold no zero Step") {
		return 0
	}
	return step.build(a, next)
}

func (a *automaton[T]) begin(step Step[T], next int) int {
	first := a.build(step, next)
	a.reject(a.states[first].forbids != 0, "has a Not that follows no step")
	return first
}

func (a *automaton[T]) add(s state) int {
	if a.reject(len(a.states) == maxStates, "needs over 256 states") {
		return 0
	}
	a.states = append(a.states, s)
	return len(a.states) - 1
}

func (a *automaton[T]) bit(test *func(T) bool) uint64 {
	if !slices.Contains(a.tests, test) {
		a.tests = append(a.tests, test)
	}
	a.reject(*test == nil, "has a nil test")
	a.reject(len(a.tests) > 64, "has over 64 tests")
	return 1 << slices.Index(a.tests, test)
}

// product returns the state in which the parts of an All are in the given states.
func (a *automaton[T]) product(parts []byte, known map[string]int) int {
	if s, ok := known[string(parts)]; ok || a.fault != "" {
		return s
	}
	var s state
	for i, part := range parts {
		a.reject(a.states[part].forbids != 0, "has a Not in an All")
		for _, e := range a.states[part].edges {
			parts[i] = byte(e.to)
			s.edges = append(s.edges, edge{e.test, a.product(parts, known)})
		}
		parts[i] = part
	}
	known[string(parts)] = a.add(s)
	return known[string(parts)]
}
