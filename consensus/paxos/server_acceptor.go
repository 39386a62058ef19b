package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/resend"
)

// acceptor decides on promises and votes. It votes only in the promised ballot, and only for values that the same batch or an
// earlier batch saves.
type acceptor struct {
	state *state
	ack   ack
	part  promisePart
}

// promisePart is the part of a promise that this node has sent last. The candidate cannot know its length, and so asks again too soon.
// Copies of a long part would fill the link, and delay this node's votes until the new leader resigns.
type promisePart struct {
	ballot Ballot
	first  uint64
	queued instant // the part may be on the link until this time
}

// ack is the one response to the leader for all Accepts of a batch.
type ack struct {
	due    bool
	ballot Ballot
	round  uint64
	spans  []span
}

// promisedHigher reports whether this node must reject a ballot (P1a).
//
// Suppose that b promises ballot 2 to c and reports no value. Then c is free to propose y. If b still accepted x from a in
// ballot 1, both values could be chosen.
func (a *acceptor) promisedHigher(b Ballot) bool { return b.Less(a.state.promised) }

// owesLease reports whether this node must ignore the ballot of a candidate, because it leads or has heard its leader lately.
// See Chandra, Griesemer and Redstone, Paxos Made Live, 2007, §5.2. The rule also keeps a returning node from deposing the leader.
//
// Suppose that b answers a heartbeat of a, and then promises c. Then c commits a write, while a answers reads from its lease
// without that write.
func (a *acceptor) owesLease(candidate coterie.NodeID) bool {
	if candidate == a.state.leader {
		return false
	}
	return a.state.lead != nil || a.state.timer.leaderIsRecent(a.state.now)
}

// wouldPromise is the response to a poll.
func (a *acceptor) wouldPromise(from coterie.NodeID, poll *message) bool {
	if !a.state.promised.Less(poll.ballot) || a.owesLease(from) || a.state.outer.abstains() {
		return false
	}
	// A node should catch up first if it lacks many slots, or slots that are gone from this log.
	return a.state.log.start <= poll.chosen && a.state.chosen <= poll.chosen+uint64(a.state.cfg.Alpha)
}

// handlePoll says whether this node would promise. It promises nothing.
func (s *server) handlePoll(from coterie.NodeID, m *message) {
	willing := s.acceptor.wouldPromise(from, m)
	if s.state.lead == nil {
		s.fetcher.noteChosen(from, m.chosen)
	} else if !willing {
		s.state.lead.requestBeat() // the leader's heartbeats do not seem to reach the sender
	}
	through := s.state.chosen
	if m.ballot == s.state.promised || !s.state.member() {
		through = s.state.delivery.loaded // a leader probes this node, which is of no use until it has applied the log
	}
	s.state.net.send(from, &message{kind: kindPromise, poll: true, willing: willing, ballot: m.ballot, first: m.first, chosen: through})
}

// handlePrepare is phase 1b: the acceptor promises unless it has promised a higher ballot, and reports the values that it
// has accepted from the slot on.
func (s *server) handlePrepare(from coterie.NodeID, m *message) {
	if m.poll {
		s.handlePoll(from, m)
		return
	}
	switch {
	case s.state.outer.abstains():
		return // this node may have promised a higher ballot, and forgotten it; see identity.abstains
	case s.acceptor.promisedHigher(m.ballot):
		s.state.net.reject(from)
		return
	// After a report without a promise, this node could still vote in a lower ballot, see promisedHigher.
	case s.state.promised.Less(m.ballot):
		if s.acceptor.owesLease(from) {
			s.state.metrics.Ignored++
			return
		}
		s.state.promise(m.ballot)
		s.becomeFollower("")
	}
	s.state.timer.hearPrepare(s.state.now, m.first)
	if p := &s.acceptor.part; p.ballot != m.ballot || p.first != m.first || s.state.now >= p.queued {
		bytes := s.state.net.report(from, message{kind: kindPromise, willing: true}, m.first)
		*p = promisePart{m.ballot, m.first, s.state.now + resend.DefaultTransfer(bytes)}
	}
}

