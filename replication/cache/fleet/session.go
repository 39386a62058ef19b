package fleet

import (
	"bytes"
	"errors"
	"maps"
	"time"
)

const (
	maxSessions = 4 * maxNodes
	maxReplies  = 8 * maxPending   // the limit for one session
	sessionIdle = 10 * time.Minute // Timed has no epoch that ends a session
)

var (
	errNoStore   = errors.New("this home has no Config.Store, but the writer has one; give all nodes the same Store")
	errForgotten = errors.New("the request is so old that the home no longer knows whether it has performed the write")
)

// session deduplicates the writes of one caller. A repeated Set must not overwrite a newer value.
type session struct {
	oldestWrite uint64              // the caller waits for no write with a lower id
	forgotten   uint64              // a write up to this id may have happened, although replies lacks it
	replies     map[uint64]*outcome // nil while the write is in progress
	order       []uint64            // the ids of the finished writes in replies, in the order of their ends
	used        time.Time
}

// outcome is the reply to a finished write.
type outcome struct {
	status status
	text   []byte
	at     time.Time
}

func (o *outcome) message(id uint64) message {
	return message{kind: kindReply, id: id, status: o.status, value: o.text}
}

// trim releases the replies below oldestWrite. One slow write holds oldestWrite down, so trim also releases the replies
// for which a caller would have asked again by now. It releases no reply while the session has few of them.
func (s *session) trim(old time.Time) {
	for len(s.order) > 0 {
		id := s.order[0]
		if id >= s.oldestWrite && len(s.order) < maxReplies && (len(s.order) < maxPending || s.replies[id].at.After(old)) {
			return
		}
		delete(s.replies, id)
		s.forgotten, s.order = max(s.forgotten, id), s.order[1:]
	}
}

func (c *Core) onWrite(from process, m *message) {
	s := c.sessions[from]
	if s == nil {
		if len(c.sessions) >= maxSessions {
			c.metrics.Deferred++
			return
		}
		s = &session{replies: map[uint64]*outcome{}}
		c.sessions[from] = s
	}
	s.used, s.oldestWrite = c.now, max(s.oldestWrite, m.oldestWrite)
	s.trim(c.now.Add(-c.cfg.timeout()))
	w := request{message: *m, from: from}
	switch reply, seen := s.replies[m.id]; {
	case reply != nil:
		c.sendForWrite(from.id, reply.message(m.id))
	case seen, m.id < s.oldestWrite:
	case m.id <= s.forgotten && m.kind == kindSet:
		failure := replyOf(errForgotten)
		failure.id = m.id
		c.sendForWrite(from.id, failure)
	case c.admit(&w):
		s.replies[m.id] = nil
		if !c.isHome(m.key) {
			c.answerWrite(&w, message{status: statusMoved})
			return
		}
		if m.status == statusMustStore && !c.cfg.Stores {
			c.answerWrite(&w, replyOf(errNoStore))
			return
		}
		w.value = bytes.Clone(w.value)
		l := c.line(m.key)
		l.writes = append(l.writes, &w)
		c.advance(l)
	}
}

// onProbe repeats the reply to a Set, or asks for the Set if this home does not know it.
func (c *Core) onProbe(from process, m *message) {
	if m.version == 0 { // a mark, which is no cost of a write
		c.send(from.id, message{kind: kindReleased, id: m.id})
		return
	}
	if s := c.sessions[from]; s != nil {
		s.used = c.now
		if reply, seen := s.replies[m.version]; seen {
			if reply != nil {
				c.sendForWrite(from.id, reply.message(m.version))
			}
			return
		}
	}
	c.sendForWrite(from.id, message{kind: kindReleased, id: m.id})
}

func (c *Core) answerWrite(w *request, reply message) {
	c.waiting.release(w)
	reply.kind, reply.id = kindReply, w.id
	if s := c.sessions[w.from]; s != nil {
		if earlier, known := s.replies[w.id]; known && earlier == nil {
			s.replies[w.id], s.order = &outcome{reply.status, reply.value, c.now}, append(s.order, w.id)
		}
	}
	c.sendForWrite(w.from.id, reply)
}

// dropSessions removes the sessions of departed callers. Their late requests have an older epoch.
func (c *Core) dropSessions() {
	maps.DeleteFunc(c.sessions, func(caller process, s *session) bool {
		if c.timed() {
			return c.now.Sub(s.used) > sessionIdle
		}
		return !c.list.has(caller)
	})
}
