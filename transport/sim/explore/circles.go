package explore

import (
	"errors"
	"fmt"
	"slices"
)

// checkCircles returns an error for a state from which messages circle forever, while Finally fails. The search has not
// asked Finally there, because no run ends. That is not a ViolationError: a timer beyond the budget might end the circle.
// It adds the views that excuse a circle to x.ends.
func (x *search) checkCircles() error {
	fails := func(at *state) error {
		views := x.viewsOf(at)
		err := x.finally(views[:len(x.nodes)])
		if err == nil {
			x.ends[views] = nil
		}
		return err
	}
	good := make([]bool, x.seen.n)
	x.markReaching(good, x.quiet)
	x.markReaching(good, func(at *state) bool { return fails(at) == nil }) // a token may circle after the work is done
	i := slices.Index(good, false)
	if i < 0 {
		return nil
	}
	at := x.seen.at(i)
	err := x.violationAfter(i, fails(&at))
	if v, ok := errors.AsType[*ViolationError](err); ok {
		return fmt.Errorf("explore: after %d steps, messages circle forever and Model.Finally never holds: %w\n%s"+
			"no timer fires beyond Model.Timers while messages circle; if a retry ends the circle, let each round wait for a timer",
			v.Steps, v.Err, v.Text)
	}
	return err
}

// markReaching marks each state from which steps without faults lead to a goal, or to a marked state.
// Most steps lead to a later state, so a few passes from the last state backwards are enough.
func (x *search) markReaching(marked []bool, goal func(*state) bool) {
	for more := true; more; {
		more = false
		for i := len(marked) - 1; i >= 0; i-- {
			if marked[i] {
				continue
			}
			if at := x.seen.at(i); goal(&at) || x.leadsTo(marked, &at) {
				marked[i], more = true, true
			}
		}
	}
}

// leadsTo reports whether a step without a fault leads to a marked state.
func (x *search) leadsTo(marked []bool, at *state) bool {
	for node, m := range x.successors(at) {
		if m.cost&anyFault == 0 {
			next := x.after(at, node, m)
			if i, _, _ := x.seen.find(&next); marked[i] {
				return true
			}
		}
	}
	return false
}
