package consensus

import (
	"math/rand/v2"
	"sync"
)

// Span is the key range from From, inclusive, to To, exclusive. An empty To means no upper bound.
type Span struct {
	From, To string
}

// News notifies the calls that wait for keys to change. A [Waitable] store has a News, and reports each change to it. A
// report's cost is linear in the calls that it wakes, and logarithmic in the number of spans. The zero value is ready to use.
// Its methods are safe for concurrent use.
type News struct {
	mu   sync.Mutex // guards root and the nodes below it
	root *interest
}

// Changed wakes the calls that wait for the key.
func (n *News) Changed(key string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.root.wake(key)
}

// AllChanged wakes all calls. Use it when the state was replaced, or when very many keys have changed.
func (n *News) AllChanged() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.root.wakeAll()
}

// sleeper is a waiting call. A value in the channel wakes it, and it looks again. The channel has room for one value.
type sleeper chan struct{}

func (s sleeper) wake() {
	select {
	case s <- struct{}{}:
	default:
	}
}

func (n *News) add(s sleeper, spans []Span) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, span := range spans {
		n.root = n.root.add(span, s)
	}
}

func (n *News) remove(s sleeper, spans []Span) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, span := range spans {
		n.root = n.root.remove(span, s)
	}
}

// interest is a node of an interval tree: a treap by span, in which each node knows the last end in its subtree (Cormen et
// al., Introduction to Algorithms, §14.3).
type interest struct {
	span        Span
	sleepers    map[sleeper]struct{}
	priority    uint64
	last        end // the largest To of the subtree
	left, right *interest
}

// end is a Span's To.
type end string

// after reports whether a key lies before the end. See interest.wake for the failure after a wrong false.
func (e end) after(key string) bool { return e == "" || key < string(e) }

// max returns the later end. With the earlier end, a watch could miss a change; see interest.wake.
func (e end) max(f end) end {
	if e == "" || f != "" && e > f {
		return e
	}
	return f
}

func (s Span) compare(t Span) int {
	switch {
	case s == t:
		return 0
	case s.From < t.From, s.From == t.From && s.To < t.To:
		return -1
	}
	return 1
}

// update sets what a node knows of its subtree.
func (i *interest) update() *interest {
	i.last = end(i.span.To)
	for _, child := range [...]*interest{i.left, i.right} {
		if child != nil {
			i.last = i.last.max(child.last)
		}
	}
	return i
}

func (i *interest) add(span Span, s sleeper) *interest {
	if i == nil {
		return (&interest{span: span, sleepers: map[sleeper]struct{}{s: {}}, priority: rand.Uint64()}).update()
	}
	switch c := span.compare(i.span); {
	case c == 0:
		i.sleepers[s] = struct{}{}
		return i
	case c < 0:
		i.left = i.left.add(span, s)
		if i.left.priority > i.priority {
			return i.rotateRight()
		}
	default:
		i.right = i.right.add(span, s)
		if i.right.priority > i.priority {
			return i.rotateLeft()
		}
	}
	return i.update()
}

func (i *interest) rotateRight() *interest {
	top := i.left
	i.left = top.right
	top.right = i
	i.update()
	return top.update()
}

func (i *interest) rotateLeft() *interest {
	top := i.right
	i.right = top.left
	top.left = i
	i.update()
	return top.update()
}

func (i *interest) remove(span Span, s sleeper) *interest {
	if i == nil {
		return nil
	}
	switch c := span.compare(i.span); {
	case c < 0:
		i.left = i.left.remove(span, s)
	case c > 0:
		i.right = i.right.remove(span, s)
	default:
		delete(i.sleepers, s)
		if len(i.sleepers) == 0 {
			return joinInterests(i.left, i.right)
		}
	}
	return i.update()
}

// joinInterests returns the tree of both; every span of a is before every span of b.
func joinInterests(a, b *interest) *interest {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.priority > b.priority:
		a.right = joinInterests(a.right, b)
		return a.update()
	}
	b.left = joinInterests(a, b.left)
	return b.update()
}

// wake wakes each call whose span has the key. A watch that slept on would continue behind the change, and would never report it.
func (i *interest) wake(key string) {
	if i == nil || !i.last.after(key) {
		return
	}
	i.left.wake(key)
	if i.span.From > key {
		return // as are all to the right
	}
	if end(i.span.To).after(key) {
		for s := range i.sleepers {
			s.wake()
		}
	}
	i.right.wake(key)
}

func (i *interest) wakeAll() {
	if i == nil {
		return
	}
	i.left.wakeAll()
	for s := range i.sleepers {
		s.wake()
	}
	i.right.wakeAll()
}
