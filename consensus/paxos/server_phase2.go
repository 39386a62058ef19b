package paxos

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/quorum"
)

// sent records when the slots through last went out.
type sent struct {
	last  uint64
	round uint64 // the round of the last Accept with these slots
	at    instant
	mark  resend.Mark
}

// leadership is phase 2 of a ballot. It proposes each slot once and in order, and chosen < next <= chosen + Alpha + 1.
type leadership struct {
	tracker
	next      uint64            // the first slot that is not proposed yet in this ballot
	prepared  *configuration    // the last configuration for which phase 1 was found to be done
	inherited uint64            // the last slot of which anything was known when the leadership began
	queue     []consensus.Entry // commands without a slot
	sent      []sent            // the runs of slots that may have to be sent again, oldest first
	window    resend.Window     // bounds the bytes of the slots that are proposed and not chosen
	announced uint64            // the last chosen slot that all acceptors were told of
	decoded   message           // scratch space of adopt

	change    *change // nil unless a call of Reconfigure waits
	unsettled bool    // a configuration is new, and its members may not know so

	beat    bool // a heartbeat to all is due at the end of the batch
	beatDue instant
	reads   part.Reads // in the order of their rounds
}

// newLeadership continues the node's candidacy, which has completed phase 1.
func newLeadership(st *state) *leadership {
	// Any slot through inherited may hold an acknowledged write, which an early read would miss; see current.
	return &leadership{
		tracker:   tracker{state: st, ballot: st.candidacy.ballot, contact: part.NewContact(st.now, st.cfg.ElectionTimeout)},
		next:      st.chosen + 1,
		inherited: max(st.log.last(), st.candidacy.last, st.chosen),
		window:    resend.Window{Delay: st.cfg.ElectionTimeout / 2},
		unsettled: true, // the previous leader may have begun a change
		beat:      true,
		beatDue:   st.now,
	}
}

// enqueue proposes a command at the end of the batch, or as soon as a slot is free.
func (l *leadership) enqueue(id uint64, command []byte) {
	l.queue = append(l.queue, consensus.Entry{ID: id, Term: l.ballot.Round, Command: command})
	l.state.delivery.addPending(len(command))
}

// enqueueInternal proposes a value of the protocol's own.
func (l *leadership) enqueueInternal(value []byte) {
	l.queue = append(l.queue, consensus.Entry{Term: l.ballot.Round, Internal: true, Command: value})
	l.state.delivery.addPending(len(value))
}

// skipChosen passes the slots that this leader has learned from other nodes.
func (l *leadership) skipChosen() { l.next = max(l.next, l.state.chosen+1) }

// tick does the leader's periodic work, once in a heartbeat interval.
func (l *leadership) tick() {
	if l.state.now < l.beatDue {
		return
	}
	l.beat = true
	l.beatDue = l.state.now + l.state.cfg.HeartbeatInterval
	if !l.phase1DoneAll() {
		l.state.candidacy.repeatPrepare()
	}
	l.probeMembers()
	l.state.outer.leaderTicked()
	l.resend()
	l.tellAddress()
	l.watchPeers()
}

func (l *leadership) requestBeat() { l.beat = true }

// sendBeat sends every acceptor a heartbeat with the last chosen slot and the round.
// It must not postpone tick. Frequent reads would otherwise keep the leader from resending a lost proposal.
func (l *leadership) sendBeat() {
	m := message{kind: kindAccept, ballot: l.ballot, first: l.next, chosen: l.state.chosen, round: l.round}
	l.toPeers(l.state.net.encode(&m))
	l.beat = false
	l.announced = l.state.chosen
}

// phase1DoneAll reports whether phase 1 is done for all configurations in force.
// The members of a newer configuration may have chosen a write that a read would miss, see candidacy.phase1Done.
func (l *leadership) phase1DoneAll() bool {
	for _, conf := range l.state.active() {
		if conf != l.prepared && !l.state.candidacy.phase1Done(conf) {
			return false
		}
	}
	return true
}

