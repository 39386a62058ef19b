package greeting

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// Backlog holds the messages that have come before the handshakes of their senders. They wait for those handshakes, which saves
// a repetition. The zero value is empty.
type Backlog struct {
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

// Admit applies the zero [Policy] to a whole payload: only Open passes. It keeps a copy if the sender's handshake may still come.
// A sender that is not Open may have lost its promises, see sender.judgeHandshake.
func (b *Backlog) Admit(g *Gate, from coterie.NodeID, payload []byte) Verdict {
	_, tag := Unwrap(payload)
	verdict := g.judge(from, tag)
	if verdict != Unjudged || tag == 0 || len(payload) > maxEarlyBytes {
		return verdict
	}
	b.messages = append(b.messages, earlyMessage{from, slices.Clone(payload)})
	b.bytes += len(payload)
	for len(b.messages) > maxEarly || b.bytes > maxEarlyBytes {
		b.bytes -= len(b.messages[0].payload)
		b.messages = slices.Delete(b.messages, 0, 1)
	}
	return verdict
}

// Take removes the messages of a peer that has just sent a handshake, and returns those that count. The others get no further chance.
func (b *Backlog) Take(g *Gate, from coterie.NodeID) (payloads [][]byte) {
	b.messages = slices.DeleteFunc(b.messages, func(m earlyMessage) bool {
		// The caller takes each payload as this peer's. Another peer's vote could count twice, and complete a false majority.
		if m.from != from {
			return false
		}
		b.bytes -= len(m.payload)
		_, tag := Unwrap(m.payload)
		verdict := g.judge(from, tag)
		// The handshake may have shown a wiped disk, whose early vote must not count either.
		if verdict == Open {
			payloads = append(payloads, m.payload)
		}
		return true
	})
	return payloads
}
