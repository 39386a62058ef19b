package consistency

import (
	"slices"
	"strings"
)

// foreseeAppends changes the Step of a KV for the search of one key. Values grow by appends, so n appends in progress
// at once lead to n! states. Two facts about the responses leave few of them:
//
//   - A state from which no observed value can grow is unlike all others, but nobody can tell it from another one of the
//     same kind. All of them become the state unseen.
//   - Without a write, a state can only grow towards the longest value that was read, and beyond it.
func foreseeAppends(h History[Access[string], Answer[string]], ops []int32, m *Model[string, Access[string], Answer[string]]) {
	var observed []string // the values with which the responses compare the state
	appends, overwrites, longest := false, false, ""
	for _, i := range ops {
		op := &h[i]
		switch op.In.Kind {
		case Read:
			if !op.Unknown {
				observed = append(observed, op.Out.Value)
				if len(op.Out.Value) > len(longest) {
					longest = op.Out.Value
				}
			}
		case CompareAndSet:
			observed = append(observed, op.In.Old)
			overwrites = true
		case Write:
			overwrites = true
		case Append:
			appends = true
		}
	}
	if !appends {
		return
	}
	slices.Sort(observed)
	observed = slices.Compact(observed)
	grows := func(state string) bool { // into an observed value
		i, _ := slices.BinarySearch(observed, state)
		return i < len(observed) && strings.HasPrefix(observed[i], state)
	}
	unseen := "(a value that was never read)"
	for grows(unseen) {
		unseen += "!"
	}
	if !overwrites {
		m.last = func(state string) bool { return state == unseen }
	}
	step := m.Step
	m.Step = func(state string, in Access[string], out *Answer[string]) (string, bool) {
		next, ok := step(state, in, out)
		switch {
		case !ok || grows(next):
			return next, ok
		case !overwrites && !strings.HasPrefix(next, longest) && state != unseen:
			return next, false // longest will be read, or was
		}
		return unseen, true
	}
}
