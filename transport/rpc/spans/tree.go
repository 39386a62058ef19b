package spans

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/coterie-go/coterie/transport/rpc"
)

// tree is a span with its descendants. Its times count from the start of the root, and are corrected for clock skew.
type tree struct {
	Span
	start, end time.Duration
	children   []*tree // sorted by end
}

// treesOf returns the spans of a trace that have no known parent, the longest first. Repeated spans count once.
func treesOf(all []Span, trace [16]byte) (roots []*tree) {
	byID := map[[8]byte]*tree{}
	var members []*tree
	for _, s := range all {
		if s.Trace == trace && byID[s.ID] == nil {
			byID[s.ID] = &tree{Span: s}
			members = append(members, byID[s.ID])
		}
	}
	for _, t := range members {
		if parent := byID[t.Parent]; parent != nil {
			parent.children = append(parent.children, t)
		} else {
			roots = append(roots, t)
		}
	}
	for _, root := range roots {
		root.place(0)
	}
	slices.SortStableFunc(roots, func(a, b *tree) int { return cmp.Compare(b.Duration, a.Duration) })
	return roots
}

// place sets the times. If a child on another node lies outside its parent, place assumes equal delays in both directions.
func (t *tree) place(start time.Duration) {
	t.start, t.end = start, start+t.Duration
	for _, child := range t.children {
		offset, slack := child.Start.Sub(t.Start), t.Duration-child.Duration
		if child.Node != t.Node && (offset < 0 || offset > slack) {
			offset = max(slack/2, 0)
		}
		child.place(start + offset)
	}
	slices.SortStableFunc(t.children, func(a, b *tree) int { return cmp.Compare(a.end, b.end) })
}

// Step is a span on a critical path.
type Step struct {
	Span
	Depth int           // 0 for the root
	Self  time.Duration // the part of the path that no child explains; for a client, the network and the queues
}

// CriticalPath returns the spans that determined the duration of a trace, in the order of their starts.
// Among parallel calls it follows the call that ended last. The Self times add up to the duration of the root.
// If spans are missing, the root is the longest span without a known parent. The result is empty for an unknown trace.
func CriticalPath(all []Span, trace [16]byte) []Step {
	roots := treesOf(all, trace)
	if len(roots) == 0 {
		return nil
	}
	path := roots[0].walkBack(nil, 0, 0, roots[0].end)
	slices.Reverse(path)
	return path
}

// walkBack appends the path between two times in reverse order.
func (t *tree) walkBack(path []Step, depth int, from, to time.Duration) []Step {
	self, cursor := to-from, to
	for _, child := range slices.Backward(t.children) {
		start, end := max(child.start, from), min(child.end, to)
		// A span that succeeded before its child ended did not wait for the child, as in a call to a quorum.
		abandoned := child.end > t.end && !t.Failed() && child.Node == t.Node
		if start <= end && end <= cursor && !abandoned {
			path = child.walkBack(path, depth+1, start, end)
			self, cursor = self-(end-start), start
		}
	}
	return append(path, Step{Span: t.Span, Depth: depth, Self: self})
}

// Origin returns the deepest span with the error of a trace, and false if no span of the trace failed.
// From a failed span it descends to the child whose error that span returned, with or without wrapping. It therefore blames neither
// a sibling that was cancelled later, nor an error that a handler absorbed. A handler that returns an error of its own is the origin.
// If the root has succeeded, Origin follows the failure below it that ended first.
//
// Origin compares the codes and the first 256 bytes of the errors. So it can mistake an absorbed error for a later error with the
// same text, or for a later timeout.
func Origin(all []Span, trace [16]byte) (Span, bool) {
	for _, root := range treesOf(all, trace) {
		if origin := root.origin(); origin != nil {
			return origin.Span, true
		}
	}
	return Span{}, false
}

func (t *tree) origin() *tree {
	if t.Failed() {
		if cause := t.cause(); cause != nil {
			return cause.origin()
		}
		return t
	}
	var first *tree
	for _, child := range t.children {
		if found := child.origin(); found != nil && (first == nil || found.end < first.end) {
			first = found
		}
	}
	return first
}

// cause returns the child whose error the span has, or nil. Among several it takes the first child after whose end no other call
// began, or else the last child. Among timeouts it takes the last child, because the span has waited for that child.
func (t *tree) cause() (cause *tree) {
	var lastStart time.Duration
	for _, child := range t.children {
		lastStart = max(lastStart, child.start)
	}
	final := func(child *tree) bool { return child.end > lastStart || child.start == lastStart }
	failed := t.failedChildren()
	suspects := t.quoted(failed)
	if len(suspects) == 0 {
		// The texts may differ. A client words a timeout by itself, and a handler may reword the error of its last call.
		suspects = slices.DeleteFunc(failed, func(child *tree) bool {
			reworded := t.Code == child.Code && t.Code != rpc.Failed && final(child)
			return t.Kind != KindClient && !t.interruptedLike(child) && !reworded
		})
	}
	for _, child := range suspects {
		if cause == nil || !final(cause) || cause.interruptedLike(child) {
			cause = child
		}
	}
	return cause
}

// failedChildren leaves out the calls that began with an ended context, such as a rollback after a timeout. Such a call fails at
// once: in under a hundredth of the time of the call that has met the end of the context.
func (t *tree) failedChildren() (failed []*tree) {
	for _, child := range t.children {
		if n := len(failed); n > 0 && failed[n-1].interruptedLike(child) && child.Duration < failed[n-1].Duration/100 &&
			!t.prefers(child, failed[n-1]) {
			continue
		}
		if child.Failed() {
			failed = append(failed, child)
		}
	}
	return failed
}

// prefers reports whether the span quotes only the first of two interrupted children. The bare error of a context proves nothing.
func (t *tree) prefers(child, other *tree) bool {
	return child.Error != child.interruption().Error() && t.quotes(child) && !t.quotes(other)
}

// interruptedLike reports whether both spans have timed out, or both were cancelled.
func (t *tree) interruptedLike(other *tree) bool {
	return t.interruption() != nil && errors.Is(t.interruption(), other.interruption())
}

// interruption returns the error of the context that has ended the span, or nil. A call in flight names it only in its text.
func (t *tree) interruption() error {
	names := func(err error) bool { return t.Code == rpc.UnknownOutcome && strings.Contains(t.Error, err.Error()) }
	switch {
	case t.Code == rpc.DeadlineExceeded || names(context.DeadlineExceeded):
		return context.DeadlineExceeded
	case t.Code == rpc.Canceled || names(context.Canceled):
		return context.Canceled
	}
	return nil
}

// quoted returns the children whose errors the span quotes. An error that is only a part of the longest of them does not count.
func (t *tree) quoted(children []*tree) (quoted []*tree) {
	longest := ""
	for _, child := range children {
		if !t.quotes(child) {
			continue
		}
		if quoted = append(quoted, child); len(child.Error) > len(longest) {
			longest = child.Error
		}
	}
	return slices.DeleteFunc(quoted, func(child *tree) bool { return child.Error != longest && strings.Contains(longest, child.Error) })
}

// quotes reports whether the error of the span contains the error of a child. A text that was cut may end inside that error.
func (t *tree) quotes(child *tree) bool {
	if strings.Contains(t.Error, child.Error) {
		return true
	}
	const leastQuote = 16 // bytes; a shorter match could be chance
	for i := 0; len(t.Error) > maxErrorBytes-utf8.UTFMax && i <= len(t.Error)-leastQuote; i++ {
		if strings.HasPrefix(child.Error, t.Error[i:]) {
			return true
		}
	}
	return false
}
