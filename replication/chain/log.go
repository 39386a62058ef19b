package chain

import (
	"github.com/coterie-go/coterie"
)

// term names the part of the history that one head wrote in one incarnation. Terms of a chain rise. A term and a
// sequence number identify the whole history up to there: only the head writes in its term, and it writes each number
// once.
type term struct {
	epoch uint64 // the epoch of the view
	boot  uint64 // counts the starts of the head
}

func (t term) before(o term) bool {
	return t.epoch < o.epoch || t.epoch == o.epoch && t.boot < o.boot
}

// Entry is one update in the history of the chain.
type Entry struct {
	Origin  coterie.NodeID // the node that proposed it; empty for the chain's own, which begins a term
	Boot    uint64         // the incarnation of Origin that proposed it
	ID      uint64         // the id that Origin has given it
	Floor   uint64         // that incarnation asks for nothing below this ID any more
	Time    int64          // the head's clock, in nanoseconds since 1970; never decreasing
	Command []byte         // an entry without Origin holds the nodes of the view here

	term term
}

// entryOverhead is the size of an entry beside its command.
const entryOverhead = 96

func (e *Entry) size() int { return len(e.Command) + entryOverhead }

// history is the paper's Hist of a node, from behind its newest snapshot. The part beyond the committed entries is its
// Sent list.
//
// It is stored in segments. A single slice would be copied wholly whenever it grows, and the chain would wait for it.
// An entry is never written again once it is there, because slices of the history are handed out.
type history struct {
	base     uint64 // the snapshot holds all up to here
	baseTerm term
	segments [][]Entry // all full but the last
	skip     int       // so many at the beginning of the first are trimmed
	count    int
	bytes    int
}

// segmentEntries is how many entries a segment holds: so many are copied at most to make it grow, trim it or cut it.
const segmentEntries = 1024

func (h *history) last() uint64 { return h.base + uint64(h.count) }

// at returns the entry of a number that is there.
func (h *history) at(seq uint64) *Entry {
	i := h.skip + int(seq-h.base) - 1
	return &h.segments[i/segmentEntries][i%segmentEntries]
}

func (h *history) lastTerm() term {
	t, _ := h.termAt(h.last())
	return t
}

// termAt is the term of an entry; false if it is not there or below the base.
func (h *history) termAt(seq uint64) (term, bool) {
	switch {
	case seq == h.base:
		return h.baseTerm, true
	case seq < h.base || seq > h.last():
		return term{}, false
	}
	return h.at(seq).term, true
}

// between returns the entries after one and up to another; the slice does not change when the history does.
func (h *history) between(after, upTo uint64) []Entry {
	n := int(upTo - after)
	if n == 0 {
		return nil
	}
	i := h.skip + int(after-h.base)
	segment, begin := i/segmentEntries, i%segmentEntries
	if end := begin + n; end <= segmentEntries {
		return h.segments[segment][begin:end:end]
	}
	entries := make([]Entry, 0, n)
	for len(entries) < n {
		part := h.segments[segment][begin:]
		entries = append(entries, part[:min(len(part), n-len(entries))]...)
		segment, begin = segment+1, 0
	}
	return entries
}

// size returns the total size of the entries after one and up to another.
func (h *history) size(after, upTo uint64) (bytes int) {
	for seq := after + 1; seq <= upTo; seq++ {
		bytes += h.at(seq).size()
	}
	return bytes
}

func (h *history) append(entries ...Entry) {
	for i := range entries {
		h.bytes += entries[i].size()
	}
	h.count += len(entries)
	for len(entries) > 0 {
		last := len(h.segments) - 1
		switch {
		case last < 0:
			h.segments = append(h.segments, nil) // grows as it needs: a chain that has little to do holds little
			continue
		case len(h.segments[last]) == segmentEntries:
			h.segments = append(h.segments, make([]Entry, 0, segmentEntries))
			continue
		}
		n := min(len(entries), segmentEntries-len(h.segments[last]))
		h.segments[last] = append(h.segments[last], entries[:n]...)
		entries = entries[n:]
	}
}

// truncate drops the entries after seq.
func (h *history) truncate(seq uint64) {
	if seq == h.last() {
		return
	}
	h.bytes -= h.size(seq, h.last())
	h.count = int(seq - h.base)
	end := h.skip + h.count
	last := end / segmentEntries
	cut := h.segments[last][: end%segmentEntries : end%segmentEntries] // an append allocates a new array
	clear(h.segments[last:])
	h.segments = append(h.segments[:last], cut)
}

// trim drops the entries up to seq, which a snapshot holds.
func (h *history) trim(seq uint64) {
	t, _ := h.termAt(seq)
	h.bytes -= h.size(h.base, seq)
	n := int(seq - h.base)
	h.count -= n
	h.skip += n
	h.base, h.baseTerm = seq, t
	if h.count == 0 {
		h.segments, h.skip = nil, 0
		return
	}
	h.segments = append([][]Entry(nil), h.segments[h.skip/segmentEntries:]...)
	h.skip %= segmentEntries
	// Release the commands of the trimmed entries in the first segment.
	first := make([]Entry, len(h.segments[0]), segmentEntries)
	copy(first[h.skip:], h.segments[0][h.skip:])
	h.segments[0] = first
}
