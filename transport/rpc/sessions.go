package rpc

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/internal/wire"
)

// window bounds the calls that the table remembers of one client. A call's number may be at most this far ahead of the
// session's oldest unfinished call.
const window = 1024

// table deduplicates calls that must not be executed twice. For each session it holds the calls that the client may
// send again, and their responses. The table rejects a call of an unknown session, and a call older than the session's
// records. Eviction is therefore safe.
//
// With a journal, the start of a call is durable before its handler runs. After a restart, a call that had begun and
// has no saved response gets ErrUnknownOutcome.
type table struct {
	maxSessions, maxBytes int

	mu       sync.Mutex // guards the fields below; never held while the journal syncs
	sessions map[uint64]*list.Element
	order    list.List // holds *session, the least recently used first
	bytes    int       // the size of all outcomes
	log      *log      // nil without a journal

	claims map[claimKey]*claim // calls that a worker has or will have
}

// claimKey has the caller, so that a repetition by another caller cannot share the response.
type claimKey struct {
	session, seq uint64
	caller       callerSum
}

// claim is a call that a worker has or will have, and the newest repetition of it. A repetition needs no worker to wait.
type claim struct {
	first, again *call
	stop         func() bool // releases the context of again
}

// claim reports whether a call is for the workers. A repetition of a call that they have is answered with that call. The
// repetition before it, which its client has given up, is returned.
func (t *table) claim(c *call) (mine bool, before *call) {
	key := claimKey{c.tag.session, c.tag.seq, c.caller}
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.claims[key]
	if k == nil {
		t.claims[key] = &claim{first: c}
		return true, nil
	}
	before = k.again
	if before != nil {
		k.stop()
	}
	// The end of this context means that the caller has given up the call.
	k.again, k.stop = c, c.AfterFunc(func() { k.first.cancel(context.Canceled) })
	return false, before
}

// release ends a claim, and returns the newest repetition of the call, if there is one.
func (t *table) release(c *call) (again *call) {
	key := claimKey{c.tag.session, c.tag.seq, c.caller}
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.claims[key]
	delete(t.claims, key)
	if k.again != nil {
		k.stop()
	}
	return k.again
}

// session is one client.
type session struct {
	id      uint64
	durable bool // for at-most-once: answers are kept, and journalled; else only that a call came
	low     uint64
	calls   map[uint64]*outcome // those from low on that came
}

// outcome is the result of a call.
type outcome struct {
	caller  callerSum // only this caller gets the response
	running bool      // the fields below are not known yet
	run     *call     // that executes it; nil once that is over
	failure *Error
	payload []byte
}

// outcomeSize is added to the size of each outcome, so that many empty outcomes cannot fill the memory.
const outcomeSize = 192

// size returns the bytes that count against ServerConfig.MaxSessionBytes.
func (o *outcome) size() int {
	n := outcomeSize + len(o.payload)
	if o.failure != nil {
		n += len(o.failure.Message) + len(o.failure.Detail)
	}
	return n
}

// lost is the outcome of a call that had begun before a restart.
var lost = &Error{Code: UnknownOutcome, Message: "rpc: the server restarted while the call ran: " + coterie.ErrUnknownOutcome.Error()}

func newTable(journal coterie.Journal, maxSessions, maxBytes int) (*table, error) {
	t := &table{
		maxSessions: maxSessions, maxBytes: maxBytes, sessions: make(map[uint64]*list.Element), claims: make(map[claimKey]*claim),
	}
	if journal == nil {
		return t, nil
	}
	writer := groupcommit.New(groupcommit.Config[[]byte]{Journal: journal, Mutex: &t.mu, Write: t.writeLocked, Fail: t.failLocked})
	t.log = &log{Writer: writer, journal: journal}
	if err := journal.Replay(t.replay); err != nil {
		return nil, fmt.Errorf("rpc: replay ServerConfig.Journal: %w", err)
	}
	return t, nil
}

func (t *table) close() error {
	if t.log == nil {
		return nil
	}
	t.mu.Lock()
	_ = t.log.Drain() // the calls that needed the journal have got its error
	t.mu.Unlock()
	return t.log.journal.Close()
}

// open adds a session.
func (t *table) open(durable bool) (uint64, error) {
	t.mu.Lock()
	id := rand.Uint64()
	for id == 0 || t.sessions[id] != nil {
		id = rand.Uint64()
	}
	t.addLocked(id, durable)
	if !durable || t.log == nil {
		t.mu.Unlock()
		return id, nil
	}
	return id, t.save(record{what: recordOpened, tag: tag{session: id}})
}

func (t *table) addLocked(id uint64, durable bool) *session {
	s := &session{id: id, durable: durable, low: 1, calls: make(map[uint64]*outcome)}
	t.sessions[id] = t.order.PushBack(s)
	t.shrinkLocked()
	return s
}

// shrinkLocked evicts the least recently used sessions, except the newest, until the table is within its limits.
func (t *table) shrinkLocked() {
	for t.order.Len() > 1 && (t.order.Len() > t.maxSessions || t.bytes > t.maxBytes) {
		s := t.order.Remove(t.order.Front()).(*session)
		delete(t.sessions, s.id)
		for _, o := range s.calls {
			t.bytes -= o.size()
		}
	}
}

