package kv

import (
	"iter"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// revision is one state of the past, with the changes that led to it.
type revision struct {
	number uint64
	root   *node
	changes
	bytes int64
}

// changes are the events of a revision, in order. The oldest revision has none. Many keys that were deleted at once are kept
// as one tree, and their events are made when they are read.
type changes struct {
	events  []Event
	deletes int // how many of events are deletions
	gone    []gone
}

// gone are keys that were deleted at once, after so many of the events.
type gone struct {
	after int
	keys  *node
}

func (c *changes) empty() bool { return len(c.events) == 0 && len(c.gone) == 0 }

func (c *changes) len() int {
	n := len(c.events)
	for _, g := range c.gone {
		n += g.keys.len()
	}
	return n
}

// size returns the bytes of the events, as Config.HistoryBytes counts them.
func (c *changes) size() (bytes int64) {
	for i := range c.events {
		bytes += c.events[i].KV.size()
	}
	for _, g := range c.gone {
		bytes += g.keys.keyBytes + int64(g.keys.len())*(&KV{}).size()
	}
	return bytes
}

// all yields the events of a span, without the first ones, which are skipped. number is the revision.
func (c *changes) all(number uint64, s Span, skip int) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		next := 0
		single := func(end int) bool {
			for ; next < end; next++ {
				if !s.Contains(c.events[next].KV.Key) {
					continue
				}
				if skip > 0 {
					skip--
				} else if !yield(c.events[next]) {
					return false
				}
			}
			return true
		}
		for _, g := range c.gone {
			if !single(g.after) {
				return
			}
			n := g.keys.count(s)
			if skip >= n {
				skip -= n
				continue
			}
			rest := Span{From: g.keys.nth(g.keys.rank(s.From) + skip), To: s.To}
			skip = 0
			for k := range g.keys.all(rest, false) {
				if !yield(Event{KV: KV{Key: k.Key, Mod: number}}) {
					return
				}
			}
		}
		single(len(c.events))
	}
}

// list is all events of a revision.
func (c *changes) list(number uint64) []Event {
	if len(c.gone) == 0 {
		return c.events
	}
	events := make([]Event, 0, c.len())
	for e := range c.all(number, Span{}, 0) {
		events = append(events, e)
	}
	return events
}

// trim forgets the oldest revisions beyond the bounds.
func (s *Store) trim() {
	first := s.oldest()
	past := s.past
	for i := 1; s.revision-first > uint64(s.bounds.historySize) || past > s.bounds.historyBytes && first < s.revision; i++ {
		first++
		past -= s.history[i].bytes
	}
	if first > s.oldest() {
		s.compact(first)
	}
}

// compact forgets all revisions before one, which is in the history.
func (s *Store) compact(first uint64) {
	gone := int(first - s.oldest())
	deletes := 0
	for i := range gone {
		deletes += s.history[i+1].deletes
	}
	lost := deletes > maxAtOnce
	if lost {
		s.forgotten = forgotten{floor: first}
	}
	for i := range gone {
		s.past -= s.history[i].bytes
		if r := &s.history[i+1]; len(r.gone) > 0 {
			s.late = append(s.late, lateRevision{*r, s.history[i].root, s.forgotten, s.now})
			s.late = s.late[max(0, len(s.late)-maxLate):]
		}
		if !lost && s.forgotten.add(s.priorities, &s.history[i+1]) {
			s.news.AllChanged() // who waits looks now, as long as it can tell that nothing has changed
		}
		s.history[i] = revision{} // append copies what is left sooner or later, but till then nothing may be pinned
	}
	s.history = s.history[gone:]
	oldest := &s.history[0]
	s.past -= oldest.bytes
	oldest.changes, oldest.bytes = changes{}, 0
}

// forgotten knows the keys that were deleted at revisions whose events are forgotten. With it a replica can tell that the
// keys of a watch have not changed since, so that a quiet watch goes on beside a busy store. It is not part of the
// replicated state: a replica that lacks it answers ErrCompacted.
type forgotten struct {
	young, old *node  // by key; Mod is the revision of the deletion
	floor      uint64 // what was deleted up to this revision is not known any more
}

