package text

import (
	"cmp"
	"slices"

	"github.com/coterie-go/coterie"
)

// rewind says that the operations of a replica after upto were taken back. A Text holds only the last entry of the
// list, so the entries that every History has read are garbage.
type rewind struct {
	id   coterie.NodeID
	upto uint32
	next *rewind
}

// Rewind takes back the latest changes of t, which no other replica may have seen. The function reload must set t to
// its earlier state, by UnmarshalBinary and Merge. Rewind returns the error of reload. Package gossip calls it for a
// rejected change.
//
// Later edits reuse the names of the removed ones, so each History of t forgets these edits. It also loses the steps
// that they undid or made impossible to redo. Watchers get the difference as one remote Change.
func (t *Text) Rewind(reload func() error) error {
	old, before := *t, t.String()
	old.replicas = slices.Clone(t.replicas)
	t.watchers = nil
	t.replaced = nil // the document stays the same, so the Histories need not compare
	defer t.endRewind(&old, before)
	return reload()
}

// endRewind tells the Histories and the watchers how t differs from its old state, which had the text before.
func (t *Text) endRewind(old *Text, before string) {
	t.watchers = old.watchers
	t.replaced, t.loaded = old.replaced, old.loaded
	t.init()
	var by coterie.NodeID
	for _, r := range old.replicas {
		if upto := t.replicas[t.known(r.id)].upto; upto < r.upto {
			by = r.id
			if t.rewound != nil {
				t.rewound.next = &rewind{id: r.id, upto: upto}
				t.rewound = t.rewound.next
			}
		}
	}
	t.keepCopies(old)
	if c := difference([]rune(before), []rune(t.String())); c.Deleted > 0 || c.Inserted != "" {
		c.By, c.Remote = by, true
		t.notify(c)
	}
}

// keepCopies takes over the copies that a later state of the text knew, as far as they still exist.
func (t *Text) keepCopies(old *Text) {
	t.copies, t.copied = nil, old.copied
	for _, c := range old.copies {
		if id := old.replicas[c.to.replica].id; t.has(id, c.to.seq+c.n-1) {
			c.from.replica, c.to.replica = t.handle(old.replicas[c.from.replica].id), t.known(id)
			t.copies = append(t.copies, c)
		}
	}
	slices.SortStableFunc(t.copies, func(a, b copied) int { return cmp.Compare(a.from.replica, b.from.replica) })
}

// difference returns one change that turns a text into another, without their common beginning and end.
func difference(from, to []rune) Change {
	pos := 0
	for pos < min(len(from), len(to)) && from[pos] == to[pos] {
		pos++
	}
	for pos < min(len(from), len(to)) && from[len(from)-1] == to[len(to)-1] {
		from, to = from[:len(from)-1], to[:len(to)-1]
	}
	return Change{Pos: pos, Deleted: len(from) - pos, Inserted: string(to[pos:])}
}

// forgetRewound drops the edits that Rewind has taken back since the previous call.
func (h *History) forgetRewound() {
	for h.rewound.next != nil {
		if h.rewound = h.rewound.next; h.rewound.id == h.id {
			h.forget(func(c change) bool { return c.upto > h.rewound.upto })
		}
	}
}
