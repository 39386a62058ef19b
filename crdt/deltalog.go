package crdt

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// DeltaLog stores the encoded deltas of a replica until every peer has acknowledged them. It implements delta-intervals
// and the causal delta-merging condition (Almeida, Shoker and Baquero, 2018, §6). Deltas are numbered from 1. A peer
// gets all deltas from the first unacknowledged one on. It accepts them only in order and without a gap (Accept), so
// its state is always causally closed. A peer that is too far behind gets the full state instead.
//
// The zero value is an empty log, ready to use. It is not safe for concurrent use.
type DeltaLog struct {
	// MaxBytes limits the size of the stored deltas. The oldest are dropped first, even if they are not acknowledged.
	// Default 1 MiB.
	MaxBytes int

	first  uint64 // number of deltas[0]
	deltas [][]byte
	bytes  int
	peers  []logPeer
	from   map[coterie.NodeID]uint64 // by sender, the last number accepted
}

type logPeer struct {
	id    coterie.NodeID
	acked uint64
}

// Add registers a peer that must acknowledge the deltas. It has acknowledged nothing yet.
func (l *DeltaLog) Add(peer coterie.NodeID) {
	if l.peer(peer) == nil {
		l.peers = append(l.peers, logPeer{id: peer})
	}
}

// Remove removes a peer.
func (l *DeltaLog) Remove(peer coterie.NodeID) {
	l.peers = slices.DeleteFunc(l.peers, func(p logPeer) bool { return p.id == peer })
	l.trim()
}

func (l *DeltaLog) peer(id coterie.NodeID) *logPeer {
	for i := range l.peers {
		if l.peers[i].id == id {
			return &l.peers[i]
		}
	}
	return nil
}

// Append adds a copy of a delta and returns its number.
func (l *DeltaLog) Append(delta []byte) uint64 {
	if l.first == 0 {
		l.first = 1
	}
	l.deltas = append(l.deltas, slices.Clone(delta))
	l.bytes += len(delta)
	l.trim()
	return l.Last()
}

// Last returns the number of the newest delta, or 0 if there never was one.
func (l *DeltaLog) Last() uint64 {
	if l.first == 0 {
		return 0
	}
	return l.first + uint64(len(l.deltas)) - 1
}

// Ack records that a peer has all deltas up to a number.
func (l *DeltaLog) Ack(peer coterie.NodeID, upto uint64) {
	if p := l.peer(peer); p != nil && upto <= l.Last() {
		p.acked = max(p.acked, upto)
		l.trim()
	}
}

// Acked returns the highest number that a peer has acknowledged.
func (l *DeltaLog) Acked(peer coterie.NodeID) uint64 {
	if p := l.peer(peer); p != nil {
		return p.acked
	}
	return 0
}

// Since returns the deltas that a peer has not acknowledged, and the number of the first. If complete is false, the log
// has already dropped some of them. Then the peer needs the full state, which replaces all deltas up to Last.
// The list belongs to the log, and is valid until the next Append, Ack or Remove.
func (l *DeltaLog) Since(peer coterie.NodeID) (first uint64, deltas [][]byte, complete bool) {
	next := l.Acked(peer) + 1
	switch {
	case next > l.Last():
		return next, nil, true
	case next < l.first:
		return next, nil, false
	}
	return next, slices.Clip(l.deltas[next-l.first:]), true
}

// trim drops the deltas that all peers have, and the oldest deltas over the size limit.
func (l *DeltaLog) trim() {
	limit := l.MaxBytes
	if limit <= 0 {
		limit = 1 << 20
	}
	n := 0
	for n < len(l.deltas) && (l.bytes > limit || l.everyoneHas(l.first+uint64(n))) {
		l.bytes -= len(l.deltas[n])
		l.deltas[n] = nil
		n++
	}
	l.first += uint64(n)
	l.deltas = l.deltas[n:] // do not move the rest: there may be many deltas, and each acknowledgement comes here
}

func (l *DeltaLog) everyoneHas(number uint64) bool {
	return !slices.ContainsFunc(l.peers, func(p logPeer) bool { return p.acked < number })
}

// Accept decides which of n received deltas to merge; the first has the number first. If ok is true, merge the deltas
// from index skip on. If ok is false, merge none, because earlier deltas are missing. Call Taken after the merge.
func (l *DeltaLog) Accept(sender coterie.NodeID, first uint64, n int) (skip int, ok bool) {
	have := l.from[sender]
	if first == 0 || first > have+1 {
		return 0, false
	}
	return int(min(have+1-first, uint64(n))), true
}

// Taken records that all deltas of a sender up to a number are merged into the state.
func (l *DeltaLog) Taken(sender coterie.NodeID, upto uint64) {
	if l.from == nil {
		l.from = make(map[coterie.NodeID]uint64)
	}
	l.from[sender] = max(l.from[sender], upto)
}

// Have returns the number of the last merged delta of a sender: the number to acknowledge.
func (l *DeltaLog) Have(sender coterie.NodeID) uint64 { return l.from[sender] }

// Forget resets the numbering of a sender, as is necessary when the sender restarts without its log.
func (l *DeltaLog) Forget(sender coterie.NodeID) { delete(l.from, sender) }
