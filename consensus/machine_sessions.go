package consensus

import (
	"container/list"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// ErrSessionExpired is returned for a command of a session that the replicas have dropped. The session was idle for
// longer than Config.SessionTTL, or the table was full and no other session was idle for longer. The command was not
// applied now. Whether an earlier attempt was applied is unknown. Use a [Proposer], which opens new sessions by itself.
var ErrSessionExpired = errors.New("consensus: session expired")

// sessionWindow is how far sequence numbers may run ahead of the lowest unacknowledged number. It bounds the responses
// that the table keeps for one session. It is part of the replicated state machine, as the order of its steps is.
const sessionWindow = 1024

// sessions is the table by which a command of a session is applied once: for each session the results of the commands
// that its client may propose again. It is part of the replicated state, equal on every replica and in every snapshot
// (Ongaro, Consensus: Bridging Theory and Practice, 2014, §6.3; Lee et al., RIFL, 2015).
//
// Invariant: the list orders the sessions by the log time of their last use, oldest first.
type sessions struct {
	limits limits
	fixed  bool                     // a kindLimits has set the limits
	byID   map[uint64]*list.Element // the elements hold a *session
	order  list.List
	bytes  int // the size of all results
}

// session deduplicates the commands of one client.
//
// Invariant: each applied command is below low, or has its response in the window.
type session struct {
	id     uint64
	active int64 // log time of the last use
	low    uint64
	window []response // the responses for the sequence numbers from low on
}

// response is the result of one command of a session.
type response struct {
	applied bool
	result  []byte
}

func (s *session) touch(now int64) { s.active = now }

// forgotten reports whether the session no longer knows if a command was applied. Such a command must be rejected.
//
// Suppose that command 3 is applied, the client acknowledges it, and a delayed retry of 3 enters the log. It would be applied twice.
func (s *session) forgotten(seq uint64) bool { return seq < s.low }

// beyondWindow reports whether a command is too far ahead of the oldest unacknowledged command.
//
// Suppose that a client sends the number 2^40. Each replica would grow the window until its memory ends, and again after a restart.
func (s *session) beyondWindow(seq uint64) bool { return seq-s.low >= sessionWindow }

// applied returns the result of a command within the window, if an earlier entry had the same command.
//
// Suppose that a leader commits a command, and crashes before it answers. The client retries, so the log has the command twice.
// Without the stored result, the second entry would be applied too.
func (s *session) applied(seq uint64) (result []byte, ok bool) {
	at := int(seq - s.low)
	if at >= len(s.window) {
		return nil, false
	}
	return s.window[at].result, s.window[at].applied
}

func (s *session) record(seq uint64, result []byte) {
	at := int(seq - s.low)
	for len(s.window) <= at {
		s.window = append(s.window, response{})
	}
	s.window[at] = response{applied: true, result: result}
}

// acknowledge forgets the results below low, and returns their size.
func (s *session) acknowledge(low uint64) (bytes int) {
	// A delayed retry brings an older low. If the session took it, a forgotten command would pass for new, and be applied twice.
	if low <= s.low {
		return 0
	}
	n := int(min(low-s.low, uint64(len(s.window))))
	for i := range n {
		bytes += len(s.window[i].result)
	}
	clear(s.window[:n])
	s.window = s.window[n:]
	s.low = low
	return bytes
}

func newSessions() *sessions {
	return &sessions{byID: make(map[uint64]*list.Element)}
}

// open adds a session, makes room for it, and returns its id: the one given, or the next free one.
func (t *sessions) open(id uint64, l limits, now int64) uint64 {
	// In a Byzantine group a faulty replica could otherwise open a session with tiny limits, and so end the sessions of all clients.
	if !t.fixed {
		t.limits = l
	}
	t.expire(now)
	// If two clients shared an id, a command of one would pass for a retry of the other. It would be acknowledged, but never applied.
	for t.byID[id] != nil {
		id++
	}
	t.byID[id] = t.order.PushBack(&session{id: id, active: now, low: 1})
	t.shrink()
	return id
}

// fix sets the limits until the next call.
func (t *sessions) fix(l limits) {
	t.limits = l
	t.fixed = true
	t.shrink()
}

// end forgets a session.
func (t *sessions) end(id uint64) {
	if el := t.byID[id]; el != nil {
		t.remove(el)
	}
}

// expire forgets the sessions that have been idle for too long.
//
// The time and the limit must come from the log. Otherwise one replica would reject a command that the others apply.
func (t *sessions) expire(now int64) {
	for el := t.order.Front(); el != nil && el.Value.(*session).active <= now-t.limits.ttl; el = t.order.Front() {
		t.remove(el)
	}
}

// shrink forgets the sessions idle for longest until the table is within its limits; it spares the newest.
//
// The limits must come from the log; see expire.
func (t *sessions) shrink() {
	for t.order.Len() > 1 && (t.order.Len() > t.limits.count || t.bytes > t.limits.bytes) {
		t.remove(t.order.Front())
	}
}

func (t *sessions) remove(el *list.Element) {
	s := t.order.Remove(el).(*session)
	delete(t.byID, s.id)
	for i := range s.window {
		t.bytes -= len(s.window[i].result)
	}
}

// apply applies the entry unless its command has been applied before, and returns its result either way. An error
// means that it was not applied by this call.
func (t *sessions) apply(tag Tag, now int64, app *replica.Machine, command []byte) ([]byte, error) {
	el := t.byID[tag.Session]
	// Suppose that a command is applied, its session expires, and a retry arrives. A new session would apply the command again.
	if el == nil {
		return nil, fmt.Errorf("%w: session %d", ErrSessionExpired, tag.Session)
	}
	s := el.Value.(*session)
	s.touch(now)
	t.order.MoveToBack(el)
	t.bytes -= s.acknowledge(tag.Low)
	switch {
	case s.forgotten(tag.Seq):
		return nil, fmt.Errorf("consensus: command %d of session %d was given up: %w", tag.Seq, s.id, coterie.ErrUnknownOutcome)
	case s.beyondWindow(tag.Seq):
		return nil, fmt.Errorf("consensus: command %d of session %d, of which %d is the oldest unacknowledged: %w",
			tag.Seq, s.id, s.low, coterie.ErrOverloaded)
	}
	if result, applied := s.applied(tag.Seq); applied {
		return result, nil
	}
	result := app.Apply(now, command)
	s.record(tag.Seq, result)
	t.bytes += len(result)
	t.shrink()
	return result, nil
}

// append encodes the table. Equal tables give equal bytes.
func (t *sessions) append(b []byte) []byte {
	b = appendLimits(b, t.limits)
	b = wire.AppendUvarint(b, uint64(t.order.Len()))
	for el := t.order.Front(); el != nil; el = el.Next() {
		s := el.Value.(*session)
		b = wire.AppendUvarint(b, s.id)
		b = wire.AppendUvarint(b, uint64(s.active))
		b = wire.AppendUvarint(b, s.low)
		b = wire.AppendUvarint(b, uint64(len(s.window)))
		for _, a := range s.window {
			b = wire.AppendBool(b, a.applied)
			// A restored replica needs the flag and the result. Otherwise it would apply a retry again, or give it another result.
			if a.applied {
				b = wire.AppendBytes(b, a.result)
			}
		}
	}
	return b
}

// readSessions decodes a table. It checks what apply and expire rely on.
func readSessions(r *wire.Stream) *sessions {
	t := newSessions()
	t.limits = readLimits(r.Ahead(maxHeader))
	var last int64
	for range r.Count(4) {
		s := &session{id: r.Uvarint(), active: int64(r.Uvarint()), low: r.Uvarint()}
		// With another order or a repeated id, this replica would expire other sessions than its peers, and would reject other commands.
		if s.active < last || s.low == 0 || t.byID[s.id] != nil {
			r.Fail("session %d out of order", s.id)
		}
		last = s.active
		n := r.Count(1)
		if n > sessionWindow {
			r.Fail("session %d with %d results", s.id, n)
			return t
		}
		for range n {
			a := response{applied: r.Bool()}
			// This must mirror append. With misread responses, this replica would apply a retry that its peers skip.
			if a.applied {
				a.result = r.Bytes()
				t.bytes += len(a.result)
			}
			s.window = append(s.window, a)
		}
		if r.Err() != nil {
			return t
		}
		t.byID[s.id] = t.order.PushBack(s)
	}
	return t
}

// readFixed decodes the last field of the header of a snapshot, which only format 4 has.
func (t *sessions) readFixed(r *wire.Stream) { t.fixed = r.More() && r.Bool() }
