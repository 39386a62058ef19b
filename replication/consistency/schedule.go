package consistency

import (
	"context"
	"fmt"
	"slices"
)

// Schedule lists the reads and writes of committed transactions in the order in which a database executed them.
// Use it to judge a scheduler from the inside. For the responses that clients got, use [ListAppend] or [ReadWrite].
type Schedule []ScheduleStep

// ScheduleStep is one read or write of a [Schedule].
type ScheduleStep struct {
	Txn   int // any number that names the transaction
	Key   string
	Write bool // false for a read
}

// ScheduleResult is the verdict on a [Schedule]. Its Ops are indices into the Schedule.
type ScheduleResult struct {
	Result
	Order []int // if the verdict is Holds: the transactions in an equivalent serial order
}

// transactions returns the transactions in the order of their first steps.
func (s Schedule) transactions() (txns []int) {
	seen := map[int]bool{}
	for _, step := range s {
		if !seen[step.Txn] {
			seen[step.Txn] = true
			txns = append(txns, step.Txn)
		}
	}
	return txns
}

// stepConflict is two conflicting steps of different transactions.
type stepConflict struct{ first, second int }

// conflicts returns the edges of the precedence graph, by their later transaction. It leaves out the edges that follow
// from a chain of writes, so there are at most two edges for each step.
func (s Schedule) conflicts() map[int][]stepConflict {
	edges := map[int][]stepConflict{}
	add := func(first, second int) {
		if txn := s[second].Txn; txn != s[first].Txn {
			edges[txn] = append(edges[txn], stepConflict{first, second})
		}
	}
	lastWrite, readsSince := map[string]int{}, map[string][]int{}
	for i, step := range s {
		if write, ok := lastWrite[step.Key]; ok {
			add(write, i)
		}
		if !step.Write {
			readsSince[step.Key] = append(readsSince[step.Key], i)
			continue
		}
		for _, read := range readsSince[step.Key] {
			add(read, i)
		}
		lastWrite[step.Key], readsSince[step.Key] = i, nil
	}
	return edges
}

// ConflictSerializable judges whether a serial order of the transactions keeps the order of all conflicting steps.
// Two steps conflict if they have the same key and one of them writes. The time is linear in the steps.
// A violation names the steps of a cycle.
func ConflictSerializable(s Schedule) ScheduleResult {
	result := ScheduleResult{Result: Result{Model: "conflict-serializable", Verdict: Holds}}
	if len(s) == 0 {
		result.Reason = "nothing to judge"
	}
	// A depth-first search places each transaction after its predecessors. The first edge that is left of a transaction on
	// the path leads to the next transaction of the path.
	edges, entered, placed := s.conflicts(), map[int]bool{}, map[int]bool{}
	for _, root := range s.transactions() {
		for path := []int{root}; !placed[root]; {
			txn := path[len(path)-1]
			entered[txn] = true
			if len(edges[txn]) == 0 {
				placed[txn], path = true, path[:len(path)-1]
				result.Order = append(result.Order, txn)
				continue
			}
			switch before := s[edges[txn][0].first].Txn; {
			case placed[before]:
				edges[txn] = edges[txn][1:]
			case !entered[before]:
				path = append(path, before)
			default:
				cycle := path[slices.Index(path, before):]
				for _, member := range cycle {
					result.Ops = append(result.Ops, edges[member][0].first, edges[member][0].second)
				}
				slices.Sort(result.Ops)
				result.Verdict, result.Order, result.Ops = Violated, nil, slices.Compact(result.Ops)
				result.Reason = fmt.Sprintf("the conflicts of the transactions %v form a cycle", cycle)
				return result
			}
		}
	}
	return result
}

