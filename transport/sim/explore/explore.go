package explore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Result says how much was explored.
type Result struct {
	States      int    // different states of the run
	Transitions int    // steps between them
	Steps       int    // inputs that Cores got; all other transitions were looked up
	Depth       int    // steps from the beginning to the last state
	Bytes       int64  // memory in use at the end, as estimated
	Limit       string // the limit that ended the exploration; empty if it is complete
	// Funcs names the fields that held a func and are missing from Model.Ignore, as "Type.field, Type.field". The search
	// cannot compare the variables that a func has captured. The result holds if these variables decide nothing of their own.
	Funcs string
}

// endedByError is the Limit of a Result that comes with an error. Such a Result proves nothing.
const endedByError = "ended by an error"

// Complete reports whether every run of the model was explored without an error.
func (r Result) Complete() bool { return r.Limit == "" }

// String returns "363820 states, complete", or the limit and the depth that were reached. It also names the Funcs.
func (r Result) String() string {
	text := fmt.Sprintf("%d states, complete", r.States)
	if !r.Complete() {
		text = fmt.Sprintf("%d states, incomplete: %s, at depth %d", r.States, r.Limit, r.Depth)
	}
	if r.Funcs != "" {
		text += "; funcs not compared: " + r.Funcs
	}
	return text
}

// search explores breadth first, so that the first violation is a shortest one.
type search struct {
	*space
	seen     states
	first    *walk           // the run to state 0: the starts and the script
	openings []opening       // by the number of a first state
	equals   []int           // the nodes that act in their order while they are fresh
	judged   map[state]bool  // the combinations of views that Always has seen
	ends     map[state]error // the results of Finally, by combination of views
	reached  bool            // Sometimes held
	result   Result
	next     []successor // the successors of the state that is being expanded
}

// opening is the first start of each node.
type opening [maxNodes]move

// successor is a state with the step that leads to it.
type successor struct {
	state state
	node  int
	move  move
}

// Check explores a model. The error is a *ViolationError, or says what is wrong with the model. The Result counts what was
// explored until then. An incomplete Result is not an error: ask Result.Complete.
func Check[V comparable](model Model[V]) (Result, error) {
	if err := model.validate(); err != nil {
		return Result{Limit: endedByError}, err
	}
	x := newSearch(model.spec())
	err := x.run()
	if errors.Is(err, errAsymmetric) {
		model.Symmetric = false
		return Check(model)
	}
	if err != nil && x.result.Complete() {
		x.result.Limit = endedByError
	}
	x.result.Funcs = x.print.unseen()
	return x.result, err
}

func newSearch(s spec) *search {
	width := len(s.nodes) + 1 + b2i(s.retries > 0)
	return &search{space: newSpace(s), seen: *newStates(width), judged: map[state]bool{}, ends: map[state]error{}}
}

func (x *search) run() error {
	var err error
	if x.first, err = x.begin(x.plainOpening()); err != nil {
		return err
	}
	x.seen.add(&x.first.at, 0)
	x.openings, x.equals = []opening{x.first.opening}, x.interchangeable()
	if err := x.open(0, x.first.opening, 0); err != nil {
		return err
	}
	if err := x.explore(); err != nil {
		return err
	}
	complete := x.result.Complete()
	deep := complete || x.maxDepth > 0 && x.result.Depth == x.maxDepth // all runs up to a depth were visited
	if deep {
		err = x.checkSymmetry()
	}
	if err := cmp.Or(err, x.print.rejection); err != nil {
		return err
	}
	if err := x.audit(); err != nil {
		return err
	}
	switch names := x.print.unmet(); {
	case deep && x.sometimes != nil && !x.reached:
		return fmt.Errorf("explore: Model.Sometimes held in none of %d states: the model does too little", x.result.States)
	case complete && !x.safetyOnly && len(x.ends) == 0:
		return fmt.Errorf("explore: Model.Finally was never asked: no run ends, for each of the %d states has a next step", x.result.States)
	case complete && len(names) > 0:
		return fmt.Errorf("explore: Model.Ignore or Times names fields that no Core has: %s", strings.Join(names, ", "))
	case complete && !x.safetyOnly:
		ends := len(x.ends)
		if err := x.checkCircles(); err != nil || len(x.ends) == ends {
			return err
		}
		return x.checkSymmetry() // Finally must accept the new views under other names too
	}
	return nil
}

