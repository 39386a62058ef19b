package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// read answers a read from the lease, or lets it wait for a round.
func (l *leadership) read(r part.Read) {
	// Without the user's promise on clocks, a lease may outlast the next election, and the read would be stale. See
	// also current and leased.
	if l.state.cfg.LeaseReads && len(l.reads) == 0 && l.current() && l.leased() {
		l.state.metrics.LeaseReads++
		l.serveRead(r)
		return
	}
	// The round must begin after the question. Suppose that b answers a round of a, and the answer is delayed. Then c is
	// elected and commits a write. If that answer confirmed a later read at a, the read would miss the write.
	r.Round = l.round + 1
	l.reads = append(l.reads, r)
	l.beat = true
}

// confirm serves the reads that the newest answers confirm.
func (l *leadership) confirm() {
	newer := l.confirmRound()
	if newer {
		l.answerReads()
	}
}

// answerReads serves the reads whose rounds are confirmed.
// An earlier answer could miss a write of the next leader (see read), or of the former leader (see current).
func (l *leadership) answerReads() {
	if len(l.reads) > 0 && l.reads[0].Round <= l.contact.Confirmed && l.current() {
		l.reads.Confirmed(l.contact.Confirmed, l.serveRead)
	}
}

func (l *leadership) serveRead(r part.Read) {
	if r.From == "" {
		l.state.out.Emit(consensus.ReadAt{ID: r.ID, Index: l.state.chosen})
		return
	}
	l.state.net.send(r.From, &message{
		kind: kindReadReply, ballot: l.ballot, leading: true, epoch: r.Epoch, question: r.Question, chosen: l.state.chosen,
	})
}

// handleRead takes another node's question.
func (s *server) handleRead(from coterie.NodeID, m *message) {
	// A follower may not know yet of an acknowledged write, so its last chosen slot would give a stale read.
	if s.state.lead == nil {
		s.state.net.send(from, &message{kind: kindReadReply, ballot: s.state.promised, epoch: m.epoch, question: m.question})
		return
	}
	s.state.lead.read(part.Read{From: from, Epoch: m.epoch, Question: m.question})
}

// handleReadReply answers every read that was asked for by this question or an earlier one.
func (s *server) handleReadReply(m *message) {
	// Suppose that b asks, restarts, and asks again under the same number. The first answer would miss the writes in between.
	// The answer of a node that does not lead names slot 0, which would allow a read of any stale state.
	if !m.leading || !s.reads.ask.Known(m.epoch, m.question) {
		return // the answer is outdated, or its sender does not lead; the node asks again
	}
	if s.state.lead == nil && m.ballot == s.state.promised {
		s.learnFromLeader(m.ballot.Node, m.ballot, m.chosen)
	}
	s.reads.answer(m.question, m.chosen)
}

// forwardedReads are the reads that wait for the leader's answer. An answer serves only reads from before its question.
type forwardedReads struct {
	state *state
	ask   part.Questions
}

func (f *forwardedReads) add(id uint64) { f.ask.Add(id, f.state.now+2*f.state.cfg.ElectionTimeout) }

func (f *forwardedReads) answer(question, slot uint64) {
	f.ask.Answered(question, func(id uint64) { f.state.out.Emit(consensus.ReadAt{ID: id, Index: slot}) })
}

// flush puts the reads of the batch to the leader.
func (f *forwardedReads) flush() {
	fresh := f.ask.Fresh()
	if fresh {
		f.askLeader()
	}
}

func (f *forwardedReads) askLeader() {
	question, ok := f.ask.Ask(f.state.now + f.state.cfg.HeartbeatInterval)
	if ok && f.state.leader != "" && f.state.lead == nil {
		f.state.net.send(f.state.leader, &message{kind: kindRead, ballot: f.state.promised, epoch: f.ask.Epoch, question: question})
	}
}

// tick asks again, for messages are lost and leaders change, and gives up in the end.
func (f *forwardedReads) tick() {
	switch {
	case f.state.now < f.ask.Due:
		return
	case f.state.lead != nil:
		f.ask.Expired(never, func(id uint64) { f.state.lead.read(part.Read{ID: id}) })
	default:
		f.ask.Expired(f.state.now, func(id uint64) { f.state.reject(id, f.state.notLeader()) })
	}
	f.askLeader()
}