// current reports whether the leader knows all that was chosen before its ballot: all that phase 1 has found, for all
// configurations in force, is chosen now.
//
// Suppose that a and b choose x, and a answers the client and fails. The new leader b has accepted x, but does not know that x is chosen.
// A read at the last chosen slot of b would miss x.
func (l *leadership) current() bool {
	return l.state.chosen >= max(l.inherited, l.state.candidacy.last) && l.phase1DoneAll()
}

// deposedBy reports whether a slot has another chosen value than this leader has proposed there. Only a higher ballot can cause that.
//
// Suppose that a proposes x in slot 5, and only b accepts it. The other three members choose y, and a learns y.
// The next heartbeat of a would say that slot 5 is chosen, and b would apply x.
func (l *leadership) deposedBy(m *message) bool {
	for i := range m.entries {
		n := m.first + uint64(i)
		if n >= l.next {
			return false
		}
		if s, _ := l.state.log.get(n); s != nil && s.state == accepted && l.state.log.ballot(s.origin) != m.meta(i).origin {
			return true
		}
	}
	return false
}

// stepDown answers all calls that wait. The node is a follower already, so that the errors name the next leader.
func (l *leadership) stepDown() {
	l.state.abandonProposals()
	for i := range l.queue {
		l.state.delivery.addPending(-len(l.queue[i].Command))
		if l.queue[i].ID != 0 {
			l.state.reject(l.queue[i].ID, l.state.notLeader())
		}
	}
	for _, r := range l.reads {
		if r.From == "" {
			l.state.reject(r.ID, l.state.notLeader())
		}
		// Another node asks the next leader of its own accord.
	}
	if ch := l.change; ch != nil {
		err := coterie.ErrUnknownOutcome
		// The next leader may complete a proposed change. After ErrNotLeader the operator could discard nodes that are members by then.
		if ch.probe != nil {
			err = l.state.notLeader() // nothing was proposed
			l.withdraw()
		}
		l.state.out.Emit(Done{ID: ch.id, Err: err})
	}
}

// propose is the leader's end of a batch: commands get slots, and new proposals go out as phase 2a. The message is also
// the record. It leaves before the record is durable here, because it promises nothing that rests on this node's disk.
func (l *leadership) propose() {
	l.answerReads()
	l.forgetChosen()
	first := l.next
	l.fill()
	if l.next > first || l.beat {
		l.newRound()
	}
	bytes := l.sendAccepts(first, l.next-1)
	if l.next > first {
		// The leader's vote is a message to itself, which arrives after the sync. Suppose that a counted itself at once, got
		// the vote of b, and lost power. Then a and c could complete phase 1 without hearing of the chosen value.
		own := message{kind: kindAccepted, ballot: l.ballot, round: l.round, spans: []span{{first, l.next - 1}}}
		l.state.net.send(l.state.cfg.ID, &own)
		l.sent = append(l.sent, sent{last: l.next - 1, round: l.round, at: l.state.now, mark: l.window.Sent(l.state.time(), bytes)})
		l.announced = l.state.chosen
		l.beat = false
		// A command in the queue is still in the driver's buffer. If later proposals overwrote it, a wrong command would be chosen.
		if len(l.queue) == 0 && l.state.owner.Batches {
			l.state.out.Emit(replica.Copied{})
		}
	}
	if l.beat {
		l.sendBeat()
	}
	if l.announced < l.state.chosen {
		// The next proposals would tell the others of the chosen slots; if there are none, a heartbeat tells them soon.
		l.beatDue = min(l.beatDue, l.state.now+l.state.cfg.HeartbeatInterval/8)
	}
	if l.alone && l.contact.Confirmed < l.round {
		l.confirm() // no response of a peer will confirm the round
	}
}

