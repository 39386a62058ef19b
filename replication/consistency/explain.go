package consistency

import (
	"context"
	"fmt"
	"strings"
)

// violation returns the finding of a search that has tried all orders.
func (s *search[S, In, Out]) violation(ctx context.Context) finding {
	f := finding{verdict: Violated, ops: s.culprits(), later: s.laterWrites(), reason: s.explain()}
	if s.plain == nil {
		return f
	}
	// A search that foresees can fail before it reaches the response that is wrong.
	if verdict, _ := judgeEvenIf(ctx, s.h, widen(f.ops), f.withLater(), s.plain); verdict == Holds {
		f.ops, f.later = s.ops, nil
	}
	return f
}

// culprits returns the operations called before the first response that no order explains: they show the violation.
func (s *search[S, In, Out]) culprits() []int32 {
	return s.ops[:s.known[s.deepest]]
}

// laterWrites returns the operations that may change the state, and were called while a culprit was still in progress.
// Without them, the right response of such a culprit would look like a violation of its own.
func (s *search[S, In, Out]) laterWrites() (later []int32) {
	first := s.known[s.deepest]
	end := first
	for j := range first {
		if rank := int(s.rank[j]); rank < len(s.returns) {
			end = max(end, s.known[rank])
		}
	}
	for j := first; j < end; j++ {
		if !s.m.ReadOnly(s.h[s.ops[j]].In, nil) {
			later = append(later, s.ops[j])
		}
	}
	return later
}

// explain says which response no order explains, and which states were possible before it.
func (s *search[S, In, Out]) explain() string {
	i := s.ops[s.returns[s.deepest]]
	var states []string
	for _, state := range s.stuck[:min(len(s.stuck), stuckStates)] {
		states = append(states, fmt.Sprintf("%.60q", fmt.Sprint(state)))
	}
	if len(s.stuck) > stuckStates {
		states = append(states, "...")
	}
	return fmt.Sprintf("no order of the operations explains %s: before it the state could only be %s",
		sentence(s.h, i, s.m), strings.Join(states, " or "))
}

// sentence names an operation: "operation 3 (client 1, read x = 2)".
func sentence[S, In, Out any](h History[In, Out], i int32, m *Model[S, In, Out]) string {
	op := &h[i]
	return fmt.Sprintf("operation %d (client %d, %s)", i, op.Client, m.Describe(op.In, op.out()))
}

// line lists an operation: "   3  client 1  0s to 1ms  read x=2".
func line[S, In, Out any](h History[In, Out], i int, m *Model[S, In, Out]) string {
	op := &h[i]
	end := "?"
	if !op.Unknown {
		end = op.Return.String()
	}
	return fmt.Sprintf("%6d  client %-3d %s to %s: %s", i, op.Client, op.Call, end, m.Describe(op.In, op.out()))
}
