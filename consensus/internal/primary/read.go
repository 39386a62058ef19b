package primary

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// Read asks the primary for its commit index. The primary answers after a majority has confirmed its view once more.
func (r *Replica) Read(now time.Time, id uint64) {
	r.advance(now)
	r.questions.Add(id, r.now+4*r.timeout)
}

func (r *Replica) askForReads() {
	if !r.questions.Fresh() && r.now < r.questions.Due {
		return
	}
	r.questions.Expired(r.now, func(id uint64) {
		r.out.Emit(consensus.Rejected{ID: id, Err: &coterie.NotLeaderError{Leader: r.leader()}})
	})
	if question, ok := r.questions.Ask(r.now + r.heartbeat()); ok && r.primary != nobody {
		r.send(r.primary, Message{Kind: read, Start: r.questions.Epoch, Round: question})
	}
}

func (r *Replica) handleRead(from int, m *Message) {
	l := r.lead
	waiting := part.Read{Round: l.round + 1, From: r.Roster.IDs[from], Epoch: m.Start, Question: m.Round}
	if len(l.reads) < maxReads {
		l.reads, l.roundDue = append(l.reads, waiting), true
	}
}

func (r *Replica) answerRead(q part.Read) {
	r.send(slices.Index(r.Roster.IDs, q.From), Message{Kind: readOK, Start: q.Epoch, Round: q.Question, Commit: r.commit})
}

func (r *Replica) handleReadOK(m *Message) {
	if !r.questions.Known(m.Start, m.Round) {
		return
	}
	if r.copy != nil {
		r.learnCommit(m.Commit)
	}
	r.questions.Answered(m.Round, func(id uint64) { r.out.Emit(consensus.ReadAt{ID: id, Index: m.Commit}) })
}
