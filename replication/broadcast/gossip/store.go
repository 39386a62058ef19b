package gossip

import (
	"slices"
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

// store holds the messages that are kept for other nodes, oldest first, and remembers which messages have come.
type store struct {
	all      []*rumor // those from head on are kept
	head     int
	byID     map[id]*rumor
	bytes    int
	bySource map[source]numbered
	arrivals uint64
	missing  int64 // see Metrics.Missing

	heard map[source]*heard
	order []*heard // the values of the map heard, in the order of their first messages
}

func (s *store) init() {
	s.byID, s.heard = map[id]*rumor{}, map[source]*heard{}
	s.bySource = map[source]numbered{}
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
	s.missing += h.missingAfter(m.number)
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
	s.bySource[r.source] = s.bySource[r.source].with(r)
	s.boundGaps(r.source)
}

// boundGaps follows each change in the kept messages of a source.
func (s *store) boundGaps(of source) {
	if h := s.heard[of]; h != nil && h.peak > baseSpans {
		h.giveUp(s.bySource[of])
	}
}

// unlist removes a message from bySource.
func (s *store) unlist(r *rumor) {
	if rest := s.bySource[r.source].without(r); rest.count > 0 {
		s.bySource[r.source] = rest
	} else {
		delete(s.bySource, r.source)
	}
}

// appendMissing appends the first messages of one source that lie outside the spans and are not in flight, until they exceed one
// payload. It skips a whole span by one search.
func appendMissing(missing []*rumor, kept numbered, spans []span, sent *flight) []*rumor {
	for r, size := kept.from(0), 0; r != nil && size <= maxChunk; {
		if len(spans) > 0 && spans[0].first <= r.number {
			if spans[0].last >= r.number {
				r = kept.from(spans[0].last + 1)
			}
			spans = spans[1:]
			continue
		}
		if !sent.carries(r) {
			missing = append(missing, r)
			size += r.size()
		}
		r = kept.from(r.number + 1)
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
		s.boundGaps(s.all[s.head].source)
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
