package paxos

import (
	"slices"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/quorum"
)

// slot is the node's state of one instance of Paxos. The value itself is in entries.
type slot struct {
	votes  quorum.Set // on the leader: the acceptors that have accepted the value in its ballot
	ballot ballotRef  // the ballot in which this node accepted the value
	origin ballotRef  // the ballot in which the value was first proposed; with the slot's number it names the value
	state  slotState
}

// set notes another ballot of the slot. The votes of the previous ballot do not count in it.
// They may be votes for another value, see votesForLeader.
func (s *slot) set(state slotState, ballot, origin ballotRef) {
	*s = slot{state: state, ballot: ballot, origin: origin}
}

func (s *slot) choose() { s.state = chosen }

func (s *slot) addVote(voter quorum.Set) { s.votes |= voter }

// ballotRef is a ballot by its place in the log's list of them: slots are many, and ballots few.
type ballotRef uint32

type slotState uint8

const (
	empty    slotState = iota
	accepted           // this node has accepted a value
	chosen             // the value is chosen
)

// slotLog holds the slots after start. A chosen value is shared with Committed events and never written again. Slots may
// be empty, for acceptors hear of proposals in any order.
type slotLog struct {
	start   uint64
	entries []consensus.Entry
	slots   []slot
	dead    int // slots cut off at the head whose memory is still held
	ballots []Ballot
}

// logOfRun returns a log with the values of a decoded message, to encode them again.
func logOfRun(m *message) *slotLog {
	log := &slotLog{start: m.first - 1, entries: m.entries, slots: make([]slot, m.count)}
	for i := range log.slots {
		log.slots[i].origin = log.ballotRef(m.meta(i).origin)
	}
	return log
}

// ballotRef returns the place of a ballot in the list, where it is put if it is new.
func (l *slotLog) ballotRef(b Ballot) ballotRef {
	for i, of := range slices.Backward(l.ballots) {
		// Two ballots with one place would make a replaced value pass for the chosen value, see notice.covers.
		if of == b {
			return ballotRef(i)
		}
	}
	l.ballots = append(l.ballots, b)
	return ballotRef(len(l.ballots) - 1)
}

func (l *slotLog) ballot(e ballotRef) Ballot { return l.ballots[e] }

// maxBallotList is the length of the list of ballots at which trimBallots removes the unused ballots.
const maxBallotList = 256

func (l *slotLog) trimBallots() {
	if len(l.ballots) < maxBallotList {
		return
	}
	old := l.ballots
	l.ballots = nil
	for i := range l.slots {
		// With its previous place, a slot would report another ballot, and phase 1 could prefer the wrong value; see meta.outranks.
		if s := &l.slots[i]; s.state != empty {
			s.ballot = l.ballotRef(old[s.ballot])
			s.origin = l.ballotRef(old[s.origin])
		}
	}
}

func (l *slotLog) last() uint64 { return l.start + uint64(len(l.slots)) }

// at returns a slot that the log holds, and its entry.
func (l *slotLog) at(i uint64) (*slot, *consensus.Entry) {
	return &l.slots[i-l.start-1], &l.entries[i-l.start-1]
}

// get is at for any slot; nil if the log does not hold it.
func (l *slotLog) get(i uint64) (*slot, *consensus.Entry) {
	if i <= l.start || i > l.last() {
		return nil, nil
	}
	return l.at(i)
}

// grow makes the log hold the slots through last, empty where they are new.
func (l *slotLog) grow(last uint64) {
	// A late Accept of an earlier slot would otherwise cut off the later slots, for which this node has voted.
	if last <= l.last() {
		return
	}
	n := int(last - l.start)
	if n > cap(l.slots) {
		l.reallocate(max(2*len(l.slots), n, 8))
	}
	// The memory beyond the end was never used, because the log never gets shorter there.
	l.entries = l.entries[:n]
	l.slots = l.slots[:n]
}

// reallocate moves the log to new memory. Committed events may still share the old memory.
func (l *slotLog) reallocate(capacity int) {
	l.entries = append(make([]consensus.Entry, 0, capacity), l.entries...)
	l.slots = append(make([]slot, 0, capacity), l.slots...)
	l.dead = 0
}

// extend appends values that are accepted in a ballot, which proposes them first.
func (l *slotLog) extend(entries []consensus.Entry, of ballotRef) {
	had := len(l.slots)
	l.grow(l.last() + uint64(len(entries)))
	copy(l.entries[had:], entries)
	for i := range l.slots[had:] {
		l.slots[had+i] = slot{state: accepted, ballot: of, origin: of}
	}
}

// slice returns the entries after one slot and through another, with no room behind them.
func (l *slotLog) slice(after, through uint64) []consensus.Entry {
	lo, hi := after-l.start, through-l.start
	return l.entries[lo:hi:hi]
}

// compact releases the slots through a chosen slot. Memory is given back once half of it is dead.
func (l *slotLog) compact(through uint64) {
	if through <= l.start {
		return
	}
	defer l.trimBallots()
	// Any later slot must stay, or the next promise would hide a value that may be chosen.
	if through >= l.last() {
		*l = slotLog{start: through}
		return
	}
	n := int(through - l.start)
	l.entries = l.entries[n:]
	l.slots = l.slots[n:]
	l.start = through
	l.dead += n
	if l.dead > len(l.slots) {
		l.reallocate(len(l.slots) + len(l.slots)/4 + 8)
	}
}

// runOf returns the last slot of the run from first on whose slots have the same state and the same votes.
func (l *slotLog) runOf(first, limit uint64) uint64 {
	s, _ := l.at(first)
	last := first
	for last < limit {
		t, _ := l.at(last + 1)
		if t.state != s.state || t.votes != s.votes {
			break
		}
		last++
	}
	return last
}
