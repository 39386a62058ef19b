package kv

import (
	"container/heap"
	"iter"
	"math"
	"slices"
	"sort"
)

// The store has one tree, of the newest revision. An older state is that tree without the items that later revisions have
// added, and with the items that they have removed. No read builds that state:
//   - A count or a digest is a sum, so a read subtracts the added items and adds the removed items.
//   - An item existed at a revision if it was written by then, and is in the tree or was removed later. So a read merges the
//     tree with the removed items, and skips each item that is too new.
//
// Segments sort the items of the history by key. A read searches each later segment, and scans less than two segments of events.

// segment is an index of the events of consecutive revisions.
type segment struct {
	after   uint64 // its revisions follow this revision
	added   *node
	removed []*node // the trees of large deletions, and one tree of all other removed items
}

// segmentWeight is the weight of the revisions that make a segment. A read pays for each segment, and for each event outside of the
// segments. The two costs are about equal when a history of the default size is full of small keys. To sort a segment takes
// about as long as the largest Txn.
const segmentWeight = 8192

// weight is the work of sorting the revision into a segment.
func (r *revision) weight() int { return 1 + r.len() }

// index makes segments of the newest revisions, as far as they suffice. A heavy revision is a segment by itself, so that no
// read scans it.
func (h *history) index(limit int) {
	for h.unindexed >= limit {
		rest := h.revisions[h.indexed-h.oldest:]
		n, weight := 1, rest[0].weight()
		for ; weight < limit && rest[n].weight() < limit; n++ {
			weight += rest[n].weight()
		}
		h.segments = append(h.segments, newSegment(h.indexed, rest[:n], limit))
		h.indexed, h.unindexed = h.indexed+uint64(n), h.unindexed-weight
	}
}

// newSegment keeps the tree of a deletion only if it has at least limit keys, because a read pays for each tree.
func newSegment(after uint64, revisions []revision, limit int) segment {
	s := segment{after: after}
	added, removed := make([]*item, 0, limit), make([]*item, 0, limit)
	for i := range revisions {
		for _, e := range revisions[i].events() {
			if e.added != nil {
				added = append(added, e.added)
			}
			if e.removed != nil {
				removed = append(removed, e.removed)
			}
		}
		for _, g := range revisions[i].gone() {
			if g.keys.len() < limit {
				removed = slices.AppendSeq(removed, g.keys.all(Span{}, false))
			} else {
				s.removed = append(s.removed, g.keys)
			}
		}
	}
	slices.SortFunc(added, byKeys)
	slices.SortFunc(removed, byKeys)
	s.added, s.removed = build(added), append(s.removed, build(removed))
	return s
}

// past is the state at a revision: a later state, and the changes that led to it. It shares lists with the history, so it
// is valid until the next change of the store. See frozen.
type past struct {
	number   uint64 // the revision of this state
	root     *node
	deleted  uint64 // no revision after this one has deleted a key
	segments []segment
	loose    [2][]revision // the revisions before the segments, and the revisions after them
}

// past returns the state at a revision from the oldest to the newest.
func (s *state) past(number uint64) past {
	h := &s.history
	p := past{number: number, root: s.root, deleted: h.deleted}
	p.segments = h.segments[sort.Search(len(h.segments), func(i int) bool { return h.segments[i].after >= number }):]
	p.loose[0] = h.revisions[number-h.oldest:]
	if len(p.segments) > 0 {
		p.loose = [2][]revision{p.loose[0][:p.segments[0].after-number], h.revisions[h.indexed-h.oldest:]}
	}
	return p
}

// frozen returns a copy that stays valid. The tree must be finished: see state.freeze.
func (p *past) frozen() past {
	return past{p.number, p.root, p.deleted, slices.Clone(p.segments), [2][]revision{slices.Clone(p.loose[0]), slices.Clone(p.loose[1])}}
}

// current reports whether there is nothing to undo.
func (p *past) current() bool { return len(p.segments)+len(p.loose[0]) == 0 }

// focus drops the changes if they have not touched a span. Then p is valid for that span only.
func (p *past) focus(s Span) {
	if !p.current() && !p.touched(s) {
		*p = past{number: p.number, root: p.root}
	}
}

// touched reports whether a later revision has an event in the span. It is much quicker than undo, because the tree shows
// each write whose key was not deleted since.
func (p *past) touched(s Span) bool {
	if p.root.any(scan{Span: s, after: p.number, through: math.MaxUint64}) {
		return true
	}
	if p.deleted <= p.number || s == Key(s.From) && len(s.From) < MaxKeyBytes && p.root.get(s.From) != nil {
		return false
	}
	inSpan := func(n *node) bool { return n.any(scanOf(s, false)) }
	for i := range p.segments {
		if slices.ContainsFunc(p.segments[i].removed, inSpan) {
			return true
		}
	}
	for _, revisions := range p.loose {
		for i := range revisions {
			if slices.ContainsFunc(revisions[i].gone(), func(g gone) bool { return inSpan(g.keys) }) ||
				slices.ContainsFunc(revisions[i].events(), func(e event) bool { return e.added == nil && s.Contains(e.key()) }) {
				return true
			}
		}
	}
	return false
}

