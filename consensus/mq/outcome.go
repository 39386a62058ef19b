package mq

import (
	"cmp"

	"github.com/cespare/xxhash/v2"
)

// This file has the ways in which a delivery, a delay and a queue end.

func (q *queue) acknowledge(id uint64) {
	m, p := q.leave(id)
	q.acknowledged++
	q.remove(id, m)
	if p.suspicion != unsuspected {
		q.cleared++
	}
}

func (q *queue) release(id uint64) {
	m, p := q.leave(id)
	p.suspicion = q.suspicionAfter(p.timeouts)
	q.offer(id, m, p)
}

func (q *queue) extend(id uint64) {
	m, p := q.leave(id)
	p.until = q.state.after(q.AckWait)
	p.suspicion = unsuspected // A long or hung job must not hold up the other suspects.
	q.enter(id, newItem(m, p))
}

func (q *queue) retry(id uint64, r *Retry) {
	m, p := q.leave(id)
	p.failures, p.suspicion = p.failures+1, q.suspicionAfter(p.timeouts)
	if p.lastError = r.Reason; !q.state.hasRoomFor(r.Reason) {
		p.lastError = reasonDropped
	}
	if (r.Permanent || reached(p.failures, q.MaxFailures)) && q.bury(id, m, p) {
		return
	}
	p.phase, p.token, p.until = delayed, 0, q.state.after(cmp.Or(r.After, q.BackoffAfter(int(p.failures))))
	q.enter(id, newItem(m, p))
}

func reached(count uint32, limit int) bool { return limit != Unlimited && int64(count) >= int64(limit) }

// bury moves a message to the dead-letter queue after leave. It reports false if there is no such queue.
func (q *queue) bury(id uint64, m content, p progress) bool {
	target, ok := q.state.resources[q.DeadLetter].(*queue)
	if !ok {
		return false
	}
	q.dead++
	q.remove(id, m)
	letter := progress{lastError: p.lastError}
	if q.state.upgraded() {
		letter.origin = q.mark()
	}
	target.accept(m, 0, 0, letter)
	return true
}

func (q *queue) expire() {
	for ; q.state.budget > 0 && q.state.passed(q.timers.first().major); q.state.budget-- {
		id := q.timers.first().minor
		if q.hidden.get(rank{major: id}).progress != nil {
			m, p := q.unhide(id)
			q.discard(id, m, p)
			continue
		}
		switch m, p := q.leave(id); {
		case p.phase == inFlight:
			q.timeOut(id, m, p)
		case q.state.lapsed(&p):
			q.remove(id, m)
			q.discard(id, m, p)
		case q.state.passed(p.until):
			q.offer(id, m, p)
		default: // a gap has moved the end of its TTL
			q.enter(id, newItem(m, p))
		}
	}
	if q.state.passed(q.ends) || q.orphan && q.depth() == 0 {
		q.state.budget--
		q.state.remove(q)
	}
}

func (q *queue) timeOut(id uint64, m content, p progress) {
	p.timeouts++
	p.lastError = reasonTimeout
	if p.suspicion = q.suspicionAfter(p.timeouts); p.suspicion != unsuspected {
		q.cleared = 0
	}
	if !reached(p.timeouts, q.MaxTimeouts) || !q.bury(id, m, p) {
		q.offer(id, m, p)
	}
}

// mark identifies the queue in its dead letters. It is never 0.
func (q *queue) mark() uint32 { return max(uint32(xxhash.Sum64String(q.Name)), 1) }

// abandonDeadLetters follows the removal of the queue. The default dead-letter queue of a temporary queue ends when it is empty.
func (q *queue) abandonDeadLetters() {
	s := q.state
	dead, ok := s.resources[q.DeadLetter].(*queue)
	if !ok || !s.upgraded() || q.Lifetime == 0 || q.DeadLetter != q.Name+".dead" || len(dead.Topics)+s.dependents[dead.Name] > 0 {
		return
	}
	dead.orphan = true
	if s.touch(dead); dead.depth() == 0 {
		s.remove(dead)
	}
}
