package kv

import (
	"math"
	"time"
)

// forgotten knows the keys that were deleted at revisions whose events are forgotten. With it a replica can tell that the
// keys of a watch have not changed since, so that a quiet watch goes on beside a busy store. It is not part of the
// replicated state: a replica that lacks it answers ErrCompacted.
type forgotten struct {
	young, old *node  // by key; Mod is the revision of the deletion
	floor      uint64 // the deletions up to this revision are no longer known
}

const (
	maxForgotten = 1 << 16 // keys in each of the two trees
	maxAtOnce    = 1 << 15 // the most deletions that a command may add, about 30 ms of work; with more, all are lost

	// leastSpare is the memory that each tree, and the late revisions, may take however small the limits are.
	leastSpare = 2 << 20
)

// add notes the deletions of a revision. It reports whether the floor has moved.
func (f *forgotten) add(e edition, number uint64, r *revision) (moved bool) {
	if r.gone() != nil {
		*f = forgotten{floor: number}
		return true
	}
	for _, event := range r.events() {
		if event.added == nil {
			f.young, _ = e.put(f.young, newItem(&KV{Key: event.key(), Mod: number}))
		}
	}
	return false
}

// age drops the old tree if the young tree is full, and reports whether it has. The keys of a tree may take a quarter of
// historyBytes. Call it once for a compaction: a second call could pass a revision that no waiting watch has seen yet.
func (f *forgotten) age(historyBytes int64) (moved bool) {
	if f.young == nil || f.young.len() < maxForgotten && f.young.keyBytes <= max(historyBytes/4, leastSpare) {
		return false
	}
	if f.old != nil {
		f.floor = f.old.newest
	}
	f.young, f.old = nil, f.young
	return true
}

// unchanged reports whether no key of the span has changed from a revision on. p is the newest state whose events f has.
func (f *forgotten) unchanged(p *past, span Span, from uint64) bool {
	since := scan{Span: span, after: from - 1, through: math.MaxUint64}
	return from > f.floor && !f.young.any(since) && !f.old.any(since) && !p.changedSince(span, from)
}

// lateRevision is a compacted revision that deleted very many keys. Such a revision can be over Config.HistoryBytes by
// itself, and is then compacted before a watch has seen it. Each replica keeps it for a while, beside the replicated state.
type lateRevision struct {
	revision
	number    uint64
	before    past      // the state before it
	forgotten forgotten // the deletions that were known before this revision
	at        time.Time // the time of the compaction, by the log's clock
	newest    uint64    // the revision of the store at that time; before has no later item
	held      int64     // the bytes of the items in before, and in the oldest state of the history
}

const (
	maxLate = 4
	lateFor = time.Minute
)

// keepLate adds a revision of the history to the late revisions.
func (s *Store) keepLate(number uint64) {
	s.freeze()
	before := s.past(number - 1)
	s.late = append(s.late, lateRevision{*s.history.of(number), number, before.frozen(), s.forgotten, s.now, s.revision, before.size()})
}

// chargeLate counts a compacted revision, because the late revisions can keep its items alive.
func (s *Store) chargeLate(r *revision) {
	for i := range s.late {
		l := &s.late[i]
		for _, e := range r.events() {
			if e.added != nil {
				l.held += e.added.size()
			}
			if e.removed != nil && e.removed.mod > l.newest {
				l.held -= e.removed.size()
			}
		}
	}
}

// dropLate releases the late revisions whose time is over, or that take too much memory. Each item that is not in the
// history is counted in held, so the limit on held bounds the whole heap.
func (s *Store) dropLate() {
	spare := max(s.bounds.maxBytes/2, leastSpare)
	for len(s.late) > 0 {
		if l := &s.late[0]; len(s.late) <= maxLate && s.now.Sub(l.at) <= lateFor && l.held-s.bounds.maxBytes <= spare {
			return
		}
		s.late[0], s.late = lateRevision{}, s.late[1:]
	}
}

// resume returns where a watch goes on whose position is in the forgotten history: in a late revision, or in the history.
func (s *Store) resume(span Span, at position) (late *lateRevision, next position, err error) {
	for i := range s.late {
		l := &s.late[i]
		if at.revision == l.number || at.revision < l.number && at.skip == 0 && l.forgotten.unchanged(&l.before, span, at.revision) {
			return l, position{revision: l.number, skip: at.skip}, nil
		}
	}
	if oldest := s.past(s.oldest()); at.skip == 0 && s.forgotten.unchanged(&oldest, span, at.revision) {
		return nil, position{revision: s.oldest() + 1}, nil
	}
	return nil, at, &CompactedError{Asked: at.revision, Oldest: s.oldest()}
}
