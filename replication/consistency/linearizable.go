package consistency

import (
	"context"
	"fmt"
	"math"
	"strings"
)

// Linearizable judges whether every operation can have taken effect at one moment between its call and its return,
// in one order that the model allows (Herlihy and Wing 1990). An operation of unknown outcome may have taken effect
// at any moment after its call, or never.
//
// Each key of the model is judged alone. A register whose writes are unique takes O(n log n) (Gibbons and Korach 1997).
// Other models need a search, whose worst case is exponential in the number of operations in progress at once. Searches
// of several keys take turns, so a key that is hard to judge does not hide the violation of another key.
//
// The verdict is Unknown when ctx is done first, or when the searches would need more than 1 GiB of memory. That amount
// is an estimate, which leaves out data behind pointers and interfaces within a state. The error is about a malformed
// history or model.
func Linearizable[S, In, Out any](ctx context.Context, h History[In, Out], m Model[S, In, Out]) (Result, error) {
	return judgeHistory(ctx, "linearizable", h, m, linearizable)
}

// judgeHistory validates a history and a model, and then judges by check. The property names the question in the result.
func judgeHistory[S, In, Out any](ctx context.Context, property string, h History[In, Out], m Model[S, In, Out],
	check func(context.Context, History[In, Out], *Model[S, In, Out]) finding,
) (Result, error) {
	name := strings.TrimSpace(property + " " + m.Name)
	if err := m.check(); err != nil {
		return Result{Model: name}, err
	}
	if err := h.Validate(); err != nil {
		return Result{Model: name}, err
	}
	model := m.withDefaults()
	f := check(ctx, h, model)
	if model.readsWrite { // the check has relied on a wrong ReadOnly
		f = check(ctx, h, model)
	}
	return f.on(len(h)).result(name), nil
}

// linearizable judges a valid history by a model with its defaults set.
func linearizable[S, In, Out any](ctx context.Context, h History[In, Out], m *Model[S, In, Out]) finding {
	undecided := finding{verdict: Holds}
	t := turns[S, In, Out]{memory: m.memory, nodes: firstTurn}
	for _, ops := range partition(h, m) {
		f, s := judgeKey(ctx, h, ops, m)
		if s != nil {
			f = t.next(ctx, s)
		}
		switch f.verdict {
		case Violated:
			return f
		case Unknown:
			undecided = f // another key may still be found violated
		case Holds:
		}
		if ctx.Err() != nil && undecided.verdict == Unknown {
			return undecided
		}
	}
	if f := t.finish(ctx); f.verdict != Holds {
		return f
	}
	return undecided
}

// linearizableKey judges the operations of one key.
func linearizableKey[S, In, Out any](ctx context.Context, h History[In, Out], ops []int32, m *Model[S, In, Out]) finding {
	f, s := judgeKey(ctx, h, ops, m)
	if s != nil {
		t := turns[S, In, Out]{memory: m.memory, nodes: math.MaxInt}
		return t.next(ctx, s)
	}
	return f
}

// judgeKey judges the operations of one key, or returns the search that has to.
func judgeKey[S, In, Out any](ctx context.Context, h History[In, Out], ops []int32, m *Model[S, In, Out]) (finding, *search[S, In, Out]) {
	h.sortByCall(ops)
	if m.decide != nil {
		if f, ok := m.decide(h, ops, m.Init()); ok {
			return f, nil
		}
	}
	if m.foresee != nil {
		if len(ops) >= fewOps && holdsEasily(ctx, h, ops, m) {
			return finding{verdict: Holds}, nil
		}
		wise := *m
		m.foresee(h, ops, &wise)
		s := newSearch(h, ops, &wise, nil)
		s.plain = m
		return finding{}, s
	}
	return finding{}, newSearch(h, ops, m, nil)
}

// holdsEasily tries a short search without Model.foresee, which makes each step slower. Most keys need few wrong steps.
func holdsEasily[S, In, Out any](ctx context.Context, h History[In, Out], ops []int32, m *Model[S, In, Out]) bool {
	s := newSearch(h, ops, m, nil)
	s.memory = m.memory / 16
	return s.run(ctx, 8*len(ops)) == Holds
}

const (
	// searchMemory bounds what all searches of a history remember, in bytes.
	searchMemory = 1 << 30
	// firstTurn is how many nodes a search looks at before another one has its turn. Each round is twice as long.
	firstTurn = 1 << 12
	// fewOps is the number of a key's operations below which Model.foresee costs too little to avoid it.
	fewOps = 32
)

// turns lets several searches go on side by side within one bound of memory.
type turns[S, In, Out any] struct {
	memory int
	nodes  int // the nodes that a search may visit in one turn
	open   []*search[S, In, Out]
	used   int // bytes that the open searches remember
}

// next gives a search its turn. It keeps the search for another turn if the search is undecided and can go on.
func (t *turns[S, In, Out]) next(ctx context.Context, s *search[S, In, Out]) finding {
	s.memory = t.memory - t.used
	verdict := s.run(ctx, t.nodes)
	switch {
	case verdict == Holds:
		return finding{verdict: Holds}
	case verdict == Violated:
		return s.violation(ctx)
	case ctx.Err() == nil && s.seen.bytes < s.memory:
		t.open = append(t.open, s)
		t.used += s.seen.bytes
		return finding{verdict: Holds} // as far as is known
	}
	why := "in time"
	if ctx.Err() == nil {
		why = fmt.Sprintf("within %d MiB of memory", t.memory>>20)
	}
	return finding{reason: fmt.Sprintf("not decided %s: %d states of the search seen, %d of %d responses explained",
		why, s.nodes, s.deepest, len(s.returns))}
}

// finish goes round until every search is decided or given up, or one finds a violation.
func (t *turns[S, In, Out]) finish(ctx context.Context) finding {
	undecided := finding{verdict: Holds}
	for len(t.open) > 0 {
		open := t.open
		t.open, t.nodes = nil, 2*t.nodes
		for _, s := range open {
			t.used -= s.seen.bytes
			f := t.next(ctx, s)
			if f.verdict == Violated {
				return f
			}
			if f.verdict == Unknown {
				undecided = f
			}
		}
	}
	return undecided
}

// partition splits the operations by the model's key, in order of each key's first appearance.
func partition[S, In, Out any](h History[In, Out], m *Model[S, In, Out]) [][]int32 {
	if m.Key == nil {
		all := make([]int32, len(h))
		for i := range all {
			all[i] = int32(i)
		}
		return [][]int32{all}
	}
	index := make(map[string]int)
	var parts [][]int32
	for i := range h {
		key := m.Key(h[i].In)
		p, ok := index[key]
		if !ok {
			p = len(parts)
			index[key] = p
			parts = append(parts, nil)
		}
		parts[p] = append(parts[p], int32(i))
	}
	return parts
}
