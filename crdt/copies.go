package crdt

import (
	"hash/maphash"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// The godoc teaches one rule for copies: call Clone. Existing programs may also rely on how assignment behaves:
//   - An assigned copy sees each change entirely or not at all.
//   - Copies of a zero value, and of an LWWRegister, are independent.
//   - Copies of a GCounter are independent until two replicas have counted; for a PNCounter, in the same direction.
//   - All other copies share their state, as with a Go map, until UnmarshalBinary separates a value from its copies.

// keyHash stands for the key of an ORMap inside one process. Unlike the key in an interface, it needs no allocation. 0
// means no key.
type keyHash uint64

var keySeed = maphash.MakeSeed()

func hashKey[K comparable](key K) keyHash { return keyHash(maphash.Comparable(keySeed, key) | 1) }

// severalKeys marks a merge of the copies of different keys. No hash is even.
const severalKeys keyHash = 2

// beforeMerge looks at the origin of a value that is merged. k is the kernel of into, and key is the keyHash of from.
func beforeMerge(k *kernelBase, into, from store, key keyHash) {
	switch {
	case k.loan != nil:
		k.loan.checkMerge(into, from, k.seen)
	case key == 0, key == k.copyOf:
	case k.copyOf != 0:
		k.copyOf = severalKeys
	case k.seen.IsEmpty():
		k.copyOf = key
	}
}

// A copy from ORMap.Get lacks the context of its map, so its next number may belong to another key. Therefore the changes of a copy
// are drafts, with numbers that no map reaches. A draft gets an ordinary number when it returns to a map.
const (
	firstDraft = 1 << 52
	draftBits  = 20 // the copies of two keys have different newest dots, and begin so many bits apart
)

// ownContext prepares a copy from ORMap.Get for its first change.
func (k *kernel[P]) ownContext() {
	if k.edit == nil && k.seen.IsEmpty() && !k.empty() {
		k.seen = withDrafts(k.context())
	}
}

// withDrafts makes the next dot of each known replica a draft.
func withDrafts(seen clock.DotSet) clock.DotSet {
	newest := map[coterie.NodeID]uint64{}
	for first, last := range seen.Runs() {
		newest[first.Node] = last
	}
	for node, seq := range newest {
		seen.Add(clock.Dot{Node: node, Seq: firstDraft + (seq<<draftBits)%(firstDraft/2)})
	}
	return seen
}

func hasDrafts(dots clock.DotSet) bool {
	for _, last := range dots.Runs() {
		if last >= firstDraft {
			return true
		}
	}
	return false
}

// adoptDrafts gives ordinary numbers to the drafts that the Update callback has brought into v. seen is the context of
// the map.
func (l *loan) adoptDrafts(v store, seen *clock.DotSet) {
	if !hasDrafts(l.changed) || hasDrafts(without(*seen, l.changed)) { // in the second case the map is a copy itself
		return
	}
	var drafts clock.DotSet
	for d := range l.changed.All() {
		if d.Seq >= firstDraft {
			drafts.Add(d)
		}
	}
	seen.Merge(l.changed)
	seen.Subtract(drafts)
	l.changed.Subtract(drafts)
	for d := range drafts.All() {
		if !v.core().holds(d) {
			continue
		}
		next := seen.Next(d.Node)
		l.changed.Add(next)
		if payload, err := v.appendDot(nil, d); err == nil && v.takeDot(next, payload) == nil {
			v.discard(d)
		} else { // an element without an encoding reaches no peer, so its number may stay
			l.changed.Add(d)
		}
	}
}
