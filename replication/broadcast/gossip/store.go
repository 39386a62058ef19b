package gossip

import (
	"slices"
	"sort"
	"time"

	"github.com/coterie-go/coterie"
)

// source is one incarnation of a sender.
type source struct {
	node  coterie.NodeID
	epoch uint64
}

// id names one message.
type id struct {
	source
	number uint64
}

// rumor is one message.
type rumor struct {
	id
	hops int
	body []byte
	from coterie.NodeID // the node that brought it; empty for this node's own

	came     time.Time
	arrival  uint64 // its place in the order of arrivals
	interest int    // Push: the remaining interest
	rounds   int    // Push: the rounds in which the message may still be sent
}

func (r *rumor) size() int { return len(r.body) + overhead }

// span is the numbers from first to last.
type span struct{ first, last uint64 }

// heard is the set of messages of one source that have come.
type heard struct {
	source
	spans  []span // apart from each other and sorted
	active time.Time
}

// maxSpans bounds the gaps that are remembered of a source. Beyond the bound, the messages in the oldest gap are given
// up.
const maxSpans = 256

func (h *heard) has(number uint64) bool { return covers(h.spans, number) }

func covers(spans []span, number uint64) bool {
	_, found := slices.BinarySearchFunc(spans, number, func(s span, n uint64) int {
		switch {
		case s.last < n:
			return -1
		case s.first > n:
			return 1
		}
		return 0
	})
	return found
}

// add adds a number that has not come.
func (h *heard) add(number uint64) {
	i, _ := slices.BinarySearchFunc(h.spans, number, func(s span, n uint64) int {
		if s.last < n {
			return -1
		}
		return 1
	})
	before := i > 0 && h.spans[i-1].last == number-1
	after := i < len(h.spans) && h.spans[i].first == number+1
	switch {
	case before && after:
		h.spans[i-1].last = h.spans[i].last
		h.spans = slices.Delete(h.spans, i, i+1)
	case before:
		h.spans[i-1].last = number
	case after:
		h.spans[i].first = number
	default:
		h.spans = slices.Insert(h.spans, i, span{number, number})
	}
	if len(h.spans) > maxSpans {
		h.spans[1].first = h.spans[0].first
		h.spans = slices.Delete(h.spans, 0, 1)
	}
}

// store holds the messages that are kept for other nodes, oldest first, and remembers which messages have come.
type store struct {
	all      []*rumor // those from head on are kept
	head     int
	byID     map[id]*rumor
	bytes    int
	bySource map[source][]*rumor // the kept messages of each source, sorted by number
	arrivals uint64

	heard map[source]*heard
	order []*heard // the values of the map heard, in the order of their first messages
}

func (s *store) init() {
	s.byID, s.heard = map[id]*rumor{}, map[source]*heard{}
	s.bySource = map[source][]*rumor{}
}

func (s *store) has(m id) bool {
	h := s.heard[m.source]
	return h != nil && h.has(m.number) || s.byID[m] != nil
}

// note remembers that a message has come.
func (s *store) note(m id, now time.Time, remember int) {
	h := s.heard[m.source]
	if h == nil {
		if len(s.order) >= remember {
			s.forgetSource()
		}
		h = &heard{source: m.source}
		s.heard[m.source] = h
		s.order = append(s.order, h)
	}
	h.add(m.number)
	h.active = now
}

// add takes a message that has not come before.
func (s *store) add(r *rumor, now time.Time, remember int) {
	s.note(r.id, now, remember)
	r.came = now
	s.all = append(s.all, r)
	s.byID[r.id] = r
	s.bytes += r.size()
	s.arrivals++
	r.arrival = s.arrivals
	of := s.bySource[r.source]
	s.bySource[r.source] = slices.Insert(of, beyond(of, r.number), r)
}

// beyond returns the index of the first message with a greater number.
func beyond(sorted []*rumor, number uint64) int {
	return sort.Search(len(sorted), func(i int) bool { return sorted[i].number > number })
}

// unlist removes a message from bySource. The oldest message is near the front, so the front moves.
func (s *store) unlist(r *rumor) {
	of := s.bySource[r.source]
	if len(of) == 1 {
		delete(s.bySource, r.source)
		return
	}
	copy(of[1:], of[:beyond(of, r.number)-1])
	of[0] = nil
	s.bySource[r.source] = of[1:]
}

// appendMissing appends the first messages of one source that lie outside the spans and are not in flight, until they exceed one
// payload. It skips a whole span by one search.
func appendMissing(missing, sorted []*rumor, spans []span, sent *flight) []*rumor {
	for size := 0; len(sorted) > 0 && size <= maxChunk; {
		if len(spans) > 0 && spans[0].first <= sorted[0].number {
			sorted = sorted[beyond(sorted, spans[0].last):]
			spans = spans[1:]
			continue
		}
		if !sent.carries(sorted[0]) {
			missing = append(missing, sorted[0])
			size += sorted[0].size()
		}
		sorted = sorted[1:]
	}
	return missing
}

// forgetSource forgets the source that was silent for longest. There are many, and it is rare.
func (s *store) forgetSource() {
	oldest := 0
	for i, h := range s.order {
		if h.active.Before(s.order[oldest].active) {
			oldest = i
		}
	}
	delete(s.heard, s.order[oldest].source)
	s.order = slices.Delete(s.order, oldest, oldest+1)
}

// kept returns the messages that are kept, oldest first.
func (s *store) kept() []*rumor { return s.all[s.head:] }

// evict forgets messages that have been kept long enough, and the oldest if they are too many.
func (s *store) evict(before time.Time, most int) (evicted uint64) {
	for s.head < len(s.all) && (s.bytes > most || s.all[s.head].came.Before(before)) {
		if s.bytes > most {
			evicted++
		}
		s.bytes -= s.all[s.head].size()
		delete(s.byID, s.all[s.head].id)
		s.unlist(s.all[s.head])
		s.all[s.head] = nil
		s.head++
	}
	if s.head > len(s.all)/2 { // so that each is moved once at most, in the mean
		n := copy(s.all, s.kept())
		clear(s.all[n:])
		s.all, s.head = s.all[:n], 0
	}
	return evicted
}