// plainOpening starts each node without a crash.
func (x *search) plainOpening() (o opening) {
	for node := range x.nodes {
		o[node] = x.move(x.boot(lasting{node: node, incarnation: 1}), 0, move{})
	}
	return o
}

// open adds the first states in which crashes interrupt the first starts of the nodes from a given one on.
func (x *search) open(from int, o opening, spent uint32) error {
	for node := from; node < len(x.nodes); node++ {
		for _, n := range x.effects[o[node].effect].interrupted {
			other := o
			if other[node] = x.move(n, 0, move{}); !x.affords(spent, other[node].cost) {
				continue
			}
			w, err := x.begin(other)
			if err != nil {
				return err
			}
			if x.seen.add(&w.at, x.seen.n) {
				x.openings = append(x.openings, other)
			}
			if err := x.open(node+1, other, spent+other[node].cost); err != nil {
				return err
			}
		}
	}
	return nil
}

// explore takes the states in the order in which they were found, and adds those that follow.
func (x *search) explore() error {
	level := x.seen.n // the first state of the next depth
	defer func() { x.result.States, x.result.Steps, x.result.Bytes = x.seen.n, x.steps, x.bytes+x.seen.bytes() }()
	for i := 0; i < x.seen.n; i++ {
		if i == level {
			x.result.Depth++
			level = x.seen.n
		}
		if x.result.Limit = x.limit(); x.result.Limit != "" {
			return nil
		}
		if err := x.expand(i); err != nil || x.print.rejection != nil {
			return cmp.Or(x.print.rejection, err)
		}
	}
	return nil
}

func (x *search) limit() string {
	switch {
	case x.maxDepth > 0 && x.result.Depth == x.maxDepth:
		return fmt.Sprintf("MaxDepth is %d", x.maxDepth)
	case x.seen.n >= x.maxStates:
		return fmt.Sprintf("MaxStates is %d", x.maxStates)
	case x.bytes+x.seen.bytes() > x.maxBytes:
		return fmt.Sprintf("MaxBytes is %d", x.maxBytes)
	}
	return ""
}

func (x *search) expand(i int) error {
	at := x.seen.at(i)
	x.next = x.next[:0]
	for node, m := range x.successors(&at) {
		x.result.Transitions++
		if m.cell == none {
			return x.violationAfter(i, x.effects[m.effect].err, step{node: node, move: m})
		}
		x.next = append(x.next, successor{x.after(&at, node, m), node, m})
	}
	x.seen.prefetch(x.next)
	for n := range x.next {
		next := &x.next[n]
		if !x.seen.add(&next.state, i) || !next.move.newView {
			continue
		}
		if err := x.judge(x.viewsOf(&next.state)); err != nil {
			return x.violationAfter(i, err, step{node: next.node, move: next.move})
		}
	}
	if _, err := x.end(&at); err != nil {
		return x.violationAfter(i, err)
	}
	return nil
}

