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
	TraceSnapshot                  // a snapshot has taken the place of a part of its log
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
	Type    string // "AppendEntries", "AppendReply", "RequestVote", "VoteReply", "InstallSnapshot", ...; "Greeting" has no part in Raft
	Term    uint64
	Index   uint64 // the index of the entry before, the last entry, the match or the snapshot
	LogTerm uint64 // the term of the entry there
	Commit  uint64
	Entries []consensus.Entry
	Pre     bool // the vote is a pre-vote
	Reject  bool
}

// kindGreeting stands for a greeting in traces. No message has this kind.
const kindGreeting kind = 0

// traced is the state that the observer has seen, so that no change goes unreported.
type traced struct {
	role    State
	term    uint64
	message *message // has been received, and is reported once its term has been adopted
	from    coterie.NodeID
}

// trace tells the observer of an event, if there is one.
func (c *Core) trace(kind TraceKind, m *message, peer coterie.NodeID) {
	if c.cfg.Trace == nil {
		return
	}
	if kind == TraceInit {
		c.traced = traced{role: c.role, term: c.term}
	}
	c.traceNews()
	if kind != TraceBecome {
		c.callTrace(kind, m, peer)
	}
}

// traceReceive notes a message that is being received.
func (c *Core) traceReceive(m *message, from coterie.NodeID) {
	if c.cfg.Trace != nil {
		c.traced.message, c.traced.from = m, from
	}
}

// traceNews tells the observer of the message that is being received, and of another role or term. A node that leads or
// campaigns ceases to do so before it receives a message of a newer term.
func (c *Core) traceNews() {
	if c.cfg.Trace == nil {
		return
	}
	become := func() {
		c.traced.role, c.traced.term = c.role, c.term
		c.callTrace(TraceBecome, nil, c.leader)
	}
	if c.role != c.traced.role {
		become()
	}
	if m := c.traced.message; m != nil {
		c.traced.message = nil
		c.callTrace(TraceReceive, m, c.traced.from)
	}
	if c.term != c.traced.term {
		become()
	}
}

func (c *Core) callTrace(kind TraceKind, m *message, peer coterie.NodeID) {
	e := TraceEvent{
		Kind: kind, Node: c.cfg.ID, Term: c.term, Vote: c.vote, Role: c.role, Leader: c.leader,
		LastIndex: c.log.last(), LastTerm: c.log.lastTerm(), CommitIndex: c.committed, Members: c.conf.Membership,
		Peer: peer,
	}
	if m != nil && m.kind == kindGreeting {
		e.Message = &TraceMessage{Type: "Greeting"}
	} else if m != nil {
		e.Message = &TraceMessage{
			Type: m.kind.String(), Term: m.term, Index: m.index, LogTerm: m.at, Commit: m.commit, Entries: m.entries,
			Pre: m.pre, Reject: m.refused,
		}
	}
	c.cfg.Trace(e)
}

// traceReady ends a batch. The greetings in it were made by another package.
func (c *Core) traceReady(ready coterie.Ready) {
	if c.cfg.Trace == nil || !c.clock.started {
		return
	}
	for _, e := range ready.Send {
		if greeting.Is(e.Payload) {
			c.traceGreeting(TraceSend, e.To)
		}
	}
	c.trace(TraceReady, nil, "")
}

// traceGreeting tells of a message that is no part of Raft: nodes tell each other who they are.
func (c *Core) traceGreeting(kind TraceKind, peer coterie.NodeID) {
	if c.cfg.Trace != nil {
		c.trace(kind, &message{kind: kindGreeting}, peer)
	}
}

// traceAppend tells of an append that has been encoded already.
func (c *Core) traceAppend(payload []byte, to coterie.NodeID) {
	if c.cfg.Trace == nil {
		return
	}
	var m message
	if m.decode(payload[greeting.EnvelopeBytes:]) != nil {
		return
	}
	m.entries = make([]consensus.Entry, m.count)
	if m.readEntries(m.entries) == nil {
		c.trace(TraceSend, &m, to)
	}
}
