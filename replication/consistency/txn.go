package consistency

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// TxnOp is one step of a transaction on one key, which holds either a list that grows by Append, or a register that is
// set by Write. Each value may be appended to a list, or written to a register, at most once. The value 0 must not be
// written, because it is the initial value of a register. Every read then identifies the write that it returned.
type TxnOp struct {
	Kind  AccessKind `json:"kind"` // Read, Write or Append
	Key   string     `json:"key,omitempty"`
	Value int64      `json:"value,omitempty"` // the value that was appended or written, or that was read from a register
	List  []int64    `json:"list,omitempty"`  // the elements that were read from a list
}

// String returns "append x 3", "read x [1 2]", "write x 3" or "read x 3".
func (op TxnOp) String() string {
	if op.Kind == Read && op.List != nil {
		return fmt.Sprintf("read %s %v", op.Key, op.List)
	}
	return fmt.Sprintf("%v %s %d", op.Kind, op.Key, op.Value)
}

// TxnOut is the outcome of a transaction. A committed transaction is judged by Ops alone, so Ops must list each step that
// it did. The history is malformed if Ops is empty although the request has steps.
type TxnOut struct {
	Ops     []TxnOp `json:"ops,omitempty"`     // the operations in order, with the results of the reads
	Aborted bool    `json:"aborted,omitempty"` // it was undone: it must leave no trace
}

// TxnHistory is a history of transactions. In is the request of a client. It counts if the outcome is unknown or the
// transaction was aborted. A Recorder[[]TxnOp, TxnOut] writes one down.
type TxnHistory = History[[]TxnOp, TxnOut]

// Level is a degree of isolation, in the order of strength.
type Level uint8

// The levels, weakest first. Each forbids the anomaly in its comment and all anomalies of the levels before it (Adya
// 1999, §3-4; Kingsbury and Alvaro 2020). Histories hold keys only, no predicates, so that repeatable reads and
// serializability are one level.
const (
	NoLevel                   Level = iota // even dirty writes were seen
	ReadUncommitted                        // no dirty write (G0)
	ReadCommitted                          // no aborted, intermediate or circular read (G1a, G1b, G1c)
	SnapshotIsolation                      // no cycle without two anti-dependencies in a row (G-single: lost update, read skew)
	Serializable                           // no cycle at all (G2-item: write skew)
	StrongSessionSerializable              // ... nor with the order of each client's transactions
	StrictSerializable                     // ... nor with the order of real time
)

// String returns the level's usual name.
func (l Level) String() string {
	names := [...]string{
		"no level", "read uncommitted", "read committed", "snapshot isolation", "serializable",
		"strong session serializable", "strict serializable",
	}
	if int(l) < len(names) {
		return names[l]
	}
	return fmt.Sprintf("level(%d)", uint8(l))
}

// AnomalyKind names an anomaly, by Adya's name where there is one.
type AnomalyKind string

// The anomalies. A cycle that needs the order of a session or of real time has "-session" or "-realtime" appended.
const (
	DirtyWrite        AnomalyKind = "G0"                 // transactions overwrote each other in both directions
	AbortedRead       AnomalyKind = "G1a"                // a write of an aborted transaction was read
	IntermediateRead  AnomalyKind = "G1b"                // a transaction read a value that its writer overwrote later
	CircularFlow      AnomalyKind = "G1c"                // transactions saw each other's writes in a circle
	SingleAnti        AnomalyKind = "G-single"           // a cycle with one anti-dependency: read skew
	LostUpdate        AnomalyKind = "lost update"        // two read one version and both replaced it
	NonadjacentAnti   AnomalyKind = "G-nonadjacent"      // several anti-dependencies, never two in a row
	AntiCycle         AnomalyKind = "G2-item"            // two anti-dependencies in a row
	WriteSkew         AnomalyKind = "write skew"         // each of two transactions missed the other transaction's write of another key
	Internal          AnomalyKind = "internal"           // a transaction did not see what it had itself done or seen
	IncompatibleOrder AnomalyKind = "incompatible order" // two reads of one list, neither the start of the other
	DuplicateElement  AnomalyKind = "duplicate element"  // one append, seen twice in a list
	UnwrittenRead     AnomalyKind = "unwritten read"     // a value that nobody wrote was read
)

// Anomaly is one example of a violated isolation level.
type Anomaly struct {
	Kind    AnomalyKind
	Forbids Level  // the weakest level that does not allow it
	Txns    []int  // the transactions, as indices into the history; of a cycle in its order
	Reason  string // one sentence
}