// undo passes on the trees and the single items that the later revisions have added or removed. The items are in the span.
func (p *past) undo(s Span, tree func(n *node, added bool), single func(it *item, added bool)) {
	for i := range p.segments {
		tree(p.segments[i].added, true)
		for _, n := range p.segments[i].removed {
			tree(n, false)
		}
	}
	for _, revisions := range p.loose {
		for i := range revisions {
			for _, g := range revisions[i].gone() {
				tree(g.keys, false)
			}
			for _, e := range revisions[i].events() {
				if !s.Contains(e.key()) {
					continue
				}
				if e.added != nil {
					single(e.added, true)
				}
				if e.removed != nil {
					single(e.removed, false)
				}
			}
		}
	}
}

// total adds up a quantity of the items of a span.
func total[T int | int64 | uint64](p *past, s Span, ofTree func(*node, Span) T, ofItem func(*item) T) T {
	sum := ofTree(p.root, s)
	revert := func(v T, added bool) {
		if added {
			sum -= v
		} else {
			sum += v
		}
	}
	p.undo(s, func(n *node, added bool) { revert(ofTree(n, s), added) }, func(it *item, added bool) { revert(ofItem(it), added) })
	return sum
}

// count is how many keys are in the span.
func (p *past) count(s Span) int { return total(p, s, (*node).count, func(*item) int { return 1 }) }

// size is how many bytes the state counts in the limits.
func (p *past) size() int64 {
	return total(p, Span{}, func(n *node, _ Span) int64 { return n.size() }, (*item).size)
}

// changedSince reports whether a key of the span was written at a revision or later. The revision must not be 0.
func (p *past) changedSince(s Span, revision uint64) bool {
	focused := *p
	focused.focus(s)
	return !focused.walk(scan{Span: s, after: revision - 1}, func(*item) bool { return false })
}

// all yields the items of the span by ascending key, or descending.
func (p *past) all(s Span, descending bool) iter.Seq[*item] {
	return func(yield func(*item) bool) { p.walk(scanOf(s, descending), yield) }
}

// walk is node.walk. It sets the newest revision of the scan.
func (p *past) walk(s scan, yield func(*item) bool) bool {
	s.through = p.number
	if p.current() {
		return p.root.walk(s, yield)
	}
	m := &merger{scan: s}
	p.undo(s.Span, func(n *node, added bool) {
		if added {
			return
		}
		if it := m.following(n, nil); it != nil {
			m.heads = append(m.heads, head{it, n})
		}
	}, func(it *item, added bool) {
		if !added && it.mod > s.after && it.mod <= s.through {
			m.heads = append(m.heads, head{next: it})
		}
	})
	heap.Init(m)
	return p.root.walk(s, func(it *item) bool { return m.drain(it, yield) && yield(it) }) && m.drain(nil, yield)
}

// merger is a heap that yields the removed items of a scan in order. No two of them have the same key.
type merger struct {
	scan
	heads []head
}

type head struct {
	next *item
	tree *node // has next and the items that follow it; nil for a single item
}

// drain yields the items that come before an item, or all items if it is nil.
func (m *merger) drain(until *item, yield func(*item) bool) bool {
	for len(m.heads) > 0 && (until == nil || m.before(m.heads[0].next, until)) {
		top := &m.heads[0]
		if !yield(top.next) {
			return false
		}
		if top.next = m.following(top.tree, top.next); top.next == nil {
			heap.Pop(m)
		} else {
			heap.Fix(m, 0)
		}
	}
	return true
}

// following returns the item of the scan that follows an item in a tree, or the first item after nil. It returns nil at the end.
func (m *merger) following(n *node, last *item) (next *item) {
	s := m.scan
	switch {
	case last == nil:
	case !s.descending:
		s.From = last.key()
	case last.key() == "": // as the end of a span it would mean all keys
		return nil
	default:
		s.To = last.key()
	}
	n.walk(s, func(it *item) bool {
		if it != last {
			next = it
		}
		return next == nil
	})
	return next
}

func (m *merger) before(a, b *item) bool { return a.key() < b.key() != m.descending }

// Len is heap.Interface's.
func (m *merger) Len() int { return len(m.heads) }

// Less is heap.Interface's.
func (m *merger) Less(i, j int) bool { return m.before(m.heads[i].next, m.heads[j].next) }

// Swap is heap.Interface's.
func (m *merger) Swap(i, j int) { m.heads[i], m.heads[j] = m.heads[j], m.heads[i] }

// Push is heap.Interface's.
func (m *merger) Push(x any) { m.heads = append(m.heads, x.(head)) }

// Pop drops the last head. It returns nil, because a head in an interface would need an allocation.
func (m *merger) Pop() any {
	m.heads = m.heads[:len(m.heads)-1]
	return nil
}
