package raft

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/valid"
)

// mode is how a leader sends to a peer.
type mode uint8

const (
	probing     mode = iota // the leader searches for the last common entry, one message at a time
	replicating             // the leader sends entries ahead of the responses, within the limits
	installing              // the leader sends a snapshot, because it has compacted entries that the peer needs
)

func (m mode) String() string {
	return [...]string{"probe", "replicate", "snapshot"}[m]
}

// peer is a leader's state for one member, itself included. match is less than next, and starts at 0.
type peer struct {
	id   coterie.NodeID
	seat seat

	// Replication (figure 2).
	match      uint64 // matchIndex: the peer's log agrees with the leader's log through this index
	next       uint64 // nextIndex: the next entry to send
	matchRound uint64 // the round of the response that set match
	round      uint64 // the newest round that the peer has answered
	committed  uint64 // the newest commit index that was sent to the peer
	mode       mode
	probeSent  bool // while probing: a message awaits its response
	sentNow    bool // the current batch has a message for the peer
	inflight   window

	// Snapshots (§7).
	transfer *transfer // nil unless mode is installing
	floor    uint64    // the peer must get the entries through this index by a snapshot, see witnessedUntil
	catchUp  catchUp

	presence  presence
	disk      peerDisk
	missed    uint64 // the commit index when the peer last returned from a silence, which logPace may predate
	logPace   logPace
	applyPace applyPace
}

func (p *peer) setRound(round uint64)  { p.round = round }
func (p *peer) setFloor(index uint64)  { p.floor = index }
func (p *peer) setMissed(index uint64) { p.missed = index }
func (p *peer) beginBatch()            { p.sentNow = false }

// endLoss lets the entries of a peer count, from its next acknowledgement on. round is the leader's current round.
func (p *peer) endLoss(round uint64) {
	p.disk = peerDisk{round: round}
	p.match = 0
}

// beginLoss takes back all responses of a peer that has lost its disk. Otherwise copies that are gone would commit entries.
func (p *peer) beginLoss(disk peerDisk) {
	p.disk = disk
	p.match = 0
	p.round = 0
	if p.mode == replicating {
		p.mode = probing
	}
	p.inflight.clear()
}

// pause holds the next probe back until a response or a heartbeat.
func (p *peer) pause() { p.probeSent = true }

// advance takes a higher matchIndex from the response to a round.
func (p *peer) advance(match, round uint64, maxInflight int) {
	p.match = match
	p.matchRound = round
	p.next = max(p.next, match+1)
	p.inflight.widen(maxInflight)
}

// accepted notes that the peer has accepted an append. That ends the probing, unless the response is to an earlier append.
func (p *peer) accepted() {
	p.probeSent = false
	if p.mode == probing && p.match+1 >= p.next {
		p.mode = replicating
	}
	p.inflight.acknowledge(p.match)
}

// awaitsRejection reports whether the rejection of an entry is news. It is late if the peer has accepted the entry since, or if the
// leader has gone back already.
func (p *peer) awaitsRejection(index uint64) bool {
	switch {
	case index <= p.match, p.mode == installing:
		return false
	case p.mode == probing:
		return index == p.next-1
	}
	return index < p.next
}

// probe goes back to one message at a time, from the entry next on.
func (p *peer) probe(next uint64) {
	p.mode = probing
	p.probeSent = false
	p.next = next
	p.inflight.clear()
}

// sentEntries notes an append with entries. Only a peer whose log is known to agree gets the next append before its response.
func (p *peer) sentEntries(b *batch, committed uint64) {
	p.sentNow = true
	p.committed = min(committed, b.last)
	if p.mode == probing {
		p.probeSent = true
		return
	}
	p.next = b.last + 1
	p.inflight.add(b.last, b.bytes)
}

func (p *peer) sentHeartbeat(committed uint64) {
	p.sentNow = true
	p.probeSent = true
	p.committed = committed
}

func (p *peer) beginTransfer(b base) {
	p.mode = installing
	p.probeSent = false
	p.inflight.clear()
	p.transfer = &transfer{base: b}
	p.catchUp.begin()
}

// endTransfer goes on with the log, behind the entries that the peer is known to have.
func (p *peer) endTransfer() {
	p.transfer = nil
	p.mode = probing
	p.probeSent = false
	p.next = p.match + 1
}

