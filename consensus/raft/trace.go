package raft

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
)

// TraceKind is the kind of a TraceEvent.
type TraceKind uint8

// The events of the protocol.
const (
	TraceInit     TraceKind = iota // the node has read its journal; always the first event
	TraceBecome                    // its role or term has changed; no other event is the first to show another role
	TraceSend                      // Message goes to Peer
	TraceReceive                   // Message has come from Peer, and the node has entered its term if that is newer
	TraceCommit                    // its commit index has advanced
	TraceConfig                    // it uses another configuration
	TraceSnapshot                  // a snapshot has replaced part of its log
	TraceReady                     // a batch has ended
)

// String returns the event's name.
func (k TraceKind) String() string {
	names := [...]string{"init", "become", "send", "receive", "commit", "config", "snapshot", "ready"}
	if int(k) < len(names) {
		return names[k]
	}
	return "unknown"
}

// TraceEvent is one event of the protocol with the state after it, enough to check a run against a formal
// specification of Raft. The values are copies, but Entries shares the log and must not be changed.
type TraceEvent struct {
	Kind TraceKind
	Node coterie.NodeID

	Term        uint64
	Vote        coterie.NodeID
	Role        State
	Leader      coterie.NodeID
	LastIndex   uint64
	LastTerm    uint64
	CommitIndex uint64
	Members     Membership

	Peer    coterie.NodeID
	Message *TraceMessage // set for TraceSend and TraceReceive
}

// TraceMessage is a message as a specification sees it.
type TraceMessage struct {
	Type    string // "AppendEntries", "AppendReply", "RequestVote", "VoteReply", "InstallSnapshot", ...; "Handshake" has no part in Raft
	Term    uint64
	Index   uint64 // the index of the previous entry, the last entry, the match or the snapshot
	LogTerm uint64 // the term of the entry at Index
	Commit  uint64
	Entries []consensus.Entry
	Pre     bool // the vote is a pre-vote
	Reject  bool
}

// kindHandshake stands for a handshake in traces. No message has this kind.
const kindHandshake kind = 0

// tracer calls Config.Trace. It remembers the role and the term that the observer has seen, so that no change goes unreported.
type tracer struct {
	state    *state
	seenRole State
	seenTerm uint64
	received *message // is reported once its term has been adopted
	from     coterie.NodeID
}

// event reports a step that has no message.
func (t *tracer) event(kind TraceKind) { t.message(kind, nil, "") }

func (t *tracer) message(kind TraceKind, m *message, peer coterie.NodeID) {
	if t.state.cfg.Trace == nil {
		return
	}
	if kind == TraceInit {
		*t = tracer{state: t.state, seenRole: t.state.role, seenTerm: t.state.term}
	}
	t.catchUp()
	t.call(kind, m, peer)
}

// receiving notes a message for the next catchUp.
func (t *tracer) receiving(m *message, from coterie.NodeID) {
	if t.state.cfg.Trace != nil {
		t.received = m
		t.from = from
	}
}

// catchUp reports the message that is being received, and another role or term. A node that leads or
// campaigns ceases to do so before it receives a message of a newer term.
func (t *tracer) catchUp() {
	if t.state.cfg.Trace == nil {
		return
	}
	become := func() {
		t.seenRole = t.state.role
		t.seenTerm = t.state.term
		t.call(TraceBecome, nil, t.state.leader)
	}
	if t.state.role != t.seenRole {
		become()
	}
	if m := t.received; m != nil {
		t.received = nil
		t.call(TraceReceive, m, t.from)
	}
	if t.state.term != t.seenTerm {
		become()
	}
}

func (t *tracer) call(kind TraceKind, m *message, peer coterie.NodeID) {
	e := TraceEvent{
		Kind: kind, Node: t.state.cfg.ID, Term: t.state.term, Vote: t.state.vote, Role: t.state.role, Leader: t.state.leader,
		LastIndex: t.state.log.last(), LastTerm: t.state.log.lastTerm(), CommitIndex: t.state.committed, Members: t.state.conf.Membership,
		Peer: peer,
	}
	if m != nil && m.kind == kindHandshake {
		e.Message = &TraceMessage{Type: "Greeting"}
	} else if m != nil {
		e.Message = &TraceMessage{
			Type: m.kind.String(), Term: m.term, Index: m.position().index, LogTerm: m.position().term, Commit: m.commit, Entries: m.entries,
			Pre: m.pre, Reject: m.rejected || m.busy,
		}
	}
	t.state.cfg.Trace(e)
}

// ready ends a batch. The handshakes in it were made by another package.
func (t *tracer) ready(sent []coterie.Envelope) {
	if t.state.cfg.Trace == nil {
		return
	}
	for _, e := range sent {
		if greeting.Is(e.Payload) {
			t.handshake(TraceSend, e.To)
		}
	}
	t.event(TraceReady)
}

// handshake tells of a message that is not part of Raft: nodes tell each other who they are.
func (t *tracer) handshake(kind TraceKind, peer coterie.NodeID) {
	if t.state.cfg.Trace != nil {
		t.message(kind, &message{kind: kindHandshake}, peer)
	}
}

// sentAppend tells of an append that has been encoded already.
func (t *tracer) sentAppend(payload []byte, to coterie.NodeID) {
	if t.state.cfg.Trace == nil {
		return
	}
	var m message
	if m.decode(payload[greeting.EnvelopeBytes:]) != nil {
		return
	}
	m.entries = make([]consensus.Entry, m.count)
	if m.readEntries(m.entries) == nil {
		t.message(TraceSend, &m, to)
	}
}
