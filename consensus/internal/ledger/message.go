package ledger

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// Every message and record is: format byte | kind | body.
const format = 1

const (
	kindProtocol byte = iota + 1 // a Message
	kindRequest
	kindStatus
	kindBlocks // certified blocks, for a replica that is behind
	kindAttest
	kindOffer // a checkpoint that f+1 replicas attest
	kindAskChunk
	kindChunk

	recordIncarnation
	recordBlock
	recordCertificate
	recordCommit
	recordCheckpoint
	recordProtocol
)

// Message is a message of a Protocol. Each part may be absent.
type Message struct {
	Vote        Vote
	Certificate Certificate
	Block       *Block
}

// Encode returns the payload.
func (m Message) Encode() []byte {
	var block []byte
	if m.Block != nil {
		block = m.Block.raw
	}
	b := append(make([]byte, 0, 176+65*len(m.Certificate.Signatures)+len(block)), format, kindProtocol)
	return wire.AppendBytes(m.Certificate.Encode(m.Vote.encode(b)), block)
}

// packet is a decoded payload. Only the fields of its kind are set.
type packet struct {
	Message
	kind          byte
	sender        int
	request       *Request
	height, round uint64 // the sender's position in a status; a chunk names its checkpoint by height
	position      uint64 // the position of the next wanted block, or the offset of a chunk
	limits        limits
	blocks        []Message
	checkpoint    checkpoint
	data          []byte
}

// open reads the format byte and the kind.
func (g *Group) open(data []byte, what string) (r wire.Reader, kind byte, err error) {
	r = wire.NewReader(data)
	if _, err := r.Format(format, g.rules.Name, what); err != nil {
		return r, 0, err
	}
	kind = r.Byte()
	return r, kind, nil
}

func (g *Group) decode(from coterie.NodeID, payload []byte) (p packet, err error) {
	sender, known := slices.BinarySearch(g.IDs, from)
	if !known {
		return p, fmt.Errorf("%s: %q is not a replica", g.rules.Name, from)
	}
	payload, _ = greeting.Unwrap(payload)
	if len(payload) > maxPayload {
		return p, fmt.Errorf("%s: message %w: %d bytes, over %d", g.rules.Name, coterie.ErrTooLarge, len(payload), maxPayload)
	}
	r, kind, err := g.open(payload, "message")
	if err != nil {
		return p, err
	}
	p.kind, p.sender = kind, sender
	switch kind {
	case kindProtocol:
		m := Message{g.readVote(&r), g.ReadCertificate(&r), g.readBlock(&r)}
		if p.Message = m; r.Err() == nil && !g.rules.Shape(&m, len(g.IDs)) {
			r.Fail("the vote, the certificate and the block do not belong together")
		}
	case kindRequest:
		p.request = g.readRequest(&r)
	case kindStatus:
		p.height, p.round, p.position = ReadNumber(&r), ReadNumber(&r), ReadNumber(&r)
		p.limits = limits{r.Int(math.MaxInt32), r.Int(maxLimit), r.Int(maxLimit)}
	case kindBlocks:
		for p.position = ReadNumber(&r); r.Len() > 0; {
			m := Message{Certificate: g.ReadCertificate(&r), Block: g.readBlock(&r)}
			if m.Block == nil || m.Certificate.Statement != m.Block.Statement(Confirm, m.Certificate.Round) {
				r.Fail("a block without its certificate")
			}
			p.blocks = append(p.blocks, m)
		}
	case kindAttest:
		if p.Vote = g.readVote(&r); p.Vote.Phase != attest {
			r.Fail("phase %d in an attestation", p.Vote.Phase)
		}
	case kindOffer:
		if p.checkpoint = g.readCheckpoint(&r); p.checkpoint.proof.Statement != p.checkpoint.statement() {
			r.Fail("a snapshot without its proof")
		}
	case kindAskChunk, kindChunk:
		p.height, p.position, p.data = ReadNumber(&r), ReadNumber(&r), r.Bytes()
	default:
		r.Fail("kind %d", kind)
	}
	if err := r.Done(); err != nil {
		return p, fmt.Errorf("%s: message: %w", g.rules.Name, err)
	}
	return p, nil
}

// maxPayload is the longest message. It does not depend on the settings, because old blocks outlive a change of them.
const maxPayload = maxLimit + 2*chunkBytes

// Decode returns the Message in a payload, and false if the payload holds none.
func (g *Group) Decode(payload []byte) (Message, bool) {
	p, err := g.decode(g.IDs[0], payload)
	return p.Message, err == nil && p.kind == kindProtocol
}

// Describe returns a short line for a message or a record.
func (g *Group) Describe(payload []byte) string {
	payload, _ = greeting.Unwrap(payload)
	names := []string{
		kindRequest: "Request", "Status", "Blocks", "Attest", "Offer", "AskChunk", "Chunk",
		"Incarnation", "Block", "Certificate", "Commit", "Checkpoint", "Votes",
	}
	if len(payload) > 1 && payload[0] == format && payload[1] > kindProtocol && int(payload[1]) < len(names) {
		return fmt.Sprintf("%s bytes=%d", names[payload[1]], len(payload))
	}
	m, ok := g.Decode(payload)
	if !ok {
		return fmt.Sprintf("malformed, %d bytes", len(payload))
	}
	name := []string{"Certificate", "Prevote", "Confirm", "Wish", "NewView"}[m.Vote.Phase]
	if m.Vote.Phase != 0 && m.Block != nil {
		name = "Proposal"
	}
	s := cmp.Or(m.Vote.Statement, m.Certificate.Statement)
	return fmt.Sprintf("%s height=%d round=%d block=%x", name, s.Height, s.Round, s.Digest[:3])
}
