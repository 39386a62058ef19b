package raft

import (
	"iter"
	"slices"
	"sort"

	"github.com/coterie-go/coterie/consensus"
)

// entryLog is the part of the log that is in memory: everything after index start. Its entries are shared with
// Committed events, so a committed entry is never written again.
//
// The entries stand in pages. In one slice, each doubling would copy the whole log, and no heartbeat would leave meanwhile.
type entryLog struct {
	start     uint64 // index before the first entry held
	startTerm uint64
	full      []page // the pages before the tail; none is empty
	tail      page   // has spare capacity beyond the last entry
	size      int    // bytes that the entries take
	grown     int    // bytes that those after the newest snapshot take, also if they are cut off
}

// page is a run of entries.
type page struct {
	after   uint64 // index before the first entry
	entries []consensus.Entry
	dead    int // entries cut off at the head whose memory the slice still holds
}

// pageEntries is the capacity of a new page of a long log. One message may bring a longer page.
const pageEntries = 4096

func (p *page) last() uint64 { return p.after + uint64(len(p.entries)) }

// move gives the entries new memory of a capacity.
func (p *page) move(capacity int) {
	p.entries = append(make([]consensus.Entry, 0, capacity), p.entries...)
	p.dead = 0
}

// shrink gives back most of the spare memory.
func (p *page) shrink() { p.move(len(p.entries) + len(p.entries)/4 + 8) }

// costOf returns about how many bytes of memory an entry takes.
func costOf(e *consensus.Entry) int { return len(e.Command) + 64 }

// cost returns the sum of costOf for the entries after one index and up to another.
func (l *entryLog) cost(after, through uint64) (bytes int) {
	for run := range l.runs(after, through) {
		for i := range run {
			bytes += costOf(&run[i])
		}
	}
	return bytes
}

func (l *entryLog) last() uint64 { return l.tail.last() }

func (l *entryLog) lastTerm() uint64 {
	term, _ := l.term(l.last())
	return term
}

// term returns the term of the entry at an index; ok is false if the log does not know it. A guess could pass for a match, see matches.
func (l *entryLog) term(index uint64) (term uint64, ok bool) {
	switch {
	case index == l.start:
		return l.startTerm, true
	case index < l.start || index > l.last():
		return 0, false
	}
	return l.at(index).Term, true
}

// matches reports whether the log holds the entry of this term at this index (§5.3).
// By the index alone, the entry of a deposed leader would pass for the committed entry. See matchesPrevious.
func (l *entryLog) matches(index, term uint64) bool {
	got, ok := l.term(index)
	return ok && got == term
}

// fullThrough returns the number of full pages that end at an index or before it.
func (l *entryLog) fullThrough(index uint64) int {
	return sort.Search(len(l.full), func(i int) bool { return l.full[i].last() > index })
}

// pageAfter returns the page of the entry that follows an index.
func (l *entryLog) pageAfter(index uint64) *page {
	if index >= l.tail.after {
		return &l.tail
	}
	return &l.full[l.fullThrough(index)]
}

// at returns the entry at an index that the log holds.
func (l *entryLog) at(index uint64) *consensus.Entry {
	p := l.pageAfter(index - 1)
	return &p.entries[index-1-p.after]
}

// runs yields the entries after one index and up to another, page by page, with no room behind them.
func (l *entryLog) runs(after, through uint64) iter.Seq[[]consensus.Entry] {
	return func(yield func([]consensus.Entry) bool) {
		for from := after; from < through; {
			p := l.pageAfter(from)
			to := min(through, p.last())
			if !yield(p.entries[from-p.after : to-p.after : to-p.after]) {
				return
			}
			from = to
		}
	}
}

// room returns space for n entries behind the last; extend makes them part of the log.
func (l *entryLog) room(n int) []consensus.Entry {
	t := &l.tail
	switch have := len(t.entries); {
	case have+n <= cap(t.entries):
	case have < pageEntries/2:
		t.move(max(2*have, have+n, 4))
	default:
		clear(t.entries[have:cap(t.entries)]) // dropped or rejected entries would keep their commands as long as the page lives
		l.full = append(l.full, *t)
		*t = page{after: t.last(), entries: make([]consensus.Entry, 0, max(n, pageEntries))}
	}
	return t.entries[len(t.entries):][:n]
}

func (l *entryLog) extend(n int) {
	have := len(l.tail.entries)
	l.tail.entries = l.tail.entries[:have+n]
	for i := have; i < have+n; i++ {
		bytes := costOf(&l.tail.entries[i])
		l.size += bytes
		l.grown += bytes
	}
}

func (l *entryLog) append(e consensus.Entry) {
	l.room(1)[0] = e
	l.extend(1)
}

// truncate forgets the entries after an index that the log holds.
func (l *entryLog) truncate(last uint64) {
	bytes := l.cost(last, l.last())
	l.size -= bytes
	l.grown -= bytes
	l.tail = *l.pageAfter(last)
	l.tail.entries = l.tail.entries[:last-l.tail.after]
	l.full = slices.Delete(l.full, l.fullThrough(last), len(l.full))
}

// countGrowthFrom begins the count of grown at a new snapshot through an index.
func (l *entryLog) countGrowthFrom(index uint64) { l.grown = l.cost(max(index, l.start), l.last()) }

// tidy gives back room that a message took whose entries were not.
func (l *entryLog) tidy() {
	if cap(l.tail.entries) > 2*len(l.tail.entries)+manyEntries {
		l.tail.shrink()
	}
}

// compact forgets the entries through an index that the log holds. A page gives memory back once half of it is dead, so
// that a copy is paid for by as many cuts.
func (l *entryLog) compact(through uint64) {
	l.size -= l.cost(l.start, through)
	l.startTerm, _ = l.term(through)
	l.start = through
	l.full = slices.Delete(l.full, 0, l.fullThrough(through))
	p := l.pageAfter(through)
	n := int(through - p.after)
	p.after = through
	p.entries = p.entries[n:]
	p.dead += n
	if p.dead > len(p.entries) {
		p.shrink()
	}
}

// reset forgets everything: the log begins after an index.
func (l *entryLog) reset(start, term uint64) {
	*l = entryLog{start: start, startTerm: term, tail: page{after: start}}
}