const (
	maxForgotten = 1 << 16 // keys in each of the two trees
	maxAtOnce    = 1 << 15 // deletions that one command may add, about 30 ms of work; with more all are lost
)

// add notes what a revision has deleted. It reports whether the floor has moved.
func (f *forgotten) add(p priorities, r *revision) bool {
	if len(r.gone) > 0 {
		*f = forgotten{floor: r.number}
		return true
	}
	if r.deletes == 0 {
		return false
	}
	for i := range r.events {
		if e := &r.events[i]; e.Deleted() {
			f.young = f.young.put(p, &KV{Key: e.KV.Key, Mod: r.number})
		}
	}
	if f.young.len() < maxForgotten {
		return false
	}
	if f.old != nil {
		f.floor = f.old.newest
	}
	f.young, f.old = nil, f.young
	return true
}

// unchanged reports whether no key of the span has changed from a revision on. root is the newest state whose events f has.
func (f *forgotten) unchanged(root *node, span Span, from uint64) bool {
	return from > f.floor && !root.changedSince(span, from) && !f.young.changedSince(span, from) && !f.old.changedSince(span, from)
}

// lateRevision is a compacted revision that deleted very many keys. Such a revision can be over Config.HistoryBytes by
// itself, and is then compacted before a watch has seen it. Each replica keeps it for a while, beside the replicated state.
type lateRevision struct {
	revision
	before    *node     // the state before it
	forgotten forgotten // what was known before it
	at        time.Time // of the log's clock
}

const (
	maxLate = 4
	lateFor = time.Minute
)

// dropLate lets the late revisions go whose time is over.
func (s *Store) dropLate() {
	for len(s.late) > 0 && s.now.Sub(s.late[0].at) > lateFor {
		s.late[0] = lateRevision{}
		s.late = s.late[1:]
	}
}

// resume returns where a watch goes on whose position is in the forgotten history: in a late revision, or in the history.
func (s *Store) resume(span Span, at position) (late *lateRevision, next position, err error) {
	for i := range s.late {
		l := &s.late[i]
		if at.revision == l.number || at.revision < l.number && at.skip == 0 && l.forgotten.unchanged(l.before, span, at.revision) {
			return l, position{revision: l.number, skip: at.skip}, nil
		}
	}
	if at.skip == 0 && at.revision > 0 && s.forgotten.unchanged(s.history[0].root, span, at.revision) {
		return nil, position{revision: s.oldest() + 1}, nil
	}
	return nil, at, &CompactedError{Asked: at.revision, Oldest: s.oldest()}
}

// position is where a watch goes on: after so many events of the span at a revision.
type position struct {
	revision uint64
	skip     int
}

// after is the position of a watch for which there is nothing up to a revision. A watch can begin in the future.
func (p position) after(revision uint64) position {
	if revision < p.revision {
		return p
	}
	return position{revision: revision + 1}
}

// since returns the events of a span from a position on, about maxAnswer bytes of them, and the next position. An answer to
// a client of release 1 has whole revisions only.
func (s *Store) since(span Span, at position, whole bool) (events []Event, next position, err error) {
	size := 0
	for at.revision <= s.revision && size < maxAnswer {
		var r *revision
		var late *lateRevision
		if at.revision > s.oldest() {
			r = &s.history[at.revision-s.oldest()]
		} else if late, at, err = s.resume(span, at); err != nil {
			if len(events) > 0 {
				return events, at, nil // the error comes with the next answer
			}
			return nil, at, err
		} else if late == nil {
			continue
		} else {
			r = &late.revision
		}
		for e := range r.all(r.number, span, at.skip) {
			if size >= maxAnswer && !whole {
				return events, at, nil
			}
			events = append(events, e)
			size += len(e.KV.Key) + len(e.KV.Value) + 32
			at.skip++
		}
		at = position{revision: at.revision + 1}
	}
	return events, at, nil
}

func appendEvents(b []byte, events []Event) []byte {
	b = wire.AppendUvarint(b, uint64(len(events)))
	for i := range events {
		b = appendKV(b, &events[i].KV)
	}
	return b
}

func readEvents(r *wire.Reader) (events []Event) {
	for range r.Count(minKV) {
		events = append(events, Event{KV: readKV(r)})
	}
	return events
}
