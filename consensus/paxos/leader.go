package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// sent records when the slots through last went out.
type sent struct {
	last uint64
	at   instant
}

// leadership is phase 2 of a ballot. It proposes each slot once and in order, and chosen < next <= chosen + Alpha + 1.
type leadership struct {
	tracker
	next      uint64            // the first slot that is not proposed yet in this ballot
	prepared  *configuration    // the last configuration for which phase 1 was found to be done
	inherited uint64            // the last slot of which anything was known when the leadership began
	queue     []consensus.Entry // commands without a slot
	sent      []sent            // the runs of slots that may have to be sent again, oldest first
	announced uint64            // the last chosen slot that all acceptors were told of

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
		unsettled: true, // the former leader may have begun a change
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
