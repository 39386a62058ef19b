// Package compaction holds the one rule for when a journal or a log is compacted.
//
// A compaction writes the whole state and releases the records before it. It is due after a configured number of bytes,
// or after the size of the state if that is larger. That bounds both costs, whatever the sizes of the records:
//   - The journal holds the state, and at most the larger of the two sizes in changes.
//   - Compactions write as many bytes as the changes while the state keeps its size, and at most three times as many.
//
// Replayed records count like new ones. Otherwise a process that restarts often would never compact.
package compaction

// Spacing says how much of the log lies between two compactions.
type Spacing struct {
	// Bytes rises to the size of the state, so that compactions cost no more writes than the log does. If it is not
	// positive, bytes do not count.
	Bytes   int64
	Most    int64 // the limit of that rise; 0 is none
	Entries int   // if positive, so many entries make a compaction due too
}

// After returns the bytes of log that follow a state of a size, until the next compaction is due.
func (s Spacing) After(size int64) int64 {
	if s.Most > 0 {
		size = min(size, s.Most)
	}
	return max(s.Bytes, size)
}

// Growth measures the log since the last compaction. The zero value is an empty log.
type Growth struct {
	Bytes   int64 // the bytes of the entries since the last compaction
	Entries int   // the number of these entries
	// State is the bytes that the last compaction wrote. A store that knows the current size of its state may set it to
	// that size, so that a deletion frees the disk sooner.
	State int64
}

// Add counts an entry that was saved or replayed.
func (g *Growth) Add(size int) {
	g.Entries++
	g.Bytes += int64(size)
}

// Compacted begins the count again, after a state of a size was saved or replayed.
func (g *Growth) Compacted(state int) { *g = Growth{State: int64(state)} }

// Replayed ends the replay of a journal in which the records of a state look like changes. The state has the given
// size, and the other bytes that were added count as changes. Otherwise each restart would write a large state again.
func (g *Growth) Replayed(state int) {
	g.State = int64(state)
	g.Bytes = max(0, g.Bytes-g.State)
}

// Due reports whether the next compaction is due.
func (g *Growth) Due(s Spacing) bool {
	if s.Entries > 0 && g.Entries >= s.Entries {
		return true
	}
	return s.Bytes > 0 && g.Bytes >= s.After(g.State)
}
