package kv

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// history has the revisions that can be read and watched.
type history struct {
	oldest    uint64     // the oldest revision that can be read; its events are forgotten
	revisions []revision // the later revisions, up to the newest
	bytes     int64      // the size of revisions
	segments  []segment  // consecutive; the revisions before the first segment have lost their index
	deleted   uint64     // the newest revision that has deleted a key
	indexed   uint64     // the next segment begins after this revision
	unindexed int        // the weight of the revisions after indexed

	digests map[spanAt]digest // a cache for Store.digestFor; it ends with its history, and is not in a snapshot
}

func newHistory(oldest uint64) history { return history{oldest: oldest, indexed: oldest} }

// of returns a revision after the oldest.
func (h *history) of(number uint64) *revision { return &h.revisions[number-h.oldest-1] }

func (h *history) add(r revision) {
	if c := r.many; c != nil && cap(c.events)-len(c.events) > len(c.events)/8 {
		c.events = slices.Clone(c.events) // without the spare capacity
	}
	h.revisions = append(h.revisions, r)
	if r.gone() != nil || r.deletes() > 0 {
		h.deleted = h.oldest + uint64(len(h.revisions))
	}
	h.bytes += r.size()
	h.unindexed += r.weight()
}

// dropBefore makes a revision the oldest. It clears the dropped elements, which would keep their items alive.
func (h *history) dropBefore(first uint64) {
	dropped := h.revisions[:first-h.oldest]
	for i := range dropped {
		h.bytes -= dropped[i].size()
		if h.oldest+uint64(i) >= h.indexed {
			h.unindexed -= dropped[i].weight()
		}
	}
	clear(dropped)
	h.oldest, h.revisions, h.indexed = first, h.revisions[len(dropped):], max(h.indexed, first)
	for len(h.segments) > 0 && h.segments[0].after < first {
		h.segments[0], h.segments = segment{}, h.segments[1:]
	}
}

// revision has the events that led to a state, in order. Many keys that were deleted at once are kept as one tree, and their
// events are made when they are read. The struct is small, because Config.HistoryBytes may count only 64 bytes for it.
type revision struct {
	only [1]event // the event of a revision with one event
	many *changes // the events of any other revision
}

// changes are the events of a revision.
type changes struct {
	events []event
	gone   *[]gone // nil in most revisions
	bytes  int64   // as Config.HistoryBytes counts them
}

// event is the change of one key. A new key has no removed item, and a deletion has no added item.
type event struct{ added, removed *item }

// gone are keys that were deleted at once, after so many of the events.
type gone struct {
	after int
	keys  *node
}

func (e event) key() string { return cmp.Or(e.added, e.removed).key() }

// public returns the Event at a revision.
func (e event) public(number uint64) Event {
	if e.added == nil {
		return Event{KV: KV{Key: e.removed.key(), Mod: number}}
	}
	return Event{KV: e.added.kv()}
}

// size is how many bytes the event counts in Config.HistoryBytes.
func (e event) size() int64 {
	if e.added == nil {
		return int64(e.removed.keyBytes) + keyOverhead
	}
	return e.added.size()
}

// goneBytes is how many bytes the deletion of keys counts in Config.HistoryBytes.
func goneBytes(keys *node) int64 { return keys.keyBytes + int64(keys.len())*keyOverhead }

func (r *revision) record(e event) {
	if r.empty() {
		r.only[0] = e
		return
	}
	c := r.widen()
	c.events, c.bytes = append(c.events, e), c.bytes+e.size()
}

func (r *revision) recordGone(keys *node) {
	c := r.widen()
	c.gone, c.bytes = new(append(r.gone(), gone{len(c.events), keys})), c.bytes+goneBytes(keys)
}

// widen makes room for more than one event.
func (r *revision) widen() *changes {
	if r.many == nil {
		*r = revision{many: &changes{events: slices.Clone(r.events()), bytes: r.size()}}
	}
	return r.many
}

func (r *revision) empty() bool { return *r == revision{} }

// events are the single events.
func (r *revision) events() []event {
	switch {
	case r.many != nil:
		return r.many.events
	case r.empty():
		return nil
	}
	return r.only[:]
}

func (r *revision) gone() []gone {
	if r.many == nil || r.many.gone == nil {
		return nil
	}
	return *r.many.gone
}

// size is how many bytes the events count in Config.HistoryBytes.
func (r *revision) size() int64 {
	switch {
	case r.many != nil:
		return r.many.bytes
	case r.empty():
		return 0
	}
	return r.only[0].size()
}

func (r *revision) len() int {
	n := len(r.events())
	for _, g := range r.gone() {
		n += g.keys.len()
	}
	return n
}

