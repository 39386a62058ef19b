package greeting

import "github.com/coterie-go/coterie"

// Predicate is one condition of a [Policy], on a message and the state of its receiver. It changes neither of them, but it may
// ask for a handshake.
type Predicate[S, M any] func(state S, from coterie.NodeID, m M) bool

// Policy declares which messages a protocol takes from a sender in each state. The zero value takes all messages of Open senders,
// and no others. A Refused sender never passes.
//
// A protocol has one Policy, in a variable of its package. S is the state that the predicates read. M is the decoded message, or
// the fields that they need. A pointer in M escapes to the heap, so pass a local message by value.
type Policy[S, M any] struct {
	// Ignore selects messages that are dropped without a verdict, such as the messages of another group. They cause no handshake.
	Ignore Predicate[S, M]
	// Relayed selects messages that may travel in the envelope of their author, to save a copy. The author's incarnation must be
	// Open. The sender is then judged by its last handshake, so such a message must promise nothing about the sender.
	Relayed Predicate[S, M]

	// Open selects the messages that pass from an Open sender. Default: all.
	Open Predicate[S, M]
	// These select the messages that pass although their sender is not Open. Default: none.
	Unjudged, Stale, Recovering Predicate[S, M]
}

// Always is the Predicate that selects every message.
func Always[S, M any](S, coterie.NodeID, M) bool { return true }

// Admit reports whether the protocol takes a message, and returns the state of its sender. tag is from [Unwrap]. This node is
// always Open for itself. The sender of an ignored message is Unjudged.
func (p *Policy[S, M]) Admit(g *Gate, state S, from coterie.NodeID, tag Tag, m M) (sender Verdict, ok bool) {
	// A node of another group may have the name of an Open member, and its vote could complete a quorum; see foreign.
	if p.Ignore != nil && p.Ignore(state, from, m) {
		return Unjudged, false
	}
	// A promise must be judged by its own envelope, or a wiped sender could pass under its previous handshake; see sender.judgeEnvelope.
	if p.Relayed != nil && p.Relayed(state, from, m) {
		tag = g.relayerTag(from, tag)
	}
	sender = g.judge(from, tag)
	var exception Predicate[S, M]
	// A sender that is not Open may have lost its promises, or have other quorums; see sender.judgeHandshake.
	switch sender {
	case Open:
		return Open, p.Open == nil || p.Open(state, from, m)
	case Unjudged:
		exception = p.Unjudged
	case Stale:
		exception = p.Stale
	case Recovering:
		exception = p.Recovering
	case Refused:
	}
	return sender, exception != nil && exception(state, from, m)
}