// end asks Finally if no message, call or timer is left. If Finally fails and a retry may still repair a fault, end
// returns the steps of that retry in place of the error.
func (x *search) end(at *state) (retry []step, err error) {
	if x.safetyOnly || !x.quiet(at) {
		return nil, nil
	}
	key := x.viewsOf(at)
	err, asked := x.ends[key]
	if !asked {
		err = x.finally(key[:len(x.nodes)])
		x.ends[key] = err
		x.bytes += 96
	}
	n := len(x.nodes)
	if err == nil || x.retries == 0 || x.losses == 0 && at[n]&(0xff*oneCrash) == 0 {
		return nil, err
	}
	for skipped := range n { // the nodes take turns, so that no timer starves
		turn := int(at[n+1]) + skipped
		c := x.cells[at[turn%n]]
		if !x.locals[c.local].timer {
			continue
		}
		if turn/n >= int(x.retries) {
			return nil, fmt.Errorf("%w (still after %d timers of each node, the limit Model.Retries)", err, x.retries)
		}
		l := lister{space: x.space, from: c, idle: true}
		l.add(plain(inTimer), c.inbox, move{turns: uint8(skipped + 1)})
		for _, m := range l.moves {
			retry = append(retry, step{node: turn % n, move: m})
		}
		return retry, nil
	}
	return nil, err
}

// quiet reports whether no message, call or timer is left. A fault need not happen.
func (x *search) quiet(at *state) bool {
	for node := range x.nodes {
		for _, m := range x.moves(at[node]) {
			if m.cost&anyFault == 0 && x.affords(at[len(x.nodes)], m.cost) {
				return false
			}
		}
	}
	return true
}

// successors yields the steps that the budgets allow.
func (x *search) successors(at *state) func(yield func(int, move) bool) {
	return func(yield func(int, move) bool) {
		spent, waits := at[len(x.nodes)], false
		for node := range x.nodes {
			if x.cells[at[node]].fresh && slices.Contains(x.equals, node) {
				if waits {
					continue // an equal node acts first
				}
				waits = true
			}
			for _, m := range x.moves(at[node]) {
				if (m.cost == 0 || x.affords(spent, m.cost)) && !yield(node, m) {
					return
				}
			}
		}
		if x.retries == 0 {
			return
		}
		retry, _ := x.end(at) // the caller asks for the error itself
		for _, s := range retry {
			if x.affords(spent, s.cost) && !yield(s.node, s.move) {
				return
			}
		}
	}
}

func (x *search) affords(spent, cost uint32) bool {
	sum := func(one uint32) uint32 { return spent/one&0xff + cost/one&0xff }
	return sum(oneCrash) <= x.crashes && sum(oneRepeat) <= x.repeats && sum(oneTimer) <= x.timers && sum(oneLoss) <= x.losses
}

// after returns the state that a step leads to.
func (x *search) after(at *state, node int, m move) state {
	next := *at
	next[node] = m.cell
	for _, p := range x.effects[m.effect].parcels {
		next[p.to] = x.arrive(next[p.to], p.inbox)
	}
	next[len(x.nodes)] += m.cost
	next[len(x.nodes)+1] += uint32(m.turns)
	return next
}

// viewsOf returns the view of each node.
func (x *search) viewsOf(at *state) (views state) {
	for node := range x.nodes {
		views[node] = x.locals[x.cells[at[node]].local].view
	}
	return views
}

// judge asks the invariants, once for each combination of views.
func (x *search) judge(views state) error {
	if x.judged[views] {
		return nil
	}
	x.judged[views] = true
	x.bytes += 80
	list := slices.Clone(views[:len(x.nodes)])
	if x.sometimes != nil && !x.reached {
		x.reached = x.sometimes(list)
	}
	return x.always(list)
}

// violationAfter returns the violation of the run that leads to a state and goes on with the last steps.
func (x *search) violationAfter(i int, reason error, last ...step) error {
	var steps []step
	for ; x.seen.parent(i) != i; i = x.seen.parent(i) {
		want, from := x.seen.at(i), x.seen.at(x.seen.parent(i))
		for node, m := range x.successors(&from) {
			if m.cell != none && x.after(&from, node, m) == want {
				steps = append(steps, step{node: node, move: m})
				break
			}
		}
	}
	slices.Reverse(steps)
	w := walk{search: x, opening: x.openings[i], script: x.first.script, steps: slices.Concat(x.first.steps, steps, last)}
	return w.violation(reason)
}