// ViewSerializable judges whether a serial order of the transactions gives each read the same write, and each key the
// same final write. Every conflict-serializable schedule has such an order, which is found in linear time.
// A cycle of conflicts over keys that each writer reads first is a violation, which is also found in linear time.
// For other schedules the question is NP-complete. The verdict is Unknown if ctx is done first.
func ViewSerializable(ctx context.Context, s Schedule) ScheduleResult {
	result := ConflictSerializable(s)
	result.Model = "view-serializable"
	if result.Verdict == Holds {
		return result
	}
	result.Ops, result.Reason = nil, ""
	if fixed := ConflictSerializable(s.withoutBlindKeys()); fixed.Verdict == Violated {
		result.Reason = fixed.Reason
		return result
	}
	search := newSerialSearch(s)
	switch txns := s.transactions(); {
	case search.arrange(ctx, txns):
		result.Verdict, result.Order = Holds, txns
	case ctx.Err() != nil:
		result.Verdict, result.Reason = Unknown, "the search did not end: "+ctx.Err().Error()
	default:
		result.Reason = "no serial order has the same reads and final writes"
	}
	return result
}

// withoutBlindKeys leaves out each key that some transaction writes before it has read the key. On the other keys the
// reads fix the order of the writes, so an order with the same view keeps all their conflicts.
func (s Schedule) withoutBlindKeys() Schedule {
	reads, blind := map[ScheduleStep]bool{}, map[string]bool{}
	for _, step := range s {
		if !step.Write {
			reads[step] = true
		} else if !reads[ScheduleStep{Txn: step.Txn, Key: step.Key}] {
			blind[step.Key] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(s), func(step ScheduleStep) bool { return blind[step.Key] })
}

// serialSearch runs transactions one after another, and takes them back when their view differs from the schedule.
type serialSearch struct {
	schedule Schedule
	steps    map[int][]int    // by transaction
	source   []int            // by step: the write that a read sees
	current  map[string]int   // the newest write of each key in the serial run
	unread   map[keyWrite]int // reads of a write that have not run yet; a final write has one more
}

// keyWrite is a write as the index of its step plus 1. Write 0 is the initial value of the key.
type keyWrite struct {
	key   string
	write int
}

func newSerialSearch(s Schedule) *serialSearch {
	x := &serialSearch{
		schedule: s, steps: map[int][]int{}, source: make([]int, len(s)), current: map[string]int{}, unread: map[keyWrite]int{},
	}
	last := map[string]int{}
	for i, step := range s {
		x.steps[step.Txn] = append(x.steps[step.Txn], i)
		if step.Write {
			last[step.Key] = i + 1
			continue
		}
		x.source[i] = last[step.Key]
		x.unread[keyWrite{step.Key, x.source[i]}]++
	}
	for key, write := range last {
		x.unread[keyWrite{key, write}]++
	}
	return x
}

// arrange reports whether the transactions can run next, and leaves them in such an order.
func (x *serialSearch) arrange(ctx context.Context, txns []int) bool {
	for i := 0; i < len(txns) && ctx.Err() == nil; i++ {
		txns[0], txns[i] = txns[i], txns[0]
		steps := x.steps[txns[0]]
		before := x.run(steps)
		if len(before) == len(steps) && x.arrange(ctx, txns[1:]) {
			return true
		}
		x.undo(steps, before)
		txns[0], txns[i] = txns[i], txns[0]
	}
	return len(txns) == 0
}

// run executes steps until a read sees another write, or a write would replace a value that is still needed.
// It returns the value of the key before each executed step.
func (x *serialSearch) run(steps []int) (before []keyWrite) {
	for _, i := range steps {
		step := x.schedule[i]
		value := keyWrite{step.Key, x.current[step.Key]}
		switch {
		case step.Write && x.unread[value] == 0:
			x.current[step.Key] = i + 1
		case !step.Write && value.write == x.source[i]:
			x.unread[value]--
		default:
			return before
		}
		before = append(before, value)
	}
	return before
}

func (x *serialSearch) undo(steps []int, before []keyWrite) {
	for n, value := range slices.Backward(before) {
		x.current[value.key] = value.write
		if !x.schedule[steps[n]].Write {
			x.unread[value]++
		}
	}
}