// seat is the place of a peer in the configuration. A peer that is leaving has no vote on either side.
type seat struct {
	voter    bool // the peer votes in Membership.Members
	outgoing bool // the peer votes in Membership.Outgoing
	witness  bool
	leaving  bool    // the peer was removed, and gets the log until it knows that
	leaveBy  instant // while leaving: when the leader gives up
	since    uint64  // the index of the configuration at which this membership began; older responses do not count
}

// predates reports whether a response is from a former membership of the peer.
//
// Suppose that b acknowledges entry 7, and the response is late. Meanwhile b is removed, wiped and added again, in the same term.
// The leader would commit entry 7 by a copy that is gone, and the next leader could lack it.
func (s *seat) predates(response *message) bool { return response.configIndex < s.since }

// votes reports whether the peer counts for a quorum, on either side.
func (s *seat) votes() bool { return s.voter || s.outgoing }

// votesOn reports whether the peer votes on one side of the configuration. See majorityOf and quorumOf for the danger.
func (s *seat) votesOn(outgoing bool) bool {
	if outgoing {
		return s.outgoing
	}
	return s.voter
}

// vacate removes all roles, before add gives the roles of a new configuration.
func (s *seat) vacate() {
	s.voter = false
	s.outgoing = false
	s.witness = false
}

// add gives the peer its role on one side of the configuration. A vote on the wrong side would fake a majority, see quorumOf.
func (s *seat) add(m Member, outgoing bool) {
	if outgoing {
		s.outgoing = m.votes()
	} else {
		s.voter = m.votes()
	}
	s.witness = s.witness || m.Role == Witness
}

// leave marks the peer as removed. A second call keeps the first deadline. The peer loses its votes: the members could elect a leader
// without an entry that the peer has helped to commit.
func (s *seat) leave(deadline instant) {
	if !s.leaving {
		s.leaving = true
		s.leaveBy = deadline
		s.voter = false
		s.outgoing = false
	}
}

// window is the flow control for one peer: the appends that await a response, oldest first. bytes is the sum of their sizes.
type window struct {
	spans []span
	first int // the spans before this position have been answered
	bytes int
	limit int // the bytes that may be in flight: few after a rejection, twice as many after each progress
}

// span is an append in flight, which ends with the entry last.
type span struct {
	last  uint64
	bytes int
}

func (w *window) empty() bool { return len(w.spans) == w.first }

// open reports whether another append may be sent. One append always may, whatever its size.
func (w *window) open(maxMessages, maxBytes int) bool {
	if w.empty() {
		return true
	}
	return len(w.spans)-w.first < maxMessages && w.bytes < min(w.limit, maxBytes)
}

func (w *window) add(last uint64, bytes int) {
	w.spans = append(w.spans, span{last, bytes})
	w.bytes += bytes
}

func (w *window) widen(maxBytes int) { w.limit = min(2*valid.Clamp(w.limit, 2), maxBytes) }

func (w *window) narrow(bytes int) { w.limit = bytes }

// acknowledge removes the appends that end at match or before it.
func (w *window) acknowledge(match uint64) {
	for w.first < len(w.spans) && w.spans[w.first].last <= match {
		w.bytes -= w.spans[w.first].bytes
		w.first++
	}
	if w.empty() {
		w.spans = w.spans[:0]
		w.first = 0
	} else if w.first >= 64 && w.first >= len(w.spans)/2 {
		w.spans = append(w.spans[:0], w.spans[w.first:]...)
		w.first = 0
	}
}

// clear removes all appends: they were lost, or will be sent again.
func (w *window) clear() {
	w.spans = w.spans[:0]
	w.first = 0
	w.bytes = 0
}

// presence says whether a peer answers. Each period of silence is reported once, and so is its end.
type presence struct {
	heard      instant // the time of the peer's last response
	countsFrom instant // after a move: a response before this time may have come over the peer's previous address
	closed     bool    // the peer's connection has closed since its last response

	silent part.Silence // lasts from MemberLost to MemberFound
}

func (p *presence) hear(now instant)        { p.heard = now }
func (p *presence) disconnect()             { p.closed = true }
func (p *presence) move(countsFrom instant) { p.countsFrom = countsFrom }

// silence returns the time since the last response.
func (p *presence) silence(now instant) instant { return now - p.heard }

// atNewAddress reports whether the last response has certainly come over the peer's current address.
func (p *presence) atNewAddress() bool { return p.heard >= p.countsFrom }

// answer notes a response, and reports whether it ends a reported silence.
func (p *presence) answer(now instant) (found bool) {
	p.heard = now
	p.closed = false
	return p.silent.End()
}