// TxnResult is the verdict on a history of transactions.
type TxnResult struct {
	Verdict   Verdict   // Unknown if ctx was done first; Holds if Strongest is StrictSerializable, else Violated
	Strongest Level     // the strongest level that the history shows nothing against
	Anomalies []Anomaly // an example of each kind, those that weak levels forbid first
	Reason    string    // "nothing to judge" for an empty history
}

// Allows reports whether the history shows nothing against a level.
func (r TxnResult) Allows(l Level) bool { return r.Verdict != Unknown && l <= r.Strongest }

// String returns the strongest level and the anomalies that rule out the next level.
func (r TxnResult) String() string {
	if r.Verdict == Unknown {
		return "unknown: not decided in time"
	}
	if r.Reason != "" {
		return r.Reason
	}
	lines := []string{"at most " + r.Strongest.String()}
	for _, a := range r.Anomalies {
		lines = append(lines, fmt.Sprintf("%s: %s", a.Kind, a.Reason))
	}
	return strings.Join(lines, "\n")
}

// ListAppend judges transactions that read lists and append to them. A list that was read shows the order in which
// it was written, so that the judgement of Serializable and above is exact: no false alarm and none missed. It takes
// time linear in the size of the history (Kingsbury and Alvaro 2020, Elle, §4).
//
// The error is about a malformed history, such as one value appended twice, or a commit without its results.
func ListAppend(ctx context.Context, h TxnHistory) (TxnResult, error) {
	return judgeTxns(ctx, h, (*dependencies).inferLists)
}

// ReadWrite judges transactions that read and write registers. The order of versions is inferred from reads of the
// initial 0, and from transactions that read a register before they write it. Every reported anomaly is real, but blind
// writes can hide some (Kingsbury and Alvaro 2020, §5.2). Prefer [ListAppend] where you can choose the workload.
func ReadWrite(ctx context.Context, h TxnHistory) (TxnResult, error) {
	return judgeTxns(ctx, h, (*dependencies).inferRegisters)
}

func judgeTxns(ctx context.Context, h TxnHistory, infer func(*dependencies) error) (TxnResult, error) {
	if err := h.Validate(); err != nil {
		return TxnResult{}, err
	}
	if err := checkResults(h); err != nil {
		return TxnResult{}, err
	}
	d := newDependencies(h)
	if err := infer(d); err != nil {
		return TxnResult{}, err
	}
	d.orderSessions()
	d.orderTime()
	if ctx.Err() != nil {
		return TxnResult{}, nil
	}
	d.g.build()
	r := d.judge(ctx)
	if len(h) == 0 {
		r.Reason = nothingToJudge
	}
	return r, nil
}

// checkResults rejects a committed transaction whose results were not recorded, because it would fit every level.
// A transaction may skip some of the requested steps, so a shorter list proves nothing.
func checkResults(h TxnHistory) error {
	for i, t := range h {
		committed := !t.Unknown && !t.Out.Aborted
		if committed && len(t.In) > 0 && len(t.Out.Ops) == 0 {
			return fmt.Errorf("%w: transaction %d has committed, but its TxnOut.Ops is empty; "+
				"list its steps there with their results, or set TxnOut.Aborted if it did nothing", ErrHistory, i)
		}
	}
	return nil
}

// dataFlow knows the writer of each value in a history.
type dataFlow struct {
	h      TxnHistory
	writer map[version[int64]]int
}

func newDataFlow(h TxnHistory) dataFlow {
	f := dataFlow{h: h, writer: make(map[version[int64]]int)}
	for i := range h {
		for _, op := range f.steps(i) {
			if op.Kind != Read {
				f.writer[version[int64]{op.Key, op.Value}] = i
			}
		}
	}
	return f
}

func (f dataFlow) steps(i int) []TxnOp {
	if f.h[i].Unknown || f.h[i].Out.Aborted {
		return f.h[i].In
	}
	return f.h[i].Out.Ops
}

// behind returns the given transactions together with the transactions whose values they read, directly or through
// others, in order.
func (f dataFlow) behind(txns []int) []int {
	found := make(map[int]bool)
	todo := slices.Clone(txns)
	for len(todo) > 0 {
		i := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		if found[i] {
			continue
		}
		found[i] = true
		for _, op := range f.steps(i) {
			if op.Kind != Read {
				continue
			}
			for _, v := range append(slices.Clip(op.List), op.Value) {
				if w, ok := f.writer[version[int64]{op.Key, v}]; ok && !found[w] {
					todo = append(todo, w)
				}
			}
		}
	}
	return sortedKeys(found)
}

