package paxos

import (
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/wire"
)

// meta is the state of a slot in a message, without its value.
type meta struct {
	state  slotState
	ballot Ballot
	origin Ballot
}

// value is a node's knowledge of a slot.
type value struct {
	meta
	entry consensus.Entry
}

// value returns the value in one of the message's slots.
// If an older value took the ballot of its message, it could outrank the chosen value; see meta.outranks.
func (m *message) value(i int) value {
	if len(m.metas) > 0 {
		return value{m.metas[i], m.entries[i]}
	}
	return value{meta{accepted, m.ballot, m.ballot}, m.entries[i]}
}

// meta is value without the entry.
// With a wrong origin, another value could pass for the chosen one; see chosenOtherwise.
func (m *message) meta(i int) meta {
	if len(m.metas) > 0 {
		return m.metas[i]
	}
	return meta{accepted, m.ballot, m.ballot}
}

// A value in a run is head | origin, unless it is the message's ballot | command. The head says whether the value is the
// protocol's own and whether an origin follows.
const (
	headInternal = 1 << iota
	headOrigin
	headBallot // in a promise: the ballot in which the value was accepted follows
	headChosen // in a promise: the value is chosen
	headEmpty  // in a promise: the slot is empty
)

// appendOwn appends a value that was first proposed in the message's ballot.
func appendOwn(b []byte, e *consensus.Entry) []byte {
	head := byte(0)
	// Without the flag, the receiver would apply a configuration as a command, and keep the former members.
	// Its state and its quorums would diverge from the sender's.
	if e.Internal {
		head = headInternal
	}
	return wire.AppendBytes(append(b, head), e.Command)
}

// appendOlder appends a value that was first proposed in another ballot.
func appendOlder(b []byte, e *consensus.Entry, origin Ballot) []byte {
	head := byte(headOrigin)
	// The receiver must not take a configuration for a command, see appendOwn.
	if e.Internal {
		head |= headInternal
	}
	return wire.AppendBytes(appendBallot(append(b, head), origin), e.Command)
}

// appendReport appends a slot of a promise.
func (l *slotLog) appendReport(b []byte, s *slot, e *consensus.Entry) []byte {
	head := byte(headOrigin)
	// The receiver must not take a configuration for a command, see appendOwn.
	if e.Internal {
		head |= headInternal
	}
	// The proposer ranks the values by state and ballot, and could otherwise replace the chosen one; see meta.outranks.
	switch s.state {
	case empty:
		return append(b, headEmpty)
	case chosen:
		head |= headChosen
		b = append(b, head)
	case accepted:
		head |= headBallot
		b = appendBallot(append(b, head), l.ballot(s.ballot))
	}
	return wire.AppendBytes(appendBallot(b, l.ballot(s.origin)), e.Command)
}

// readValues decodes m.count values of body. Commands are parts of the payload.
func (m *message) readValues() error {
	r := wire.NewReader(m.body)
	m.entries = m.entries[:0]
	m.metas = m.metas[:0]
	plain := m.kind == kindAccept
	for i := range m.count {
		head := r.Byte()
		// An origin follows. It would otherwise be read as the command, and this node would store another value than the leader.
		if plain && head&^headInternal != 0 {
			plain = false
			for range i {
				m.metas = append(m.metas, meta{accepted, m.ballot, m.ballot})
			}
		}
		origin := m.ballot
		if !plain {
			v := m.readMeta(&r, head)
			origin = v.origin
			m.metas = append(m.metas, v)
			// An empty slot keeps its place, or the later values would move to the wrong slots and could replace chosen values.
			if v.state == empty {
				m.entries = append(m.entries, consensus.Entry{})
				continue
			}
		}
		m.entries = append(m.entries, consensus.Entry{Term: origin.Round, Internal: head&headInternal != 0, Command: r.Bytes()})
		if r.Err() != nil {
			break
		}
	}
	// A run that is cut short would give an empty command in the place of a write.
	return r.Done()
}

// readRecordValues is readValues for any record.
func (m *message) readRecordValues() error {
	if m.kind != kindAccept && m.kind != kindChosen {
		return nil
	}
	if err := m.readValues(); err != nil {
		return err
	}
	if m.count == 0 {
		return m.wrong("is a record without slots")
	}
	return nil
}

// allowsHead reports whether a value of this message may have the head. Only a report tells the state of a slot.
// An Accept could otherwise mark a value as chosen without a quorum, or empty a slot for which this node has voted.
func (m *message) allowsHead(head byte) bool {
	if m.kind == kindPromise || m.kind == kindSurveyReply {
		return head <= headEmpty // an empty slot has no other flag
	}
	return head < headBallot
}

func (m *message) readMeta(r *wire.Reader, head byte) meta {
	switch {
	case !m.allowsHead(head):
		r.Fail("value head %d", head)
		return meta{}
	case head == headEmpty:
		return meta{}
	}
	v := meta{accepted, m.ballot, m.ballot}
	// Any other value may still be replaced, see takeChosen.
	if head&headChosen != 0 || m.kind == kindChosen {
		v.state = chosen
	}
	// Under the ballot of the promise, an outdated value could outrank the chosen one; see meta.outranks.
	if head&headBallot != 0 {
		v.ballot = readBallot(r, m.ballot)
	}
	// With a wrong origin, two values of a slot could pass for one; see logState.put.
	if head&headOrigin != 0 {
		v.origin = readBallot(r, m.ballot)
	}
	if v.origin.IsZero() || v.state == accepted && v.ballot.Less(v.origin) {
		r.Fail("a value of ballot %v accepted in %v", v.origin, v.ballot)
	}
	return v
}
