package greeting

import (
	"encoding/binary"
	"slices"

	"github.com/coterie-go/coterie"
)

// An envelope names the incarnation that sent a message. Without it, a node that has lost its disk could speak under the handshake
// of its previous incarnation, as long as its own handshake is lost.

const envelopeMark = 0xe8 // the first byte: no message of a protocol begins so

// EnvelopeBytes is the number of bytes that an envelope adds to a message.
const EnvelopeBytes = 5

// Tag stands for an incarnation in an envelope. 0 means that a message had no envelope.
type Tag uint32

// Tag returns the Tag of the current incarnation.
// It is never 0, or the message could pass under the handshake of another incarnation; see Gate.judgeBare.
func (f *Directory) Tag() Tag { return max(Tag(f.Incarnation()), 1) }

// Unwrap returns the message inside an envelope, and the Tag of its sender. Any other payload stays as it is.
func Unwrap(payload []byte) (message []byte, tag Tag) {
	if len(payload) < EnvelopeBytes || payload[0] != envelopeMark {
		return payload, 0
	}
	return payload[EnvelopeBytes:], Tag(binary.BigEndian.Uint32(payload[1:]))
}

// Tag returns the Tag of the messages in the current batch.
func (g *Gate) Tag() Tag { return g.tag }

// Envelope appends this node's envelope to b. [Gate.Seal] need not copy a message that was encoded behind it.
func (g *Gate) Envelope(b []byte) []byte { return g.tag.append(b) }

func (t Tag) append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(append(b, envelopeMark), uint32(t))
}

// Wrap returns a copy of a message in an envelope.
func (t Tag) Wrap(message []byte) []byte {
	return append(t.append(make([]byte, 0, EnvelopeBytes+len(message))), message...)
}

// Seal puts the messages of a batch into envelopes for the peers that read them, and takes them out for all others. It changes
// ready.Send in place. Each Ready of a protocol returns the result.
func (g *Gate) Seal(ready coterie.Ready) coterie.Ready {
	g.seal(ready.Send)
	return ready
}

func (g *Gate) seal(sends []coterie.Envelope) {
	var plain, wrapped []byte // the last copy, which the next receiver may share
	sendsHandshakes := false
	for i := range sends {
		e := &sends[i]
		message, tag := Unwrap(e.Payload)
		switch p := g.senders.find(e.To); {
		case Is(e.Payload):
			sendsHandshakes = true
		// The peer may have no Gate, and could then read no message; see bare.go.
		case p == nil || !p.usesEnvelopes:
			e.Payload = message
		// A message with an envelope keeps it. Under a newer tag, a promise from before a loss would count.
		// That promise could hide an acknowledged write.
		case tag == 0:
			// The receiver would otherwise get the previous message, such as a vote for another node.
			// Two leaders could count that vote.
			if !sameSlice(message, plain) {
				plain = message
				wrapped = g.tag.Wrap(message)
			}
			e.Payload = wrapped
		}
	}
	if sendsHandshakes {
		slices.SortStableFunc(sends, func(a, b coterie.Envelope) int { return rank(a) - rank(b) })
	}
	// A batch that begins an incarnation may hold promises of the previous one, so only the next batch gets the new tag.
	g.tag = g.self.Tag()
}

// sameSlice reports whether two messages share their bytes. A false match could give one vote to two candidates, see Seal.
func sameSlice(a, b []byte) bool { return len(a) > 0 && len(a) == len(b) && &a[0] == &b[0] }

// rank sorts handshakes before the messages whose way they open.
func rank(e coterie.Envelope) int {
	if Is(e.Payload) {
		return 0
	}
	return 1
}

// relayerTag returns the Tag by which a relayed message is judged; see Policy.Relayed.
// The author must be Open. Otherwise a wiped sender could pass its own messages under the handshake of its previous disk.
// Its vote could elect a leader without an acknowledged write.
func (g *Gate) relayerTag(from coterie.NodeID, author Tag) Tag {
	if author != 0 && slices.ContainsFunc(g.senders.all, func(p *sender) bool { return p.tag == author && p.verdict == Open }) {
		return g.sender(from).tag
	}
	return author
}
