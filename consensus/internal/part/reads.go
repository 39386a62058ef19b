package part

import "github.com/coterie-go/coterie"

// Questions sends the reads of a node that does not lead to the leader. All reads of a batch are one question. It is
// asked again until it is answered, because messages are lost and leaders change.
type Questions struct {
	Epoch uint64  // names the incarnation; a response to a previous incarnation does not count
	Due   Instant // when to ask again

	last  uint64 // number of the newest question
	fresh bool   // there are reads that have not been asked for yet
	reads []asked
}

type asked struct {
	id, question uint64
	giveUp       Instant
}

// NewQuestions begins an incarnation. Its epoch must be a new random number.
func NewQuestions(epoch uint64) Questions { return Questions{Epoch: epoch, Due: Never} }

// Add adds a read to the question that Fresh is going to ask for.
func (q *Questions) Add(id uint64, giveUp Instant) {
	// A read must not join a question that has left. The response could predate a write that ended before the read began.
	if !q.fresh {
		q.last++
		q.fresh = true
	}
	q.reads = append(q.reads, asked{id, q.last, giveUp})
}

// Fresh reports, once a batch, whether reads have been added since the last time.
func (q *Questions) Fresh() bool {
	fresh := q.fresh
	q.fresh = false
	return fresh
}

// Ask returns the number of the question to put to the leader now, if any read waits, to be asked again at due.
func (q *Questions) Ask(due Instant) (question uint64, ok bool) {
	if len(q.reads) == 0 {
		q.Due = Never
		return 0, false
	}
	q.Due = due
	return q.reads[len(q.reads)-1].question, true
}

// Known reports whether this incarnation has asked the question.
//
// Suppose that b asks, restarts, and asks again under the same number. The first response would miss the writes in between.
func (q *Questions) Known(epoch, question uint64) bool {
	return epoch == q.Epoch && (question < q.last || question == q.last && !q.fresh)
}

// Answered removes the reads that a response serves, and calls serve for each. These are the reads of that question and
// of earlier questions.
// A read of a later question must wait. It may have begun after a write that this response misses.
func (q *Questions) Answered(question uint64, serve func(id uint64)) {
	n := 0
	for n < len(q.reads) && q.reads[n].question <= question {
		serve(q.reads[n].id)
		n++
	}
	q.drop(n)
}

// Expired takes out the reads that are given up by now.
func (q *Questions) Expired(now Instant, giveUp func(id uint64)) {
	n := 0
	for n < len(q.reads) && q.reads[n].giveUp <= now {
		giveUp(q.reads[n].id)
		n++
	}
	q.drop(n)
}

func (q *Questions) drop(n int) {
	q.reads = append(q.reads[:0], q.reads[n:]...)
	if len(q.reads) == 0 {
		q.Due = Never
	}
}

// Read is a read that a leader answers once a quorum has answered the round.
type Read struct {
	Round    uint64
	ID       uint64         // the read's id, if this node's application has asked
	From     coterie.NodeID // the other node that has asked, or ""
	Epoch    uint64         // the incarnation of From
	Question uint64         // the number of From's question
}

// Reads wait at a leader, in the order of their rounds.
type Reads []Read

// Confirmed takes out the reads of rounds that a quorum has answered.
//
// Suppose that a quorum answers round 4, and then another leader commits a write. A read that waits for round 5 would miss that write.
func (r *Reads) Confirmed(round uint64, serve func(Read)) {
	n := 0
	for n < len(*r) && (*r)[n].Round <= round {
		serve((*r)[n])
		n++
	}
	if n > 0 {
		*r = append((*r)[:0], (*r)[n:]...)
	}
}