// deletes is how many of the single events are deletions.
func (r *revision) deletes() (n int) {
	for _, e := range r.events() {
		if e.added == nil {
			n++
		}
	}
	return n
}

// all yields the events of a span, without the first ones, which are skipped. number is the revision.
func (r *revision) all(number uint64, s Span, skip int) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		events, next := r.events(), 0
		single := func(end int) bool {
			for ; next < end; next++ {
				if !s.Contains(events[next].key()) {
					continue
				}
				if skip > 0 {
					skip--
				} else if !yield(events[next].public(number)) {
					return false
				}
			}
			return true
		}
		for _, g := range r.gone() {
			if !single(g.after) {
				return
			}
			n := g.keys.count(s)
			if skip >= n {
				skip -= n
				continue
			}
			rest := Span{From: g.keys.nth(g.keys.rank(s.From) + skip).key(), To: s.To}
			skip = 0
			for it := range g.keys.all(rest, false) {
				if !yield(event{removed: it}.public(number)) {
					return
				}
			}
		}
		single(len(events))
	}
}

// list is all events of a revision.
func (r *revision) list(number uint64) []Event {
	return slices.AppendSeq(make([]Event, 0, r.len()), r.all(number, Span{}, 0))
}

// trim forgets the oldest revisions beyond the bounds, and indexes the others.
func (s *Store) trim() {
	first, bytes := s.oldest(), s.history.bytes
	for s.revision-first > uint64(s.bounds.historySize) || bytes > s.bounds.historyBytes && first < s.revision {
		first++
		bytes -= s.history.of(first).size()
	}
	if first > s.oldest() {
		s.compact(first)
	}
	s.history.index(s.segment)
}

// compact forgets all revisions before one, which is in the history.
func (s *Store) compact(first uint64) {
	dropped := s.history.revisions[:first-s.oldest()]
	deletes, bulks := 0, 0
	for i := range dropped {
		deletes += dropped[i].deletes()
		if dropped[i].gone() != nil {
			bulks++
		}
	}
	lost, moved := deletes > maxAtOnce, false
	if lost {
		s.forgotten = forgotten{floor: first}
	}
	for i := range dropped {
		r, number := &dropped[i], s.oldest()+uint64(i)+1
		if r.gone() != nil {
			if bulks--; bulks < maxLate {
				s.keepLate(number)
			}
		}
		s.chargeLate(r)
		moved = !lost && s.forgotten.add(s.newEdition(), number, r) || moved
	}
	if s.forgotten.age(s.bounds.historyBytes) || moved {
		s.news.AllChanged() // each waiting watch looks now, as long as it can tell that nothing has changed
	}
	s.history.dropBefore(first)
	s.dropLate()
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

// responseBytes is how many bytes an event counts in the size of a response.
func (e Event) responseBytes() int { return len(e.KV.Key) + len(e.KV.Value) + 32 }

// batchLimit ends a batch of events.
type batchLimit struct{ bytes, events int }

var fullBatch = batchLimit{maxResponse, math.MaxInt}

func (l batchLimit) reached(bytes, events int) bool { return bytes >= l.bytes || events >= l.events }

// since returns the events of a span from a position on, until they reach a limit, and the next position.
func (s *Store) since(span Span, at position, limit batchLimit) (events []Event, next position, err error) {
	size, touched := 0, false
	for at.revision <= s.revision && !limit.reached(size, len(events)) {
		var r *revision
		var late *lateRevision
		if at.revision > s.oldest() {
			if touched = touched || new(s.past(at.revision-1)).touched(span); !touched {
				return events, at.after(s.revision), nil // a quiet watch need not read the events
			}
			r = s.history.of(at.revision)
		} else if late, at, err = s.resume(span, at); err != nil {
			if len(events) > 0 {
				return events, at, nil // the error comes with the next response
			}
			return nil, at, err
		} else if late == nil {
			continue
		} else {
			r = &late.revision
		}
		for e := range r.all(at.revision, span, at.skip) {
			if limit.reached(size, len(events)) {
				return events, at, nil
			}
			events = append(events, e)
			size += e.responseBytes()
			at.skip++
		}
		at = position{revision: at.revision + 1}
	}
	return events, at, nil
}

func responseBytesOf(events []Event) (bytes int) {
	for i := range events {
		bytes += events[i].responseBytes()
	}
	return bytes
}

func appendEvents(b []byte, events []Event) []byte {
	b = slices.Grow(b, responseBytesOf(events))
	b = wire.AppendUvarint(b, uint64(len(events)))
	for i := range events {
		b = appendKV(b, &events[i].KV)
	}
	return b
}

func readEvents(r *wire.Reader) (events []Event) {
	n := r.Count(minKV)
	events = slices.Grow(events, n)
	for range n {
		events = append(events, Event{KV: readKV(r)})
	}
	return events
}
