package crdt

import (
	"fmt"
	"hash/maphash"
)

// keyHash stands for the key of an ORMap inside one process. Unlike the key in an interface, it needs no allocation. 0 is no key.
type keyHash uint64

var keySeed = maphash.MakeSeed()

func hashKey[K comparable](key K) keyHash { return keyHash(maphash.Comparable(keySeed, key) | 1) }

func (k *kernel[P]) copiedKey() *keyHash { return &k.copyOf }

// beforeMerge handles the merges in which one dot may name two operations. k is the kernel of into.
func (k *kernel[P]) beforeMerge(into, from store, key keyHash) {
	if k.loan != nil || key != 0 {
		k.separateDots(into, from, key)
	}
}

// separateDots refuses such a merge inside Update. Elsewhere it keeps both operations. A copy from ORMap.Get lacks the context of
// its map, so a change of the copy may take the dot of another key.
func (k *kernel[P]) separateDots(into, from store, key keyHash) {
	if k.loan != nil {
		k.loan.checkMerge(into, from)
		return
	}
	if key == k.copyOf || k.edit != nil || k.seen.IsEmpty() {
		return
	}
	used := k.context().Clone()
	used.Merge(from.core().context())
	for d := range from.core().dots() {
		// Any other value that has seen d and lacks it may have removed this very operation.
		taken := k.seen.Contains(d) && (k.copyOf != 0 || k.holds(d))
		if !taken || sameOperation(into, from, d) {
			continue
		}
		free := used.Next(d.Node)
		payload, err := from.appendDot(nil, d)
		if err == nil {
			err = into.takeDot(free, payload)
		}
		if err != nil {
			panic(fmt.Sprint("crdt: merge of the changed copies of two keys: ", err))
		}
		k.seen.Add(free)
	}
}
