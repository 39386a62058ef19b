package raft

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// settled returns a group whose leader a has committed entry 1 in term 1. No message is in flight.
func settled(t *testing.T, n int, change func(*Config)) (g *group, a, b *member) {
	t.Helper()
	g = newGroup(t, n, change)
	a = g.elect("a")
	g.advance(testTimeout / 2)
	return g, a, g.nodes["b"]
}

// hear gives the node a message as one batch. The message names the sender's cluster, unless it is modern already.
func (m *member) hear(from coterie.NodeID, msg message) {
	m.g.t.Helper()
	m.g.sendHandshake()
	sender := m.g.nodes[from]
	if !msg.modern {
		sender.server.net.stamp(&msg)
	}
	require.NoError(m.g.t, m.Core.Step(m.g.now, from, msg.encode(sender.admission.peers.Envelope(nil))))
	m.ready()
}

// tick lets time pass, ticks only this node, and delivers nothing.
func (m *member) tick(d time.Duration) {
	m.g.now = m.g.now.Add(d)
	m.Tick(m.g.now)
	m.ready()
}

// write proposes the commands one by one, and delivers the messages.
func (m *member) write(commands ...string) {
	m.g.t.Helper()
	for _, command := range commands {
		m.propose(uint64(m.g.sent), command)
		m.g.deliver()
	}
}

// change completes a membership change.
func (m *member) change(change Change) {
	m.g.t.Helper()
	id := uint64(1000 + m.g.sent)
	m.Reconfigure(m.g.now, id, change)
	require.NoError(m.g.t, m.await(id))
}

// removeInOneStep appends a removal without a joint configuration. Stored logs have such entries.
func (m *member) removeInOneStep(id coterie.NodeID) {
	m.g.t.Helper()
	next, err := Change{Remove: []coterie.NodeID{id}}.apply(m.state.conf.Membership)
	require.NoError(m.g.t, err)
	m.server.appendMembers(&next)
	m.ready()
}

// progress returns the leader's knowledge of a peer.
func (m *member) progress(id coterie.NodeID) PeerMetrics {
	m.g.t.Helper()
	peers := m.Metrics().Peers
	i := slices.IndexFunc(peers, func(p PeerMetrics) bool { return p.ID == id })
	require.GreaterOrEqual(m.g.t, i, 0, "%s is not a peer", id)
	return peers[i]
}

// take drops all waiting messages, and returns the messages of a kind to a node.
func (g *group) take(k kind, to coterie.NodeID) (taken []message) {
	for _, x := range g.mail {
		if x.kind() == k && x.to == to {
			taken = append(taken, x.decode())
		}
	}
	g.mail = nil
	return taken
}

// intercept loses the matching messages from now on, and collects them.
func (g *group) intercept(match func(mail) bool) *[]mail {
	var caught []mail
	g.lose = func(x mail) bool {
		if !match(x) {
			return false
		}
		caught = append(caught, x)
		return true
	}
	return &caught
}

func ofKind(k kind) func(mail) bool { return func(x mail) bool { return x.kind() == k } }

func carriesEntries(x mail) bool { return x.decode().count > 0 }

// carrying returns the append with entries.
func carrying(m message, entries ...consensus.Entry) message {
	m.kind, m.count = kindAppend, len(entries)
	for i := range entries {
		m.body = appendEntry(m.body, &entries[i], m.term)
	}
	return m
}

// cluster returns a configuration of voters.
func cluster(identity uint64, voters ...coterie.NodeID) Membership {
	m := Membership{Identity: identity}
	for _, id := range voters {
		m.Members = append(m.Members, Member{ID: id})
	}
	return m
}

// entryOf returns a configuration as an entry of term 1.
func entryOf(m Membership) consensus.Entry {
	return consensus.Entry{Term: 1, Internal: true, Command: encodeMembership(m)}
}

// firstChunk returns the first chunk of a snapshot that ends with entry 5 of term 1.
func firstChunk(term uint64, members Membership) message {
	file := consensus.Snapshot{Size: 2}
	return message{kind: kindSnapshot, term: term, snapIndex: 5, snapTerm: 1, members: members, snap: file, chunk: []byte("x")}
}
