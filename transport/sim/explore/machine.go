package explore

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// epoch is when every run begins.
var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// maxRounds is how many rounds one input may cause, by messages of a node to itself and timers that are due at once.
const maxRounds = 1000

// inputKind is the kind of a node's input.
type inputKind uint8

const (
	inMessage inputKind = iota
	inCall              // the next call of the node
	inTimer
	inSynced // the oldest save in progress is durable
	inPause  // nothing happens; a crash between two inputs interrupts a pause
	inWait   // time passes until just before the timer is due; in a Script only
	inStart
	inLoss // a message to the node is lost; the Core gets nothing
)

// input is one input of a node. It is comparable, for effects are looked up by it.
type input struct {
	kind          inputKind
	late          bool   // the message comes just before the timer is due
	first, second uint32 // messages, or none
}

// plain returns an input without a message.
func plain(kind inputKind) input { return input{kind: kind, first: none, second: none} }

func (in input) messages() []uint32 {
	switch {
	case in.first == none:
		return nil
	case in.second == none:
		return []uint32{in.first}
	}
	return []uint32{in.first, in.second}
}

// lasting is the part of a node that survives a crash.
type lasting struct {
	node        int
	incarnation uint32
	now         time.Duration // since epoch
	calls       int           // made so far
	view        uint32
	records     []uint32 // the journal
	released    int      // how many of the oldest records the journal may delete
}

// machine is one running node: a Core, and the state that transport/host would keep for it.
type machine struct {
	*space
	lasting lasting
	core    coterie.Core
	wake    time.Duration // since epoch; -1 if no timer is set
	origin  lasting       // at the start of this incarnation
	pending []batch       // saves in progress
	self    [][]byte      // messages to the node itself

	marking, noting bool // whether the machine collects moments and notes

	// Of the last input.
	called  int      // the index of the call
	sent    []uint32 // messages
	moments []moment
	notes   []note
}

// batch is a Ready whose records are not durable yet.
type batch struct {
	save   []uint32
	keep   int
	send   []coterie.Envelope
	events []any
}

// note is one line of a printed run.
type note struct {
	kind    string
	peer    coterie.NodeID
	payload []byte
	text    string
	number  uint32 // the incarnation, in a note of a start
}

// start makes the Core, replays the disk and ticks.
func (m *machine) start() error {
	id := m.nodes[m.lasting.node]
	m.origin, m.pending, m.self, m.moments = m.lasting, nil, nil, nil
	m.core = m.make(id, uint64(m.lasting.incarnation))
	m.note(note{kind: "start", number: m.lasting.incarnation})
	for _, r := range m.lasting.records {
		if err := m.core.Replay(m.blobs[r]); err != nil {
			return fmt.Errorf("%s rejects its own record: %w", id, err)
		}
	}
	m.core.Tick(m.time())
	return m.rounds()
}

func (m *machine) time() time.Time { return epoch.Add(m.lasting.now) }

// feed gives the node one input and performs all that follows. It reports false if a call is not possible yet.
func (m *machine) feed(in input) (ok bool, err error) {
	m.sent, m.moments = m.sent[:0], nil
	if in.late || in.kind == inWait {
		m.lasting.now = m.wake - 1
	}
	switch in.kind {
	case inStart:
		return true, m.start()
	case inMessage:
		for _, message := range in.messages() {
			m.step(m.nodes[sender(message)], m.blobs[content(message)])
		}
	case inCall:
		m.called = m.lasting.calls
		call := m.calls[m.lasting.node][m.called]
		if !call.Do(m.time(), m.core) {
			return false, nil
		}
		m.note(note{kind: "call", text: call.Name})
		m.lasting.calls++
	case inTimer:
		m.note(note{kind: "timer"})
		m.lasting.now = max(m.lasting.now, m.wake)
		m.core.Tick(m.time())
	case inSynced:
		b := m.pending[0]
		m.pending = m.pending[1:]
		m.finish(b)
	case inPause, inWait, inLoss:
		m.mark()
		return true, nil
	}
	return true, m.rounds()
}

