package greeting

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// early holds the messages that have come before the greetings of their senders. They wait for those greetings, which saves
// a repetition. The zero value is empty.
type early struct {
	messages []earlyMessage
	bytes    int
}

type earlyMessage struct {
	from    coterie.NodeID
	payload []byte
}

// The bounds of the early messages. The oldest ones are dropped.
const (
	maxEarly      = 256
	maxEarlyBytes = 1 << 20
)

// judge is [Gate.Judge] for a whole payload. It keeps a copy if the sender's greeting may still come.
func (e *early) judge(g *Gate, from coterie.NodeID, payload []byte) Verdict {
	_, tag := Unwrap(payload)
	verdict := g.Judge(from, tag)
	if verdict != Unjudged || tag == 0 || len(payload) > maxEarlyBytes {
		return verdict
	}
	e.messages, e.bytes = append(e.messages, earlyMessage{from, slices.Clone(payload)}), e.bytes+len(payload)
	for len(e.messages) > maxEarly || e.bytes > maxEarlyBytes {
		e.bytes -= len(e.messages[0].payload)
		e.messages = slices.Delete(e.messages, 0, 1)
	}
	return verdict
}

// take removes the messages of a peer that has just greeted, and returns those that count. The others get no further chance.
func (e *early) take(g *Gate, from coterie.NodeID) (payloads [][]byte) {
	e.messages = slices.DeleteFunc(e.messages, func(m earlyMessage) bool {
		if m.from != from {
			return false
		}
		e.bytes -= len(m.payload)
		if _, tag := Unwrap(m.payload); g.Judge(from, tag) == Open {
			payloads = append(payloads, m.payload)
		}
		return true
	})
	return payloads
}
