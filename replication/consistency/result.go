package consistency

import (
	"fmt"
	"slices"
)

// Verdict is the result of a check.
type Verdict uint8

// The verdicts.
const (
	Unknown  Verdict = iota // not decided: the context was done first
	Holds                   // the history is as the model allows
	Violated                // no execution that the model allows shows this history
)

// String returns "unknown", "holds" or "violated".
func (v Verdict) String() string {
	switch v {
	case Unknown:
		return "unknown"
	case Holds:
		return "holds"
	case Violated:
		return "violated"
	}
	return fmt.Sprintf("verdict(%d)", uint8(v))
}

// Result is a checker's verdict and, if the history is violated, why.
type Result struct {
	Model   string // the question, such as "linearizable register"
	Verdict Verdict
	Ops     []int  // if violated: operations that show it, as indices into the history; Shrink finds fewest
	Reason  string // if violated or unknown: one sentence; of an empty history "nothing to judge"
}

// String returns the verdict with its reason.
func (r Result) String() string {
	if r.Reason == nothingToJudge {
		return fmt.Sprintf("%s: %s", r.Model, r.Reason)
	}
	if r.Reason == "" {
		return fmt.Sprintf("%s: %v", r.Model, r.Verdict)
	}
	return fmt.Sprintf("%s: %v: %s", r.Model, r.Verdict, r.Reason)
}

// nothingToJudge is the Reason of a verdict on an empty history. It holds, but shows nothing.
const nothingToJudge = "nothing to judge"

// finding is a Result in the making: indices are of the history.
type finding struct {
	verdict Verdict
	ops     []int32
	later   []int32 // operations that were called after the violation, but may explain a response of ops
	reason  string
}

func notInTime() finding { return finding{reason: "not decided in time"} }

// on returns the finding for a history of n operations.
func (f finding) on(n int) finding {
	if n == 0 {
		return finding{verdict: Holds, reason: nothingToJudge}
	}
	return f
}

// withLater returns ops and later, sorted.
func (f finding) withLater() []int {
	all := widen(slices.Concat(f.ops, f.later))
	slices.Sort(all)
	return all
}

func (f finding) result(model string) Result {
	return Result{Model: model, Verdict: f.verdict, Ops: widen(f.ops), Reason: f.reason}
}