func (m *machine) step(from coterie.NodeID, payload []byte) {
	m.note(note{kind: "receive", peer: from, payload: payload})
	if err := m.core.Step(m.time(), from, payload); err != nil {
		m.note(note{kind: "reject", peer: from, payload: payload, text: err.Error()})
	}
}

// rounds repeats what a host does after an input, until the node has nothing left to tell itself.
func (m *machine) rounds() error {
	id := m.nodes[m.lasting.node]
	m.mark()
	for range maxRounds {
		ready := m.core.Ready()
		m.wake = -1
		if !ready.Wake.IsZero() {
			m.wake = max(ready.Wake.Sub(epoch), 0)
		}
		m.perform(ready)
		due := m.wake >= 0 && m.wake <= m.lasting.now
		if len(m.self) == 0 && !due {
			return nil
		}
		mail := m.self
		m.self = nil
		for _, payload := range mail {
			m.step(id, payload)
		}
		if due {
			m.core.Tick(m.time())
		}
	}
	return fmt.Errorf("%s is not at rest after %d rounds without a new input", id, maxRounds)
}

// perform carries out a Ready in the order of transport/host.
func (m *machine) perform(ready coterie.Ready) {
	b := batch{keep: ready.Keep, events: ready.Events}
	for _, e := range ready.Send {
		if !e.Early {
			b.send = append(b.send, e)
			continue
		}
		m.send(e)
		m.mark()
	}
	for _, r := range ready.Save {
		b.save = append(b.save, m.blob(r))
		m.note(note{kind: "save", payload: r})
	}
	if !m.slow || len(m.pending) == 0 && len(b.save) == 0 {
		m.markSave(b.save)
		m.finish(b)
		return
	}
	if len(b.save) > 0 {
		m.pending = append(m.pending, batch{save: b.save})
	}
	last := &m.pending[len(m.pending)-1] // a batch without records leaves with the save before it
	last.keep = cmp.Or(b.keep, last.keep)
	last.send, last.events = append(last.send, b.send...), append(last.events, b.events...)
	m.lasting.view = m.view(m.core, m.lasting.view, nil)
	m.mark()
}

// finish makes the records of a batch durable, and lets its messages and events leave.
func (m *machine) finish(b batch) {
	l := &m.lasting
	if len(b.save) > 0 {
		l.records = slices.Concat(l.records, b.save)
	}
	if b.keep > 0 {
		l.released = max(l.released, len(l.records)-b.keep)
	}
	m.mark()
	before := l.view
	if m.marking && len(b.send) > 0 {
		l.view = m.view(m.core, before, nil)
	}
	for _, e := range b.send {
		m.send(e)
		m.mark()
	}
	for i, event := range b.events {
		if m.noting {
			m.note(note{kind: "event", text: fmt.Sprintf("%T %+v", event, event)})
		}
		if m.marking && i+1 < len(b.events) {
			l.view = m.view(m.core, before, b.events[:i+1:i+1])
			m.mark()
		}
	}
	l.view = m.view(m.core, before, b.events)
	m.mark()
}

func (m *machine) send(e coterie.Envelope) {
	from, to := m.lasting.node, slices.Index(m.nodes, e.To)
	switch {
	case to == from:
		m.self = append(m.self, e.Payload)
	case to < 0 || m.lose != nil && m.lose(m.nodes[from], e.To, e.Payload):
	default:
		m.sent = append(m.sent, message(from, to, m.blob(e.Payload)))
		m.note(note{kind: "send", peer: e.To, payload: e.Payload})
	}
}

func (m *machine) note(n note) {
	if m.noting {
		m.notes = append(m.notes, n)
	}
}

// guard calls f, and returns a panic of the Core as an error.
func guard(f func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v\n%s", r, debug.Stack())
		}
	}()
	return f()
}
