package ledger

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// serial numbers the requests of one replica. Each restart begins an incarnation, whose first request has the number 1.
type serial struct{ incarnation, number uint64 }

// follows reports whether a request may be executed directly after the request last.
func (s serial) follows(last serial) bool {
	return s == serial{last.incarnation, last.number + 1} || s.incarnation > last.incarnation && s.number == 1
}

func (s serial) compare(t serial) int {
	return cmp.Or(cmp.Compare(s.incarnation, t.incarnation), cmp.Compare(s.number, t.number))
}

func (s serial) append(b []byte) []byte {
	return wire.AppendUvarint(wire.AppendUvarint(b, s.incarnation), s.number)
}

// Request holds commands of one replica's callers. The replica signs it, so that no leader can answer those callers with other
// commands. A Request without commands marks a point in the log, for reads.
type Request struct {
	serial    serial
	commands  [][]byte // parts of raw
	signature Signature
	raw       []byte
}

// requestText is the signed text of a request. No vote's text begins with 0.
func requestText(unsigned []byte) []byte {
	sum := sha256.Sum256(unsigned)
	return append([]byte{0}, sum[:]...)
}

func (g *Group) readRequest(outer *wire.Reader) *Request {
	q := &Request{raw: outer.Bytes()}
	r := wire.NewReader(q.raw)
	if len(q.raw) > maxLimit+commandOverhead+requestOverhead {
		r.Fail("%d bytes", len(q.raw))
	}
	q.serial = serial{ReadNumber(&r), ReadNumber(&r)}
	if q.serial.number == 0 {
		r.Fail("number 0")
	}
	q.commands = make([][]byte, r.Count(10)) // a length and the driver's envelope
	for i := range q.commands {
		q.commands[i] = r.Bytes()
	}
	q.signature = g.readSignature(&r)
	if err := r.Done(); err != nil {
		outer.Fail("request: %v", err)
	}
	return q
}

// Block is one link of the chain. The first block has the height 1 and the zero Parent.
type Block struct {
	Height, Round uint64 // Round is the round or view in which the block was made
	Parent        Digest
	Requests      []*Request
	// Checkpoint asks all replicas for a snapshot after this block. Execution thus depends on the chain alone, not on settings.
	Checkpoint bool
	Digest     Digest // the digest of the fields above
	// Certificate is a quorum's Confirm of this block, once Replica.Certify has set it. It is not part of the encoding.
	Certificate Certificate

	raw []byte
}

// NewBlock makes a block.
func (r *Replica) NewBlock(height, round uint64, parent Digest, requests []*Request) *Block {
	raw := append(wire.AppendUvarint(wire.AppendUvarint(nil, height), round), parent[:]...)
	raw = wire.AppendBool(raw, r.checkpointDue(parent))
	for _, q := range requests {
		raw = wire.AppendBytes(raw, q.raw)
	}
	// The block's requests are parts of its own bytes, so that the log holds each command once.
	in := wire.NewReader(wire.AppendBytes(nil, raw))
	return r.readBlock(&in)
}

// Statement returns the statement of a vote for the block.
func (b *Block) Statement(phase Phase, round uint64) Statement {
	return Statement{phase, b.Height, round, b.Digest}
}

func (b *Block) requestBytes() (size int) {
	for _, q := range b.Requests {
		size += len(q.raw)
	}
	return size
}

// readBlock returns nil for the empty encoding.
func (g *Group) readBlock(outer *wire.Reader) *Block {
	raw := outer.Bytes()
	if raw == nil {
		return nil
	}
	r := wire.NewReader(raw)
	b := &Block{Height: ReadNumber(&r), Round: ReadNumber(&r), Parent: readDigest(&r), Digest: sha256.Sum256(raw), raw: raw}
	b.Checkpoint = r.Bool()
	for r.Len() > 0 {
		if len(b.Requests) == poolWindow*len(g.IDs) {
			r.Fail("over %d requests", len(b.Requests))
		}
		b.Requests = append(b.Requests, g.readRequest(&r))
	}
	if err := r.Done(); err != nil {
		outer.Fail("block: %v", err)
	}
	return b
}

// state is the result of executing the chain, apart from the state machine. All correct replicas reach the same states.
type state struct {
	height   uint64
	digest   Digest   // the digest of the block at that height
	index    uint64   // the index of the last entry
	executed []serial // the last request of each replica
}

func (s state) clone() state {
	s.executed = slices.Clone(s.executed)
	return s
}

func (s state) append(b []byte) []byte {
	b = wire.AppendUvarint(append(wire.AppendUvarint(b, s.height), s.digest[:]...), s.index)
	for _, last := range s.executed {
		b = last.append(b)
	}
	return b
}

func (g *Group) readState(r *wire.Reader) state {
	s := state{height: ReadNumber(r), digest: readDigest(r), index: ReadNumber(r)}
	for range g.IDs {
		s.executed = append(s.executed, serial{ReadNumber(r), ReadNumber(r)})
	}
	return s
}

// admit reports whether a request is the next request of its replica, and then notes it as executed.
func admit(executed []serial, q *Request) bool {
	last := &executed[q.signature.From]
	if !q.serial.follows(*last) {
		return false
	}
	*last = q.serial
	return true
}
