package consistency

import (
	"cmp"
	"slices"
	"time"
)

// guessRegisterOrder returns the order that explains a linearizable register with unique writes: each write is followed by
// its reads. These groups are sorted by their first return or their last call, whichever is earlier. For any other
// history the order is only a guess.
func guessRegisterOrder[V comparable](h History[Access[V], Answer[V]], ops []int32) []int32 {
	type group struct {
		ops           []int32
		finish, start time.Duration // the first return and the last call
	}
	var groups []*group
	byValue := make(map[V]*group)
	for _, i := range ops {
		if op := &h[i]; op.In.Kind != Read {
			g := &group{ops: []int32{i}, finish: op.Return, start: op.Call}
			if op.Unknown {
				g.finish = never
			}
			groups = append(groups, g)
			byValue[op.In.Value] = g
		}
	}
	var order []int32 // begins with the reads of the initial value
	for _, i := range ops {
		op := &h[i]
		if op.In.Kind != Read || op.Unknown {
			continue
		}
		g := byValue[op.Out.Value]
		if g == nil {
			order = append(order, i)
			continue
		}
		g.ops = append(g.ops, i)
		g.finish = min(g.finish, op.Return)
		g.start = max(g.start, op.Call)
	}
	slices.SortStableFunc(groups, func(a, b *group) int {
		return cmp.Or(cmp.Compare(min(a.finish, a.start), min(b.finish, b.start)), cmp.Compare(a.start, b.start))
	})
	for _, g := range groups {
		if g.finish != never { // a write of unknown outcome that nobody has read need not have happened
			order = append(order, g.ops...)
		}
	}
	return order
}

// explains reports whether an order keeps the order of real time, and is right by the model's own Step.
// The order must have each operation with a response.
func (m *Model[S, In, Out]) explains(h History[In, Out], order []int32) bool {
	state, lastCall := m.Init(), always
	for _, i := range order {
		op := &h[i]
		lastCall = max(lastCall, op.Call)
		if !op.Unknown && op.Return < lastCall {
			return false
		}
		var ok bool
		if state, ok = m.Step(state, op.In, op.out()); !ok {
			return false
		}
	}
	return true
}
