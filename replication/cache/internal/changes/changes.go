// Package changes remembers which tags or keys have changed while loads run. A load learns its tags and dependencies only
// at its end, and then asks whether one of them has changed since its start.
package changes

import (
	"maps"
	"slices"
)

// Limit is the number of different names that may change during one load. A Log holds at most twice as many, in about
// 20 MB. An older load finds every name changed, which is safe.
const Limit = 1 << 18

const minPrune = 1 << 10

// Log maps the hash of each name to the number of its last change. The caller numbers the changes in rising order. The
// zero value is empty. A Log is deterministic, and not safe for concurrent use.
type Log struct {
	floor   uint64 // every name counts as changed at this number
	latest  map[uint64]uint64
	pruneAt int
}

// Add records a change. Now and then it calls oldest, which returns the lowest number that Since may still get.
func (l *Log) Add(hash, number uint64, oldest func() uint64) {
	if len(l.latest) >= max(l.pruneAt, minPrune) {
		l.prune(oldest())
	}
	if l.latest == nil {
		l.latest = map[uint64]uint64{}
	}
	l.latest[hash] = number
}

func (l *Log) prune(oldest uint64) {
	if l.floor = max(l.floor, oldest); len(l.latest) > Limit {
		numbers := slices.Sorted(maps.Values(l.latest))
		l.floor = max(l.floor, numbers[len(numbers)-Limit-1])
	}
	kept := map[uint64]uint64{} // a map does not shrink
	for hash, number := range l.latest {
		if number > l.floor {
			kept[hash] = number
		}
	}
	l.latest, l.pruneAt = kept, 2*len(kept)
}

// AddAll records a change of every name, and frees the memory. Use it in place of Add while no load runs.
func (l *Log) AddAll(number uint64) { *l = Log{floor: number} }

// Since reports whether a name may have changed after the given number.
func (l *Log) Since(number, hash uint64) bool { return max(l.floor, l.latest[hash]) > number }
