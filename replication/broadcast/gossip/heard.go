package gossip

import (
	"slices"
	"time"
)

// span is the numbers from first to last.
type span struct{ first, last uint64 }

// heard is the set of messages of one source that have come.
type heard struct {
	source
	spans  []span // apart from each other and sorted
	peak   int    // the most spans since their array was last shrunk
	active time.Time
}

const (
	// baseSpans is the number of spans that a source may always have. Each kept message of the source permits one more.
	baseSpans = 256
	// digestSpans is the most spans of one source in a digest. One response cannot fill more gaps.
	digestSpans = maxChunk / overhead
)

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
		h.spans = deleteAt(h.spans, i)
	case before:
		h.spans[i-1].last = number
	case after:
		h.spans[i].first = number
	default:
		h.spans = slices.Insert(h.spans, i, span{number, number})
	}
	h.peak = max(h.peak, len(h.spans))
}

// missingAfter returns the change in the number of missing messages if this new message comes. A message is missing if
// an earlier and a later message have come.
func (h *heard) missingAfter(number uint64) int64 {
	if len(h.spans) == 0 {
		return 0
	}
	switch first, last := h.spans[0].first, h.spans[len(h.spans)-1].last; {
	case number < first:
		return int64(first - number - 1)
	case number > last:
		return int64(number - last - 1)
	}
	return -1
}

// giveUp bounds the spans. It treats the messages of the oldest gaps as received, so they are never delivered.
//
// A gap stays open while this node keeps the message behind it, because the other nodes probably keep the missing ones as long.
// A fixed number of gaps would not do: one burst on a lossy link opens thousands before the first round can fill one.
func (h *heard) giveUp(kept numbered) {
	for len(h.spans) > baseSpans {
		if kept.has(h.spans[1].first) && len(h.spans) <= baseSpans+kept.count {
			break
		}
		h.spans[1].first = h.spans[0].first
		h.spans = h.spans[1:]
	}
	if h.peak > 2*max(len(h.spans), baseSpans) {
		h.spans, h.peak = slices.Clone(h.spans), len(h.spans)
	}
}

// listed returns the spans for a digest. Beyond digestSpans, one span covers the gaps in the middle, so that they wait for
// a later round. The oldest gaps are listed because they expire first. The newest gaps are listed too, because no node may have
// the messages for the oldest ones.
func (h *heard) listed() []span {
	if len(h.spans) <= digestSpans {
		return h.spans
	}
	oldest, newest := h.spans[:digestSpans/2], h.spans[len(h.spans)-digestSpans/2:]
	spans := slices.Concat(oldest, newest[1:])
	spans[len(oldest)-1].last = newest[0].last
	return spans
}
