package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// messenger encodes and sends the messages of a node. It never writes to the bytes of a message again.
type messenger struct {
	state *state
	fit   int    // bounds the encoded values of a message, for a transport that has refused one
	arena []byte // the memory in which small messages are encoded
}

func (n *messenger) limitValues(bytes int) { n.fit = bytes }

// send encodes a message that leaves when the batch is durable.
func (n *messenger) send(to coterie.NodeID, m *message) { n.state.out.Send(to, n.encode(m)) }

// toMembers sends a message to all other members of the configurations in force.
func (n *messenger) toMembers(m *message) {
	payload := n.encode(m)
	for _, id := range n.state.memberIDs() {
		if id != n.state.cfg.ID {
			n.state.out.Send(id, payload)
		}
	}
}

// refuse tells that a higher ballot was promised.
func (n *messenger) refuse(to coterie.NodeID) {
	n.send(to, &message{kind: kindRefused, ballot: n.state.promised, chosen: n.state.chosen})
}

// arenaSize is the piece of memory that small messages share.
const arenaSize = 4096

// encode puts a small message, in its envelope, into the arena. Messages share the arena, but no byte of it is used twice.
func (n *messenger) encode(m *message) []byte {
	m.group = n.state.outer.group()
	if cap(n.arena)-len(n.arena) < 128 {
		n.arena = make([]byte, 0, arenaSize)
	}
	begin := len(n.arena)
	b := m.encode(n.state.outer.envelope(n.arena))
	// The next message would otherwise overwrite this one before it leaves.
	// Its receiver could count a vote that this node never gave it.
	if cap(b) == cap(n.arena) {
		n.arena = b
	} // else the message was too long for the arena, and has memory of its own
	return b[begin:len(b):len(b)]
}

// report completes an answer with the slots from one on, as many as a message holds, and sends it.
func (n *messenger) report(to coterie.NodeID, m message, first uint64) {
	m.group = n.state.outer.group()
	m.ballot = n.state.promised
	m.first = first
	m.chosen = n.state.chosen
	m.start = n.state.log.start
	// A report without the compacted slots must not count, which the receiver sees from start; see omitsCompacted.
	if first > n.state.log.start {
		bytes := 0
		for i := first; i <= n.state.log.last(); i++ {
			s, e := n.state.log.at(i)
			full := bytes+len(e.Command) > n.state.cfg.MaxMessageBytes || len(m.body)+len(e.Command) > n.fit
			if (m.count > 0 && full) || m.count >= 1<<16 {
				// Without next, the receiver would take the remaining slots for free, and could replace their chosen values.
				m.next = i
				break
			}
			bytes += len(e.Command)
			m.body = n.state.log.appendReport(m.body, s, e)
			m.count++
		}
	}
	n.state.out.Send(to, m.encode(make([]byte, 0, len(m.body)+128)))
}

// valueBytes is about the size of a value without its command and its ballots.
const valueBytes = 5

// encodeRun encodes as many of the slots as a message holds, and returns the first slot that is left.
func (n *messenger) encodeRun(log *slotLog, k kind, ballot Ballot, first, last uint64) (payload []byte, next uint64) {
	bytes, size := 0, 0
	of := log.ballotRef(ballot)
	for next = first; next <= last; next++ {
		s, e := log.at(next)
		if next > first && (bytes+len(e.Command) > n.state.cfg.MaxMessageBytes || size+len(e.Command) > n.fit) {
			break
		}
		bytes += len(e.Command)
		size += len(e.Command) + valueBytes
		if s.origin != of {
			size += len(log.ballot(s.origin).Node) + 11
		}
	}
	return n.encodeSlots(log, k, ballot, first, next, size), next
}

// encodeSlots encodes the slots from first on and before next, which take about size bytes.
func (n *messenger) encodeSlots(log *slotLog, k kind, ballot Ballot, first, next uint64, size int) []byte {
	m := message{kind: k, ballot: ballot, first: first, chosen: n.state.chosen, count: int(next - first)}
	if n.state.lead != nil {
		m.round = n.state.lead.round
	}
	b := n.state.outer.envelope(make([]byte, 0, greeting.EnvelopeBytes+size+72+len(ballot.Node)))
	b = m.appendRunHeader(header(b, k, n.state.outer.group(), ballot))
	of := log.ballotRef(ballot)
	for i := first; i < next; i++ {
		s, e := log.at(i)
		// The origin names the value. If two values of a slot had one origin, the receiver would keep the wrong one; see logState.put.
		if s.origin == of {
			b = appendOwn(b, e)
		} else {
			b = appendOlder(b, e, log.ballot(s.origin))
		}
	}
	return b
}
