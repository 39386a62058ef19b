package merkle

// bookmark is the position of a user's loop, which may change the trees. A change moves items and pages under the running
// walk. So the walk then stops, and a new walk goes on after the last key.
type bookmark struct {
	last     item
	resuming bool // the walk has not passed last yet
}

// advance moves the bookmark to an item. It returns false for the items that a new walk meets again.
func (mark *bookmark) advance(it *item) bool {
	if mark.resuming && it.compare(mark.last.place, mark.last.key) <= 0 {
		return false
	}
	mark.last = *it
	mark.resuming = false
	return true
}

// each is walk for a function that may change the tree.
func (t *Tree) each(s span, yield func(item) bool) {
	var mark bookmark
	for changed := true; changed; s.low = mark.last.place {
		changed = false
		before := t.changes()
		t.walk(s, func(it *item) bool {
			if !mark.advance(it) {
				return true
			}
			if !yield(mark.last) {
				return false
			}
			changed = t.changes() != before
			return !changed
		})
		mark.resuming = true
	}
}

// eachDifference is diff for a function that may change both trees.
func eachDifference(a, b *Tree, yield func(string, Side) bool) {
	var mark bookmark
	for changed := true; changed; {
		changed = false
		before := a.changes() + b.changes()
		diff(a.root(), b.root(), all, mark.last.place, func(it *item, side Side) bool {
			if !mark.advance(it) {
				return true
			}
			if !yield(it.key, side) {
				return false
			}
			changed = a.changes()+b.changes() != before
			return !changed
		})
		mark.resuming = true
	}
}