// fill gives slots to values, in order. It uses slots within Alpha of the last chosen slot for which phase 1 is done.
// The values from phase 1 come first, with no-ops in their gaps. The waiting commands follow, and then no-ops up to the
// beginning of a new configuration. Commands also wait for room in the window, so that heartbeats pass a saturated link.
func (l *leadership) fill() {
	room := l.window.Room()
	for {
		limit := l.proposable()
		switch {
		// Other members may decide on that slot, and choose another value; see proposable.
		case l.next > limit:
			return
		// A reported or accepted value may be chosen already. A new command in its slot would be a second chosen value.
		case l.next <= max(l.state.candidacy.last, l.state.log.last()):
			v := l.state.candidacy.valueFor(l.next, &l.state.log, l.ballot)
			l.state.candidacy.release(l.next)
			v.state = accepted
			v.ballot = l.ballot
			l.state.put(l.next, &v)
			l.next++
		case len(l.queue) > 0 && room <= 0:
			return
		case len(l.queue) > 0:
			n := 0
			// The limit holds for the last of these slots too, see proposable.
			for ; n < len(l.queue) && l.next+uint64(n) <= limit && room > 0; n++ {
				room -= len(l.queue[n].Command)
			}
			l.fillQueued(l.queue[:n])
			l.unqueue(n)
		case l.next <= l.fillTo():
			v := noop(l.ballot)
			l.state.put(l.next, &v)
			l.next++
		default:
			return
		}
	}
}

// proposable returns the last slot that may be proposed now under the configuration of the next slot.
//
// Suppose that Alpha is 3, and that the leader does not know yet that slot 5 holds new members. If it proposed in slot 8, the
// old members could choose one value there, and the new members another.
func (l *leadership) proposable() uint64 {
	limit := l.state.chosen + uint64(l.state.cfg.Alpha)
	conf := l.state.configAt(l.next)
	if conf != l.prepared {
		if !l.state.candidacy.phase1Done(conf) {
			return 0
		}
		l.prepared = conf
	}
	for _, other := range l.state.confs {
		// The next configuration needs its own phase 1. Otherwise the leader could replace a value that its members have chosen.
		if other.from > l.next {
			return min(limit, other.from-1)
		}
	}
	return limit
}

// fillQueued gives the next slots, of which nothing is known, to commands.
func (l *leadership) fillQueued(entries []consensus.Entry) {
	if l.change != nil {
		l.change.findSlot(l.next, entries)
	}
	l.state.log.extend(entries, l.state.log.ballotRef(l.ballot))
	l.next += uint64(len(entries))
}

func (l *leadership) unqueue(n int) {
	if n == len(l.queue) {
		clear(l.queue)
		l.queue = l.queue[:0]
		return
	}
	l.queue = l.queue[n:]
}

// sendAccepts sends phase 2a for a run of slots to all acceptors, and saves it. It returns the bytes for each acceptor.
func (l *leadership) sendAccepts(first, last uint64) (bytes int) {
	for first <= last {
		payload, next := l.encodeAccept(first, last)
		l.state.save(payload[greeting.EnvelopeBytes:], next-1)
		l.toPeers(payload)
		l.adopt(payload)
		bytes += len(payload)
		first = next
	}
	return bytes
}

// adopt makes the slots of a new Accept take their commands from its bytes, as the slots of the other acceptors do. The log then
// holds no buffer of a proposer. These slots follow the last chosen slot, so no event shares their entries yet.
//
// Suppose that a slot kept its command in the driver's buffer. Later proposals would overwrite it, and the replicas would diverge.
func (l *leadership) adopt(payload []byte) {
	m := &l.decoded
	if err := cmp.Or(m.decode(payload[greeting.EnvelopeBytes:], l.ballot), m.readValues()); err != nil {
		panic(fmt.Sprintf("paxos: the leader cannot read its own Accept: %v", err))
	}
	for i := range m.entries {
		_, e := l.state.log.at(m.first + uint64(i))
		e.Command = m.entries[i].Command
	}
	clear(m.entries) // they would keep the payload after its slots are compacted
}

