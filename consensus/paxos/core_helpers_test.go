package paxos

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// The default timeouts of a lone core.
const (
	beatTime     = 100 * time.Millisecond
	electionTime = time.Second
)

// leaderB is the ballot of the leader of a lone follower.
var leaderB = Ballot{3, "b"}

// step takes a message, and does not end the batch.
func (n *lone) step(from coterie.NodeID, m message) {
	n.t.Helper()
	require.NoError(n.t, n.Step(n.now, from, encoded(m)))
}

// sentTo returns the messages of a kind that the last input has sent to a node.
func (n *lone) sentTo(to coterie.NodeID, k kind) (found []message) {
	n.t.Helper()
	for i, m := range n.answers() {
		if n.sent[i].To == to && m.kind == k {
			found = append(found, m)
		}
	}
	return found
}

// emitted returns the events of a type.
func emitted[E any](events []any) (found []E) {
	for _, e := range events {
		if e, ok := e.(E); ok {
			found = append(found, e)
		}
	}
	return found
}

// sleep returns the time until the Tick that the node asks for.
func (n *lone) sleep() time.Duration { return n.Ready().Wake.Sub(n.now) }

// pass lets time pass in heartbeat intervals.
func (n *lone) pass(d time.Duration) {
	for range d / beatTime {
		n.after(beatTime)
	}
}

// wins elects the node. The others have accepted nothing behind its chosen slots.
func (n *lone) wins(others ...coterie.NodeID) Ballot {
	n.t.Helper()
	b := n.candidate(others...)
	for _, id := range others {
		n.receive(id, message{kind: kindPromise, willing: true, ballot: b, first: n.state.chosen + 1})
	}
	require.True(n.t, n.Metrics().Leads)
	return b
}

// submit proposes commands in one batch.
func (n *lone) submit(commands ...string) {
	n.sent = nil
	for i, command := range commands {
		n.Propose(n.now, uint64(i+1), []byte(command))
	}
	n.ready()
}

// echo answers the newest round of the leader, with votes for slots.
func (n *lone) echo(from coterie.NodeID, slots ...span) {
	n.t.Helper()
	n.receive(from, message{kind: kindAccepted, ballot: n.state.promised, round: n.state.lead.round, spans: slots})
}

// teach tells the node the next chosen value, which leaderB has proposed.
func (n *lone) teach(e consensus.Entry) {
	n.t.Helper()
	slot := n.state.chosen + 1
	n.receive("b", message{kind: kindChosen, ballot: leaderB, first: slot, chosen: slot, count: 1, body: appendOwn(nil, &e)})
}

func heartbeatOf(ballot Ballot, through uint64) message {
	return message{kind: kindAccept, ballot: ballot, first: through + 1, chosen: through}
}

// chosenOf is a run of chosen commands that were first proposed in the ballot.
func chosenOf(ballot Ballot, first uint64, commands ...string) message {
	m := message{kind: kindChosen, ballot: ballot, first: first, chosen: first + uint64(len(commands)) - 1, count: len(commands)}
	for _, command := range commands {
		m.body = appendOwn(m.body, &consensus.Entry{Command: []byte(command)})
	}
	return m
}

func membersOf(ids ...coterie.NodeID) (members []Member) {
	for _, id := range ids {
		members = append(members, Member{ID: id})
	}
	return members
}

// changeTo is the value of a configuration.
func changeTo(ids ...coterie.NodeID) consensus.Entry {
	return consensus.Entry{Internal: true, Command: appendMembers(nil, membersOf(ids...))}
}
