package raft

import "github.com/coterie-go/coterie"

// mode is how a leader sends to a peer.
type mode uint8

const (
	probing     mode = iota // the leader searches for the last common entry, one message at a time
	replicating             // the leader sends entries ahead of the answers, within the limits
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
	matchRound uint64 // the round of the answer that set match
	round      uint64 // the newest round that the peer has answered
	committed  uint64 // the newest commit index that was sent to the peer
	mode       mode
	probeSent  bool // while probing: a message awaits its answer
	sentNow    bool // the present batch has a message for the peer
	inflight   window

	// Snapshots (§7), see install.go.
	transfer *transfer // nil unless mode is installing
	behind   bool      // the peer has needed a snapshot, and has not caught up since
	floor    uint64    // the peer must get the entries through this index by a snapshot, see witnessedUntil
	loading  bool      // the peer's state machine restores a snapshot
	outrun   bool      // this incarnation of the peer has used up the budget of a spool
	segment  *entryLog // the part of the spool that the peer is getting; may be nil
	stride   stride

	presence  presence
	disk      peerDisk
	logPace   logPace
	applyPace applyPace
}

// probe goes back to one message at a time, from the entry next on.
func (p *peer) probe(next uint64) {
	p.mode, p.probeSent, p.next = probing, false, next
	p.inflight.clear()
}

// seat is the place of a peer in the configuration. A peer that is leaving has no vote on either side.
type seat struct {
	voter    bool // the peer votes in Membership.Members
	outgoing bool // the peer votes in Membership.Outgoing
	witness  bool
	leaving  bool    // the peer was removed, and gets the log until it knows that
	leaveBy  instant // while leaving: when the leader gives up
	since    uint64  // the index of the configuration at which this membership began; older answers do not count
}

// votes reports whether the peer counts for a quorum, on either side.
func (s *seat) votes() bool { return s.voter || s.outgoing }

// vacate removes all roles, before add gives the roles of a new configuration.
func (s *seat) vacate() { s.voter, s.outgoing, s.witness = false, false, false }

// add gives the peer its role on one side of the configuration.
func (s *seat) add(m Member, outgoing bool) {
	s.voter = s.voter || !outgoing && m.votes()
	s.outgoing = s.outgoing || outgoing && m.votes()
	s.witness = s.witness || m.Role == Witness
}

// leave marks the peer as removed. A second call keeps the first deadline.
func (s *seat) leave(deadline instant) {
	if !s.leaving {
		s.leaving, s.leaveBy = true, deadline
		s.voter, s.outgoing = false, false
	}
}

// window is the flow control for one peer: the appends that await an answer, oldest first. bytes is the sum of their sizes.
type window struct {
	spans []span
	first int // the spans before this position have been answered
	bytes int
	limit int // the bytes that may be in flight: few after a refusal, twice as many after each progress
}

// span is an append in flight, which ends with the entry last.
type span struct {
	last  uint64
	bytes int
}

func (w *window) empty() bool { return len(w.spans) == w.first }

// open reports whether another append may be sent. One append always may, whatever its size.
func (w *window) open(maxMessages, maxBytes int) bool {
	n := len(w.spans) - w.first
	return n == 0 || n < maxMessages && w.bytes < min(w.limit, maxBytes)
}

func (w *window) add(last uint64, bytes int) {
	w.spans = append(w.spans, span{last, bytes})
	w.bytes += bytes
}

func (w *window) widen(maxBytes int) { w.limit = min(2*w.limit, maxBytes) }

// acknowledge removes the appends that end at match or before it.
func (w *window) acknowledge(match uint64) {
	for w.first < len(w.spans) && w.spans[w.first].last <= match {
		w.bytes -= w.spans[w.first].bytes
		w.first++
	}
	if w.empty() {
		w.spans, w.first = w.spans[:0], 0
	} else if w.first >= 64 && w.first >= len(w.spans)/2 {
		w.spans, w.first = append(w.spans[:0], w.spans[w.first:]...), 0
	}
}

// clear removes all appends: they were lost, or will be sent again.
func (w *window) clear() { w.spans, w.first, w.bytes = w.spans[:0], 0, 0 }

// presence says whether a peer answers. Each period of silence is reported once, and so is its end.
type presence struct {
	heard      instant // the time of the peer's last answer
	countsFrom instant // after a move: an answer before this time may have come over the peer's former address
	closed     bool    // the peer's connection has closed since its last answer
	silent     bool    // MemberLost has been emitted, and MemberFound has not
}

// silence returns the time since the last answer.
func (p *presence) silence(now instant) instant { return now - p.heard }

// atNewAddress reports whether the last answer has certainly come over the peer's present address.
func (p *presence) atNewAddress() bool { return p.heard >= p.countsFrom }

// answer notes an answer, and reports whether it ends a reported silence.
func (p *presence) answer(now instant) (found bool) {
	found = p.silent
	p.heard, p.closed, p.silent = now, false, false
	return found
}

// lapse reports whether the silence has become longer than limit since the last call.
func (p *presence) lapse(now, limit instant) bool {
	if p.silent || p.silence(now) <= limit {
		return false
	}
	p.silent = true
	return true
}