// handleAccept is phase 2b: the acceptor accepts unless it has promised a higher ballot.
func (s *server) handleAccept(from coterie.NodeID, m *message, payload []byte) {
	if s.acceptor.promisedHigher(m.ballot) {
		s.state.net.reject(from)
		return
	}
	// A vote is a promise too. Suppose that b helps to choose y in ballot 2, whose Prepare it has missed. Without the promise, a
	// late Accept of ballot 1 would replace y.
	if s.state.promised.Less(m.ballot) {
		s.state.promise(m.ballot)
		s.becomeFollower(from)
	}
	if m.ballot != s.steppedDown { // an Accept that the notice has overtaken must not delay the election
		s.heardLeader(from)
	}
	// The vote of a lost disk could get a second value chosen, see identity.abstains.
	if !s.state.outer.abstains() {
		s.acceptor.accept(m, payload)
	}
	s.learnFromLeader(from, m.ballot, m.chosen)
}

// accept takes an Accept of the promised ballot. The response leaves at the end of the batch.
func (a *acceptor) accept(m *message, payload []byte) {
	a.ack.echo(m.ballot, m.round)
	if m.count > 0 && a.hasRoomFor(m.last()) {
		a.acceptRun(m, payload)
	}
}

// hasRoomFor reports whether this node accepts slots through last. Otherwise the message counts as lost. So a node that is far
// behind, or whose state machine lags, holds no more than the others.
// The replay relies on the bound too. It would drop the saved votes before a more distant run, see replayRun.
func (a *acceptor) hasRoomFor(last uint64) bool {
	return last <= a.state.chosen+2*uint64(a.state.cfg.Alpha) && !a.state.applyLags()
}

// acceptRun stores a run of slots, and votes for it.
func (a *acceptor) acceptRun(m *message, payload []byte) {
	// appendRun would put any other run into the wrong slots, or drop the origins that tell its values apart.
	// This node could then apply other values than the chosen ones.
	if m.first == a.state.log.last()+1 && len(m.metas) == 0 {
		a.state.appendRun(m)
		a.saveRun(m, payload)
	} else {
		news, ok := a.state.acceptOver(m)
		// The vote would stand for a value that this node does not hold, see chosenOtherwise.
		if !ok {
			return
		}
		// Suppose that b votes for x without a record, and restarts. Its next promise would hide x, which may be chosen.
		if news {
			a.saveRun(m, payload)
		}
	}
	a.ack.add(span{m.first, m.last()})
}

// saveRun makes an Accept its own record.
func (a *acceptor) saveRun(m *message, payload []byte) {
	for i := range m.entries {
		// The value may be a renewal, whose acceptors must reject the previous disks; see retireDisks.
		if e := &m.entries[i]; e.Internal {
			a.state.outer.acceptedInternal(m.first+uint64(i), e.Command)
		}
	}
	a.state.save(payload, m.last())
	// The record of a lower ballot would not restore the promise after a restart, see state.promise.
	if m.ballot == a.state.promised {
		a.state.records.promiseSaved() // this record holds the promise too
	}
}

// flushAck answers the leader at the end of a batch, when all that was accepted is being saved.
func (a *acceptor) flushAck() {
	a.ack.close()
	if a.ack.ballot == a.state.promised {
		a.state.net.send(a.ack.ballot.Node, &message{
			kind: kindAccepted, ballot: a.ack.ballot, round: a.ack.round, chosen: a.state.chosen, spans: a.ack.spans,
		})
	}
}

// echo makes a response to a round due. It drops the votes of another ballot.
func (k *ack) echo(ballot Ballot, round uint64) {
	// Suppose that a batch has x for slot 5 in ballot 1, and then a heartbeat of ballot 2. The new leader would count the vote for
	// x as a vote for its own value. It could acknowledge that value without a quorum, and a later ballot could replace it.
	if !k.due || k.ballot != ballot {
		*k = ack{due: true, ballot: ballot, spans: k.spans[:0]}
	}
	k.round = max(k.round, round)
}

func (k *ack) add(slots span) {
	// A span across a gap would vote for slots that this node has not accepted. They could be chosen without a quorum.
	if n := len(k.spans); n > 0 && k.spans[n-1].last+1 == slots.first {
		k.spans[n-1].last = slots.last
		return
	}
	k.spans = append(k.spans, slots)
}

func (k *ack) close() { k.due = false }