// encodeAccept encodes the values of a run of slots that this leader has proposed, as many as a message holds.
func (l *leadership) encodeAccept(first, last uint64) (payload []byte, next uint64) {
	return l.state.net.encodeRun(&l.state.log, kindAccept, l.ballot, first, last)
}

// forgetChosen takes the chosen runs out of the window.
func (l *leadership) forgetChosen() {
	n := 0
	for n < len(l.sent) && l.sent[n].last <= l.state.chosen {
		n++
	}
	if n > 0 {
		l.window.Passed(l.state.time(), l.sent[n-1].mark)
		l.sent = slices.Delete(l.sent, 0, n)
	}
}

// resend repeats the proposals that were lost on the way to an acceptor, or whose votes were lost. Votes are needed as long as a
// slot is not chosen. The other nodes ask for chosen slots themselves.
func (l *leadership) resend() {
	for _, p := range l.peers {
		if p != l.self && p.round > p.resent {
			l.resendTo(p, l.overtaken(p))
		}
	}
}

// overtaken returns the last slot that has left the link to an acceptor, because the acceptor has responded to a later round.
// Heartbeats are such rounds, so a silent acceptor needs no timer. The age allows for a transport that reorders messages.
func (l *leadership) overtaken(p *peer) (last uint64) {
	for _, s := range l.sent {
		if s.round >= p.round || s.at > l.state.now-2*l.state.cfg.HeartbeatInterval {
			break
		}
		last = s.last
	}
	return last
}

// resendTo sends an acceptor the open slots through last that lack its vote.
func (l *leadership) resendTo(p *peer, last uint64) {
	for i := l.state.chosen + 1; i <= last; {
		s, _ := l.state.log.at(i)
		if s.state == chosen || s.votes&l.state.configAt(i).accepts.Set(p.id) != 0 {
			i++
			continue
		}
		var payload []byte
		payload, i = l.encodeAccept(i, l.state.log.runOf(i, last))
		l.state.metrics.Resent++
		l.state.out.SendEarly(p.id, payload)
		p.resent = l.round
	}
}

// votesForLeader reports whether an Accepted is for the ballot that this node leads.
//
// Suppose that b accepts x from a in ballot 1, and its vote is delayed. In ballot 3, a proposes y in that slot.
// The old vote would make y chosen, although only a holds it.
func (s *server) votesForLeader(m *message) bool {
	return s.state.lead != nil && m.ballot == s.state.lead.ballot
}

// handleAccepted takes the response to phase 2a.
func (s *server) handleAccepted(from coterie.NodeID, m *message) {
	if !s.votesForLeader(m) {
		return
	}
	l := s.state.lead
	newer := l.hear(from, m.round, m.chosen)
	if newer {
		l.confirm()
	}
	for _, slots := range m.spans {
		// A slot from next on may hold the value of an earlier ballot, which no vote of this ballot must make chosen.
		l.countVotes(from, max(slots.first, s.state.chosen+1), min(slots.last, l.next-1))
	}
	before := s.state.chosen
	s.advance()
	if s.state.lead == nil {
		return // a chosen configuration has ended the leadership
	}
	if s.state.chosen > before {
		l.answerReads()
	}
	if l.unsettled {
		s.settle()
	}
}

// countVotes counts an acceptor's votes. A slot is chosen when a phase 2 quorum of its configuration has accepted it in this ballot.
//
// Suppose that d, e and f decide on slot 9, and the leader counts the former members a and b. Phase 1 among d and e would miss the value.
func (l *leadership) countVotes(from coterie.NodeID, first, last uint64) {
	var conf *configuration
	var bit quorum.Set
	for i := first; i <= last; i++ {
		if of := l.state.configAt(i); of != conf {
			conf = of
			bit = of.accepts.Set(from)
		}
		s, _ := l.state.log.at(i)
		s.addVote(bit)
		if s.state != chosen && conf.chooses(s.votes) {
			s.choose()
		}
	}
}
