package stream

import (
	"cmp"
	"container/heap"
	"errors"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// matcher runs a Pattern. It stores events and no partial matches, whose number can be exponential.
// A cheap summary of each key tells when a match exists, and a search then finds its events.
type matcher[T any, K comparable] struct {
	Pattern[T, K]
	automaton       *automaton[T]
	op              *Operator[T, Match[T, K]]
	begins, forbids uint64 // the tests of the first step, and of all Not steps
	serials         *codec.Codec[uint64]
	events          *codec.Codec[savedEvent[T]]

	stored  table[uint64, *held[T, K]] // all events with their serials, without an index; the fields below follow from it
	byKey   table[K, *history[T, K]]
	waiting byTime[T, K] // the events that the watermark has not passed
	seen    held[T, K]   // the anchor of a ring of the other events; the oldest event follows it

	near   int             // a pass over so many events is cheaper than the means to avoid it
	failed map[stretch]int // the lowest index from which the current search has failed
	path   []*held[T, K]
}

type savedEvent[T any] struct {
	Event  T
	Time   instant
	Source int
	Seen   bool // the watermark has passed the event
	Spent  bool // the event is in a match; with Overlap, it has begun a match
}

type held[T any, K comparable] struct {
	savedEvent[T]
	serial       uint64 // rises in the order of arrival
	passes       uint64 // the set of tests
	history      *history[T, K]
	row          int         // the index in matcher.stored
	older, newer *held[T, K] // the neighbours in matcher.seen
}

// history holds the events of one key.
type history[T any, K comparable] struct {
	key   K
	count int           // waiting and seen events, without the released events
	seen  []*held[T, K] // oldest first; the first event can begin a match; released events stay until compact
	// latest has for each state the latest start of a partial match that is in it, or 0.
	// Between a match and compact it may be too high, which costs only a search.
	latest  []instant
	matched int                // the events of all matches since compact
	jumps   map[choice][]int32 // for the first seen events, the number of directly following events that do not fit
}

func (e *held[T, K]) compare(f *held[T, K]) int {
	if e.Time != f.Time {
		return cmp.Compare(e.Time, f.Time)
	}
	return cmp.Or(cmp.Compare(e.Source, f.Source), cmp.Compare(e.serial, f.serial))
}

// released reports whether a seen event has left the ring.
func (e *held[T, K]) released() bool { return e.older == nil }

type byTime[T any, K comparable] struct{ events []*held[T, K] }

func (h *byTime[T, K]) Len() int           { return len(h.events) }
func (h *byTime[T, K]) Less(i, j int) bool { return h.events[i].compare(h.events[j]) < 0 }
func (h *byTime[T, K]) Swap(i, j int)      { h.events[i], h.events[j] = h.events[j], h.events[i] }
func (h *byTime[T, K]) Push(e any)         { h.events = append(h.events, e.(*held[T, K])) }
func (h *byTime[T, K]) Pop() any {
	e := h.events[h.Len()-1]
	h.events = slices.Delete(h.events, h.Len()-1, h.Len())
	return e
}

func newMatcher[T any, K comparable](p Pattern[T, K], a *automaton[T], o *Operator[T, Match[T, K]]) engine[T] {
	m := &matcher[T, K]{Pattern: p, automaton: a, op: o, near: 16}
	m.serials, m.events, m.stored.tracked = codec.For[uint64](""), codec.For[savedEvent[T]](""), o.tracked
	m.seen.older, m.seen.newer = &m.seen, &m.seen
	for _, e := range a.states[a.start].edges {
		m.begins |= e.test
	}
	for _, s := range a.states[1:] {
		m.forbids |= s.forbids
	}
	return m
}

func (m *matcher[T, K]) keys() int { return len(m.byKey.rows) }

func (m *matcher[T, K]) test(event *T) (passes uint64) {
	for i, test := range m.automaton.tests {
		if (*test)(*event) {
			passes |= 1 << i
		}
	}
	return passes
}

func (m *matcher[T, K]) add(event *T, t, mark instant, source int) error {
	if t < mark {
		return ErrLate
	}
	passes := m.test(event)
	if passes == 0 {
		return nil
	}
	key := m.Key(*event)
	h, err := m.admit(key)
	for err != nil && m.step(m.op.watermark.Mark) { // the time of the event may make room
		h, err = m.admit(key)
	}
	if err != nil {
		return err
	}
	e := &held[T, K]{savedEvent: savedEvent[T]{Event: *event, Time: t, Source: source}, serial: m.op.counts.Read, passes: passes, history: h}
	e.row = m.stored.push(e.serial)
	m.stored.rows[e.row].value = e
	m.hold(e, key)
	heap.Push(&m.waiting, e)
	return nil
}

func (m *matcher[T, K]) historyOf(key K) *history[T, K] {
	if i := m.byKey.find(key); i >= 0 {
		return m.byKey.rows[i].value
	}
	return nil
}

// admit returns the history of a key, or nil, if there is room for an event.
func (m *matcher[T, K]) admit(key K) (*history[T, K], error) {
	switch h := m.historyOf(key); {
	case hasNaN(key):
		return nil, errNaN
	case h == nil && m.keys() >= m.MaxKeys:
		return nil, &LimitError{key, "MaxKeys", m.MaxKeys}
	case h != nil && h.count >= m.MaxPartial:
		m.op.starved = 2*len(h.seen) < h.count && m.op.watermark.lags()
		return nil, &LimitError{key, "MaxPartial", m.MaxPartial}
	default:
		return h, nil
	}
}

func (m *matcher[T, K]) hold(e *held[T, K], key K) {
	if e.history == nil {
		e.history = &history[T, K]{key: key, latest: make([]instant, len(m.automaton.states))}
		*m.byKey.edit(m.byKey.insert(key)) = e.history
	}
	e.history.count++
}

// release forgets a seen event. Later, trim or compact removes it from history.seen.
func (m *matcher[T, K]) release(e *held[T, K]) {
	m.stored.rows[len(m.stored.rows)-1].value.row = e.row
	m.stored.cut(e.row)
	e.older.newer, e.newer.older, e.older, e.newer = e.newer, e.older, nil, nil
	if e.history.count--; e.history.count == 0 {
		m.byKey.remove(m.byKey.find(e.history.key))
	}
}

func (m *matcher[T, K]) step(mark instant) bool {
	next, expiry := never, never
	if m.waiting.Len() > 0 {
		next = m.waiting.events[0].Time
	}
	oldest := m.seen.newer
	if oldest != &m.seen {
		expiry = oldest.Time + int64(m.Within)
	}
	switch {
	case expiry <= min(next, mark):
		m.op.reached = expiry
		m.expire(oldest)
	case next < mark || next == mark && m.waiting.events[0].Source == 0: // at the watermark, only a lower source can still come first
		m.op.reached = next
		m.see(heap.Pop(&m.waiting).(*held[T, K]))
	default:
		m.op.reached = mark
		return false
	}
	return true
}

func (m *matcher[T, K]) appendSeen(e *held[T, K]) {
	e.Seen, e.history.seen, e.older, e.newer = true, append(e.history.seen, e), m.seen.older, &m.seen
	e.older.newer, m.seen.older = e, e
	m.follow(e)
}

func (m *matcher[T, K]) see(e *held[T, K]) {
	h := e.history
	m.stored.edit(e.row)
	for m.appendSeen(e); h.latest[0] > e.Time-int64(m.Within) && m.search(h, false); {
		m.report(h)
	}
	h.latest[0] = 0 // no complete match is left
	if !m.alive(h, e.Time-int64(m.Within)+1, false) {
		for _, e := range h.seen {
			e.Spent = true
		}
	}
	m.trim(h)
}

// alive reports whether a partial match has begun since a time. With final, the match must only wait for its end.
func (m *matcher[T, K]) alive(h *history[T, K], since instant, final bool) bool {
	for i, start := range h.latest[:m.automaton.start] {
		if start >= since && (!final || m.automaton.states[i].final) {
			return true
		}
	}
	return false
}

// expire ends the partial matches that begin with the oldest event of a key.
func (m *matcher[T, K]) expire(e *held[T, K]) {
	if m.alive(e.history, e.Time, true) && m.search(e.history, true) {
		m.report(e.history)
	}
	e.Spent = true
	m.trim(e.history)
}

// trim releases the events before the first event that can begin a match.
func (m *matcher[T, K]) trim(h *history[T, K]) {
	for len(h.seen) > 0 && (h.seen[0].Spent || h.seen[0].passes&m.begins == 0) {
		if !h.seen[0].released() {
			m.release(h.seen[0])
		}
		h.dropOldest()
	}
}

func (h *history[T, K]) dropOldest() {
	h.seen[0] = nil
	h.seen = h.seen[1:]
	if h.jumps == nil { // even a loop over no map has a cost
		return
	}
	for c, jumps := range h.jumps {
		h.jumps[c] = jumps[min(1, len(jumps)):]
	}
}

// follow updates history.latest. Lower states come first, so the event moves no partial match twice.
func (m *matcher[T, K]) follow(e *held[T, K]) {
	latest := e.history.latest
	latest[m.automaton.start] = e.Time
	for i, start := range latest {
		s := &m.automaton.states[i]
		for _, edge := range s.edges {
			if e.fits(m.choiceFor(i, edge)) {
				latest[edge.to] = max(latest[edge.to], start)
			}
		}
		if e.passes&s.forbids != 0 {
			latest[i] = 0
		}
	}
}

// report makes a match of m.path, and spends its events.
func (m *matcher[T, K]) report(h *history[T, K]) {
	slices.Reverse(m.path)
	match := Match[T, K]{timeOf(m.path[0].Time), timeOf(m.op.reached), h.key, make([]T, len(m.path))}
	for i, e := range m.path {
		if match.Events[i] = e.Event; i == 0 || !m.Overlap {
			e.Spent = true
			m.stored.edit(e.row)
		}
	}
	m.op.ready = append(m.op.ready, match)
	if m.path[0].Time+int64(m.Within) == m.op.reached && (m.Overlap || len(m.path) == 1) {
		return // the only spent event expires now
	}
	if !m.Overlap {
		h.latest[0] = 0 // any other complete match needs the same last event
		for _, e := range m.path {
			if e.passes&m.forbids == 0 {
				m.release(e)
			}
		}
	}
	h.matched += len(m.path)
	if h.matched*m.near >= len(h.seen) { // a pass after each match would cost a busy key the square of its events
		m.compact(h)
	}
}

// compact removes the released events from a history, and makes its summary exact.
func (m *matcher[T, K]) compact(h *history[T, K]) {
	h.seen = slices.DeleteFunc(h.seen, (*held[T, K]).released)
	h.matched = 0
	h.jumps = nil
	clear(h.latest)
	for _, e := range h.seen {
		m.follow(e)
	}
}

func (m *matcher[T, K]) shape() ([]string, error) {
	keys, events := keyCodec[K](), codec.For[T]("event")
	return slices.Concat([]string{"it is a Pattern"}, keys.Shape, events.Shape), errors.Join(keys.Err, events.Err)
}

func (m *matcher[T, K]) save(w *codec.Writer, all bool) {
	m.stored.save(w, all, m.serials, func(w *codec.Writer, e **held[T, K]) { m.events.Write(w, &(*e).savedEvent) })
}

func (m *matcher[T, K]) load(r *wire.Reader) {
	m.stored.load(r, m.serials, func(r *wire.Reader, e **held[T, K]) {
		*e = new(held[T, K])
		m.events.Read(r, &(*e).savedEvent)
	})
}

func (m *matcher[T, K]) loaded() error {
	var all []*held[T, K]
	for i, r := range m.stored.rows {
		if r.value == nil {
			return errors.New("an event is missing")
		}
		r.value.serial, r.value.row, all = r.key, i, append(all, r.value)
	}
	slices.SortFunc(all, (*held[T, K]).compare)
	for _, e := range all {
		key := m.Key(e.Event)
		e.passes, e.history = m.test(&e.Event), m.historyOf(key)
		if m.hold(e, key); e.Seen {
			m.appendSeen(e)
		} else {
			heap.Push(&m.waiting, e)
		}
	}
	return nil
}
