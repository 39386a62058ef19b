package raft

import "github.com/coterie-go/coterie"

// labeler is the outer layer's share of each message.
type labeler interface {
	// label returns the format and the cluster that a kind of message names now.
	label(kind) (modern bool, group uint64)
	// envelope appends the bytes that name this incarnation.
	envelope([]byte) []byte
}

// messenger labels, traces and encodes the messages of a node.
type messenger struct {
	*env
	labels labeler
	trace  *tracer
	arena  arena // small encoded messages
}

// stamp gives a message or record the format and the cluster that this node uses now. For the format, see identity.modern.
// Without the cluster, a wrong address could mix two histories, see part.OfCluster.
func (n *messenger) stamp(m *message) {
	if modern, group := n.labels.label(m.kind); modern {
		m.modern = true
		m.group = group
	}
}

// send encodes a message that leaves when the batch is durable.
func (n *messenger) send(to coterie.NodeID, m *message) {
	n.stamp(m)
	n.trace.message(TraceSend, m, to)
	n.out.Send(to, n.encode(m))
}

// sendAs is send in the name of another cluster.
func (n *messenger) sendAs(group uint64, to coterie.NodeID, m *message) {
	n.stamp(m)
	m.group = group
	n.trace.message(TraceSend, m, to)
	n.out.Send(to, n.encode(m))
}

// sendEarly encodes a message that promises nothing about this node's disk. It leaves before the sync.
func (n *messenger) sendEarly(to coterie.NodeID, m *message) {
	n.stamp(m)
	n.trace.message(TraceSend, m, to)
	n.out.SendEarly(to, n.encode(m))
}

// sendChunk is sendEarly for a piece of a snapshot, which is too long for the arena.
func (n *messenger) sendChunk(to coterie.NodeID, m *message) {
	n.stamp(m)
	n.trace.message(TraceSend, m, to)
	n.out.SendEarly(to, m.encode(make([]byte, 0, len(m.chunk)+512)))
}

// sendAppend sends an encoded append. An early one leaves before the sync. See syncsFirstEntry for the append that must not.
func (n *messenger) sendAppend(to coterie.NodeID, payload []byte, early bool) {
	n.trace.sentAppend(payload, to)
	if early {
		n.out.SendEarly(to, payload)
	} else {
		n.out.Send(to, payload)
	}
}

// encode puts a small message, in its envelope, into memory that it shares with others, never used twice.
func (n *messenger) encode(m *message) []byte {
	n.arena.reserve(n.now, 64)
	return n.arena.take(m.encode(n.labels.envelope(n.arena.piece)))
}