// project returns the given transactions, which are sorted, without the values that they read from other transactions.
// An order that explains the whole history explains the projection too, so the projection raises no false alarm.
func (f dataFlow) project(txns []int) TxnHistory {
	some := f.h.Pick(txns)
	for i := range some {
		var ops []TxnOp
		for _, op := range some[i].Out.Ops {
			foreign := func(v int64) bool {
				w, written := f.writer[version[int64]{op.Key, v}]
				_, kept := slices.BinarySearch(txns, w)
				return written && !kept
			}
			if op.Value == 0 || !foreign(op.Value) {
				op.List = slices.DeleteFunc(slices.Clone(op.List), foreign)
				ops = append(ops, op)
			}
		}
		some[i].Out.Ops = ops
		if !some[i].Unknown && !some[i].Out.Aborted {
			some[i].In = ops // otherwise the dropped reads would count as missing results
		}
	}
	return some
}

// dependencies is a history of transactions on its way to a graph. The nodes of the graph are the transactions by
// their indices, then helpers.
type dependencies struct {
	h         TxnHistory
	committed []bool // whether it took effect, as far as is known
	keys      map[string]int32
	names     []string
	g         graph
	anomalies []Anomaly
	kinds     map[AnomalyKind]bool // those that have an example
}

func newDependencies(h TxnHistory) *dependencies {
	d := &dependencies{h: h, committed: make([]bool, len(h)), keys: make(map[string]int32), kinds: make(map[AnomalyKind]bool)}
	for i := range h {
		d.committed[i] = !h[i].Unknown && !h[i].Out.Aborted
	}
	d.g.nodes = int32(len(h))
	d.g.real = int32(len(h))
	return d
}

// ops returns the steps that a transaction did. If the outcome is unknown or the transaction was undone, it returns the
// requested steps.
func (d *dependencies) ops(t int32) []TxnOp {
	if op := &d.h[t]; !op.Unknown && !op.Out.Aborted {
		return op.Out.Ops
	}
	return d.h[t].In
}

func (d *dependencies) key(name string) int32 {
	k, ok := d.keys[name]
	if !ok {
		k = int32(len(d.names))
		d.keys[name] = k
		d.names = append(d.names, name)
	}
	return k
}

// report adds an anomaly unless there is one of its kind.
func (d *dependencies) report(kind AnomalyKind, forbids Level, txns []int32, format string, args ...any) {
	if d.kinds[kind] {
		return
	}
	d.kinds[kind] = true
	a := Anomaly{Kind: kind, Forbids: forbids, Reason: fmt.Sprintf(format, args...)}
	for _, t := range txns {
		a.Txns = append(a.Txns, int(t))
	}
	d.anomalies = append(d.anomalies, a)
}

// orderSessions puts each client's transactions in order; one of unknown outcome precedes none.
func (d *dependencies) orderSessions() {
	sessions := d.h.sessions()
	for _, client := range sortedKeys(sessions) {
		last := none
		for _, t := range sessions[client] {
			if !d.committed[t] {
				continue
			}
			if last != none {
				d.g.add(last, t, session, none)
			}
			if !d.h[t].Unknown {
				last = t
			}
		}
	}
}

// orderTime puts each transaction before those that were called after it returned. A line of helpers stands for the
// moments at which transactions returned: three edges for each, where all pairs would be too many.
func (d *dependencies) orderTime() {
	var calls, returns []int32
	for t := range d.h {
		if !d.committed[t] {
			continue
		}
		calls = append(calls, int32(t))
		if !d.h[t].Unknown {
			returns = append(returns, int32(t))
		}
	}
	sortBy(calls, func(t int32) time.Duration { return d.h[t].Call })
	sortBy(returns, func(t int32) time.Duration { return d.h[t].Return })
	moment, next := none, 0
	for _, t := range calls {
		for ; next < len(returns) && d.h[returns[next]].Return < d.h[t].Call; next++ {
			later := d.g.helper()
			if moment != none {
				d.g.add(moment, later, realTimeOrder, none)
			}
			d.g.add(returns[next], later, realTimeOrder, none)
			moment = later
		}
		if moment != none {
			d.g.add(moment, t, realTimeOrder, none)
		}
	}
}

// sortBy sorts by a time.
func sortBy(txns []int32, at func(int32) time.Duration) {
	slices.SortStableFunc(txns, func(a, b int32) int { return cmp.Compare(at(a), at(b)) })
}