func (t *table) findLocked(id uint64) *session {
	el := t.sessions[id]
	if el == nil {
		return nil
	}
	t.order.MoveToBack(el)
	return el.Value.(*session)
}

// forgetLocked drops the calls that the client will not ask for again. If such a call still runs, the client has given
// it up.
func (t *table) forgetLocked(s *session, low uint64) {
	for ; s.low < low && len(s.calls) > 0; s.low++ {
		if o := s.calls[s.low]; o != nil {
			o.giveUp()
			t.bytes -= o.size()
			delete(s.calls, s.low)
		}
	}
	s.low = max(s.low, low)
}

// giveUp ends the context of the handler, if it runs; the table's mutex is held.
func (o *outcome) giveUp() {
	if o.run != nil {
		o.run.cancel(context.Canceled)
	}
}

// begin records the arrival of a call. If mine is true, c must execute the call. Otherwise o is the outcome of the
// earlier copy, which may still be running.
func (t *table) begin(g tag, c *call) (o *outcome, mine, durable bool, rejected *Error) {
	t.mu.Lock()
	s := t.findLocked(g.session)
	if s == nil {
		t.mu.Unlock()
		return nil, false, false, rejection(SessionExpired, "session unknown: %v", ErrSessionExpired)
	}
	t.forgetLocked(s, g.low)
	switch {
	case g.seq < s.low:
		t.mu.Unlock()
		return nil, false, s.durable, rejection(UnknownOutcome, "call %d was given up", g.seq)
	case g.seq-s.low >= window:
		t.mu.Unlock()
		return nil, false, s.durable, rejection(Overloaded, "call %d, while %d is under way", g.seq, s.low)
	}
	if o := s.calls[g.seq]; o != nil {
		t.mu.Unlock()
		return o, false, s.durable, nil
	}
	// All these bytes belong to one session, because the table evicts the others. Only the end of its oldest call can free them.
	if t.bytes > t.maxBytes && g.seq > s.low {
		t.mu.Unlock()
		return nil, false, s.durable, rejection(Overloaded, "%d bytes of answers, since call %d is under way", t.maxBytes, g.low)
	}
	o = &outcome{caller: c.caller, running: true, run: c}
	s.calls[g.seq] = o
	t.bytes += o.size()
	t.shrinkLocked()
	if !s.durable || t.log == nil {
		t.mu.Unlock()
		return o, true, s.durable, nil
	}
	if err := t.save(record{what: recordBegun, tag: tag{session: s.id, seq: g.seq, low: s.low}}); err != nil {
		failure := rejection(Unavailable, "journal: %v", err)
		t.mu.Lock()
		t.setLocked(g, o, failure, nil)
		t.mu.Unlock()
		return nil, false, true, failure
	}
	return o, true, true, nil
}

// end records the outcome of a call.
func (t *table) end(g tag, o *outcome, failure *Error, payload []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.setLocked(g, o, failure, payload)
	if s == nil || !s.durable || t.log == nil {
		return
	}
	// Do not wait until the response is durable. If a crash loses it, a repeated call gets ErrUnknownOutcome.
	t.log.Add(record{what: recordEnded, tag: tag{session: g.session, seq: g.seq, low: 1}, caller: o.caller, failure: failure, payload: payload}.encode())
}

// setLocked sets an outcome, and returns its session if that remembers it.
func (t *table) setLocked(g tag, o *outcome, failure *Error, payload []byte) *session {
	before := o.size()
	o.running, o.run, o.failure, o.payload = false, nil, failure, payload
	s := t.findLocked(g.session)
	if s == nil || s.calls[g.seq] != o {
		return nil
	}
	t.bytes += o.size() - before
	t.shrinkLocked()
	return s
}

// save journals a record, and waits until it is durable. The caller holds t.mu, and save releases it.
func (t *table) save(r record) error {
	defer t.mu.Unlock()
	t.log.Queue(r.encode())
	return t.log.Sync()
}

// runOnce runs a call of a session unless that was done before.
func (s *Server) runOnce(c *call, buf []byte) (payload []byte, failure *Error, silent bool) {
	o, mine, durable, rejected := s.table.begin(c.tag, c)
	if rejected != nil {
		s.counters.rejectedRepeats.Add(1)
		return nil, rejected, false
	}
	if mine {
		payload, failure = s.invoke(c, buf)
		payload = append([]byte(nil), payload...) // it outlives the buffer
		if !durable {
			s.table.end(c.tag, o, nil, nil)
			return payload, failure, false
		}
		s.table.end(c.tag, o, failure, payload)
		return payload, failure, false
	}
	if o.caller != c.caller && o.caller != (callerSum{}) {
		return nil, rejection(Forbidden, "forbidden"), false
	}
	s.counters.repeats.Add(1)
	if !durable {
		return nil, nil, true // a copy of a request that its client sent once
	}
	return o.payload, o.failure, false
}

// methodSession opens a session; the request is a byte, 1 for at-most-once.
const methodSession = "coterie.rpc/session"

func (s *Server) openSession(_ context.Context, payload, buf []byte, _ forms) ([]byte, error) {
	if len(payload) != 1 || payload[0] > 1 {
		return nil, fmt.Errorf("%w: session", ErrBadRequest)
	}
	id, err := s.table.open(payload[0] == 1)
	if err != nil {
		return nil, errors.Join(coterie.ErrClosed, err)
	}
	return wire.AppendUint64(buf, id), nil
}
