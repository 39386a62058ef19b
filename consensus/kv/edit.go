package kv

import "slices"

// edition identifies a series of changes to trees, such as one transaction. It copies a node before its first change, and
// changes the copy in place from then on. So a tree that an edition has returned is finished only when that edition has ended.
type edition uint64

// loading is the edition of build, split and join. It may only change trees that nobody else has yet.
const loading edition = 0

// newEdition returns an edition that no node has.
func (s *Store) newEdition() edition {
	s.editions++
	return s.editions
}

// own returns a node that the edition may change, with the content of n.
func (e edition) own(n *node) *node {
	if n.edition == e {
		return n
	}
	c := *n
	c.edition = e
	if n.leaf() {
		c.items = append(make([]*item, 0, min(len(n.items)+1, maxWidth)), n.items...)
	} else {
		c.children = slices.Clone(n.children)
	}
	return &c
}

// put returns the tree with the item, and the replaced item with the same key, if there was one.
func (e edition) put(n *node, it *item) (root *node, old *item) {
	if n == nil {
		return newLeaf([]*item{it}), nil
	}
	n, old = e.insert(n, it)
	return rooted(n.fit()), old
}

// insert can return a node that is too wide.
func (e edition) insert(n *node, it *item) (_ *node, old *item) {
	n = e.own(n)
	i, found := n.below(it.key())
	switch {
	case !n.leaf():
		if !found {
			i = max(i-1, 0)
		}
		var child *node
		child, old = e.insert(n.children[i], it)
		n.replace(i, i+1, child)
	case found:
		old, n.items[i] = n.items[i], it
	default:
		n.items = slices.Insert(n.items, i, it)
	}
	n.add(it.summary())
	n.drop(old)
	return n, old
}

// drop corrects first and summary after a change that has removed an item, or nil. It seldom reads the other items or children,
// because they are seldom in the processor's cache.
func (n *node) drop(old *item) {
	n.first = n.firstOf(0)
	switch {
	case old == nil:
	case old.mod == n.oldest || old.mod == n.newest:
		n.summarize()
	default:
		n.keys--
		n.hashes -= old.hash
		n.bytes -= old.size()
		n.keyBytes -= int64(old.keyBytes)
	}
}

// remove returns the tree without an item, which must be there.
func (e edition) remove(n *node, it *item) *node {
	if n.keys == 1 {
		return nil
	}
	n = e.own(n)
	i, found := n.below(it.key())
	if n.leaf() {
		n.items = slices.Delete(n.items, i, i+1)
		n.drop(it)
		return n
	}
	if !found {
		i--
	}
	n.children[i] = e.remove(n.children[i], it)
	if n.children[i].width() < minWidth {
		i = max(i-1, 0)
		n.replace(i, i+2, merge(n.children[i], n.children[i+1]))
	}
	if len(n.children) == 1 {
		return n.children[0] // only a root gets so narrow
	}
	n.drop(it)
	return n
}

// replace puts a child into the place of some children, in two halves if it is too wide.
func (n *node) replace(from, to int, child *node) {
	if left, right := child.fit(); right != nil {
		n.children = slices.Replace(n.children, from, to, left, right)
	} else {
		n.children = slices.Replace(n.children, from, to, left)
	}
}

// fit returns the halves of a node that is too wide, and else the node and nil.
func (n *node) fit() (left, right *node) {
	half := n.width() / 2
	switch {
	case n.width() <= maxWidth:
		return n, nil
	case n.leaf():
		return newLeaf(n.items[:half]), newLeaf(n.items[half:])
	}
	return newParent(n.children[:half]), newParent(n.children[half:])
}

// rooted returns the tree of the results of fit.
func rooted(left, right *node) *node {
	if right == nil {
		return left
	}
	return newParent([]*node{left, right})
}

func (n *node) height() (levels int) {
	for ; !n.leaf(); n = n.children[0] {
		levels++
	}
	return levels
}

// merge returns one node of the height of the higher tree, which can be too wide. All keys of a are below the keys of b.
func merge(a, b *node) *node {
	n := new(node)
	switch higher := a.height() - b.height(); {
	case higher > 0:
		last := len(a.children) - 1
		n.children = slices.Clone(a.children)
		n.replace(last, last+1, merge(a.children[last], b))
	case higher < 0:
		n.children = slices.Clone(b.children)
		n.replace(0, 1, merge(a, b.children[0]))
	case a.leaf():
		n.items = slices.Concat(a.items, b.items)
	default:
		n.children = slices.Concat(a.children, b.children)
	}
	return n.summarize()
}

// join returns the tree of both. All keys of a are below the keys of b.
func join(a, b *node) *node {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return rooted(merge(a, b).fit())
}

// split divides the tree into the keys below a key and the rest.
func (n *node) split(key string) (below, above *node) {
	if n == nil {
		return nil, nil
	}
	i, _ := n.below(key)
	switch {
	case i == 0:
		return nil, n
	case n.leaf():
		return newLeaf(n.items[:i]), newLeaf(n.items[i:])
	}
	below, above = n.children[i-1].split(key)
	return join(newParent(n.children[:i-1]), below), join(above, newParent(n.children[i:]))
}

// cut divides the tree into the keys outside of a span and the keys in it, in logarithmic time.
func (n *node) cut(s Span) (rest, inside *node) {
	below, inside := n.split(s.From)
	var above *node
	if s.To != "" {
		inside, above = inside.split(s.To)
	}
	return join(below, above), inside
}
